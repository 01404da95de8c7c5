import APIClient
import Base
import HTTP
import IngressRecords
import Workload

/// Tells `job plan` and `job run` what the ingress makes of a job's tags.
package struct JobRoutes {
  private static let confirmationSeconds = 90
  /// How long the instances that a release has replaced may take to leave the catalog.
  private static let withdrawalSeconds = 10

  private let job: JobView
  private let namespace: String
  private let client: IngressClient
  /// `nil` if the token may not read the variables of the ingress.
  private var settings: IngressSettings?
  /// The services of the namespace that the ingress accepted before the job was submitted. If one is refused
  /// afterwards, that is reported too, because the job may have changed a middleware that the service uses.
  private var accepted: Set<[String]> = []
  /// Whether the job or the version that it replaces has Traefik tags.
  private let hasTags: Bool

  /// Returns `nil` if neither Traefik tags nor the usual ports of a proxy are involved, or if there is no sign of an
  /// ingress. The tags may then be meant for another Traefik.
  package init?(_ job: JobView, replacing former: JobView? = nil, _ api: APIClient) {
    hasTags = !Self.requests(of: job).isEmpty || former.map(Self.requests)?.isEmpty == false
    guard hasTags || !Self.portWarnings(about: job, in: api.namespace, nil).isEmpty else { return nil }
    self.job = job
    namespace = api.namespace.isEmpty ? "default" : api.namespace
    client = IngressClient(api)
    do {
      guard try client.find("/v1/job/" + IngressJob.ingress.rawValue, as: JobView.self)?.stop == false else {
        return nil
      }
      let names = try IngressStatus.report(client).names.filter { [namespace] entry in entry.namespace == namespace }
      let refused = names.filter { $0.state == .refused }
      accepted = Set(names.filter(\.isRouted).map { [$0.job, $0.service] }).subtracting(
        refused.map { [$0.job, $0.service] })
      settings = try client.settings()
    } catch {
      guard (error as? ClientError)?.isPermissionDenied == true,
        let overview = try? api.get("/v1/overview", as: OverviewView.self), overview.showsIngress
      else { return nil }
    }
  }

  package var warnings: [String] {
    Self.refusals(of: job, in: namespace, settings) + Self.portWarnings(about: job, in: namespace, settings)
  }

  /// Warns about static ports that the proxies use too. The job could be placed on such a port while a proxy is
  /// stopped, and would then receive the requests for all host names on that client.
  static func portWarnings(about job: JobView, in namespace: String, _ settings: IngressSettings?) -> [String] {
    guard namespace != IngressClient.namespace else { return [] }
    let wanted = job.taskGroups.flatMap(\.networks).flatMap(\.reservedPorts).map { Int($0.value) }
    let taken: [Int] = [settings?.httpPort ?? 80, settings?.httpsPort ?? 443]
    return taken.filter { wanted.contains($0) }.map { port in
      "the ingress uses port \(port) too, so this job fits only where no proxy runs, and may take a proxy's place "
        + "after a drain; use a dynamic port with Traefik tags, or constrain the job to hosts without a proxy"
    }
  }

  /// Returns the refusals that follow from the job file alone, one sentence each.
  static func refusals(of job: JobView, in namespace: String, _ settings: IngressSettings?) -> [String] {
    let all = requests(of: job).compactMap { service, tags, isBridged -> String? in
      do throws(IngressProblem) {
        try check(tags, of: service, isBridged: isBridged, in: namespace, settings)
        return nil
      } catch {
        return "the ingress will refuse the service \(service.quoted): \(error)".withoutControls()
      }
    }
    return Set(all).sorted()
  }

  /// Waits for the proxies to take the routes of the deployed job, and returns the exit code of `job run`.
  package func confirm(_ call: any IngressCall) -> Int32 {
    guard hasTags else { return 0 }
    var problems = Self.refusals(of: job, in: namespace, settings)
    do {
      if problems.isEmpty {
        call.printResult("==> Waiting for the ingress")
        problems = try awaitRegistrations(call)
      }
      if problems.isEmpty {
        try awaitWithdrawals(call)
        problems = try settings == nil ? diagnostics(call) : reportedProblems(call)
      }
    } catch {
      problems = ["Its routes cannot be checked: \(FailureLog.text(of: error))"]
    }
    guard !problems.isEmpty else { return 0 }
    call.printError("The job is deployed, but the ingress does not confirm all routes:")
    for problem in problems { call.printError("* " + problem.withoutControls()) }
    return 2
  }

  /// Returns the services that no deployment has waited for, and whose Traefik tags are not in the catalog yet. The
  /// issuer reports nothing about those, which must not count as a confirmation.
  static func unregisteredServices(of job: JobView, among registered: [ServiceRegistrationView]) -> [String] {
    // A batch job may have ended, and withdrawn its services, by now.
    guard !job.type.hasSuffix("batch") else { return [] }
    let found: [Set<String>] = registered.map { Set($0.tags.filter(TraefikTags.isForTraefik)) }
    var missing: [String] = []
    for group in job.taskGroups where group.count != 0 {
      let maxParallel: UInt64? = group.update.maxParallel ?? job.update.maxParallel
      guard maxParallel == 0 else { continue }
      let lasting = group.tasks.filter { $0.lifecycle.hook.isEmpty || $0.lifecycle.sidecar }
      for service in group.services + lasting.flatMap(\.services) where TraefikTags.asksForRoutes(service.tags) {
        let wanted = service.tags.filter(TraefikTags.isForTraefik)
        let literal = wanted.filter { !$0.contains("${") }
        let isRegistered = found.contains { tags in tags.count <= wanted.count && tags.isSuperset(of: literal) }
        if !isRegistered { missing.append(service.name) }
      }
    }
    return missing
  }

  /// Waits for `unregisteredServices`, and returns one problem for each that does not appear.
  private func awaitRegistrations(_ call: any IngressCall) throws -> [String] {
    let path = "/v1/job/" + job.id.percentEncoded() + "/services"
    var missing = Self.unregisteredServices(of: job, among: [])
    guard !missing.isEmpty else { return [] }
    try call.poll(seconds: Self.confirmationSeconds) {
      let registered = try client.api.list(path, [("namespace", namespace)], of: ServiceRegistrationView.self)
      missing = Self.unregisteredServices(of: job, among: registered)
      return missing.isEmpty
    }
    return missing.map { "The service \($0.quoted) is not registered with its tags yet. Check 'nomad status'." }
  }

  /// Waits until no stopped instance asks for a route any more, since its rules pass to its successor only then. One
  /// whose host is silent stays registered for longer, and the issuer's report says whether that does harm.
  ///
  /// An application's own web server keeps its connections to a former backend, so that one has to end.
  private func awaitWithdrawals(_ call: any IngressCall) throws {
    let path = "/v1/job/" + job.id.percentEncoded()
    let query: [Parameter] = [("namespace", namespace)]
    let backends = job.taskGroups.filter { group in
      let services = group.services + group.tasks.flatMap(\.services)
      return group.json.object.flatMap { JobGroup($0).releaseRules }?.switchesOnce == true
        && !services.contains { TraefikTags.asksForRoutes($0.tags) }
    }.map(\.name)
    try call.poll(seconds: Self.withdrawalSeconds) {
      let stopped = try client.api.list(path + "/allocations", query, of: AllocationView.self).filter {
        $0.desiredStatus != "run" && $0.clientStatus == "running"
      }
      if stopped.isEmpty { return true }
      if stopped.contains(where: { backends.contains($0.taskGroup) }) { return false }
      return try !client.api.list(path + "/services", query, of: ServiceRegistrationView.self).contains { service in
        stopped.contains { $0.id == service.allocID } && TraefikTags.asksForRoutes(service.tags)
      }
    }
  }

  private func reportedProblems(_ call: any IngressCall) throws -> [String] {
    guard try IssuerHeartbeat.wait(for: client.catalogIndex(), client, call) else {
      let causes = try IngressJobHealth(.certificates, client, at: call.unixSeconds).problems
      return [(causes.first ?? .staleReport).description]
    }
    var names: [IngressReport.Entry] = []
    var unrouted: [IngressReport.Entry] = []
    var isIncomplete = false
    try call.poll(seconds: Self.confirmationSeconds) {
      let report = try IngressStatus.report(client)
      names = report.names
      isIncomplete = report.omitsUnroutedNames(of: namespace)
      unrouted = names.filter { entry in isAboutJob(entry) && !entry.isRouted }
      return unrouted.allSatisfy { $0.state == .refused } && (!isIncomplete || !unrouted.isEmpty)
    }
    for note in IngressStatus.sharingNotes(on: names, about: { $0.namespace == namespace && $0.job == job.id }) {
      call.printError("Warning: " + note.withoutControls())
    }
    for entry in names where isAboutJob(entry) && entry.isRouted && entry.state != .valid && entry.state != .pending {
      call.printError("Warning: \(entry.subject): \(entry.cause) \(entry.remedy)".withoutControls())
    }
    if isIncomplete, unrouted.isEmpty {
      return [
        "The namespace \(namespace) has more problems than the issuer can report, so one of this job may be missing. "
          + "Resolve those that 'nomad ingress status' lists."
      ]
    }
    return unrouted.map { "\($0.subject): \($0.cause.isEmpty ? "No proxy has its route." : $0.cause) \($0.remedy)" }
  }

  /// Whether an entry of the report concerns this job. An entry has no job if the issuer could not read its service,
  /// and has no service either if the issuer could not read the whole namespace.
  private func isAboutJob(_ entry: IngressReport.Entry) -> Bool {
    guard entry.namespace == namespace else { return false }
    if entry.state == .refused, accepted.contains([entry.job, entry.service]) { return true }
    guard entry.job.isEmpty else { return entry.job == job.id && expectsInstances(of: entry.service) }
    return entry.service.isEmpty || Self.requests(of: job).contains { $0.service == entry.service }
  }

  /// The report may still list a service that the job has removed or scaled to zero.
  private func expectsInstances(of service: String) -> Bool {
    let groups = job.taskGroups.filter { $0.count != 0 }
    let names = groups.flatMap { group in group.services + group.tasks.flatMap(\.services) }.map(\.name)
    return names.contains { name in name == service || name.isEmpty || name.contains("${") }
  }

  /// As `reportedProblems`, for a token that sees only what the overview tells about its own jobs.
  private func diagnostics(_ call: any IngressCall) throws -> [String] {
    let query: [Parameter] = [("namespace", namespace)]
    let index = try client.api.getIndexed("/v1/services", query).index
    var overview = OverviewView(json: .null)
    var unconfirmed: [String] = []
    try call.poll(seconds: Self.confirmationSeconds) {
      overview = try client.api.get("/v1/overview", query, as: OverviewView.self)
      let names = overview.jobs.first { $0.id == job.id && $0.namespace == namespace }?.json.rows("Names") ?? []
      unconfirmed = names.filter { name in
        name["Routed"]?.bool == false && name.text("State") != IngressReport.State.refused.rawValue
          && expectsInstances(of: name.text("Service"))
      }.map { "\($0.text("Name")): \($0.text("Cause").isEmpty ? "No proxy has its route." : $0.text("Cause"))" }
      if overview.ingressIndex ?? index < index { unconfirmed = [IngressProblem.staleReport.description] }
      return unconfirmed.isEmpty
    }
    let own = (overview.diagnostics ?? []).filter {
      $0.isAboutIngress && $0.namespace == namespace && $0.subject == job.id
    }
    func text(_ diagnostic: DiagnosticView) -> String {
      "\(diagnostic.summary) \(diagnostic.cause) \(diagnostic.remedy)"
    }
    for diagnostic in own where !diagnostic.isIngressRefusal && diagnostic.severity != "notice" {
      call.printError("Warning: " + text(diagnostic).withoutControls())
    }
    return own.filter(\.isIngressRefusal).map(text) + unconfirmed
  }

  /// `isBridged` says whether the service registers an address in its client's bridge network.
  private typealias Request = (service: String, tags: [String], isBridged: Bool)

  private static func requests(of job: JobView) -> [Request] {
    var requests: [Request] = []
    for group in job.taskGroups {
      for service in group.services + group.tasks.flatMap(\.services) {
        let isBridged = group.networks.first?.mode == "bridge" && ["alloc", "driver"].contains(service.addressMode)
        for tags in [service.tags, service.canaryTags] where TraefikTags.asksForRoutes(tags) {
          requests.append((service.name, tags, isBridged))
        }
      }
    }
    return requests
  }

  private static func check(
    _ tags: [String], of service: String, isBridged: Bool, in namespace: String, _ settings: IngressSettings?
  ) throws(IngressProblem) {
    // Only a client knows the values of variables, so the tags that have any are judged after the deployment.
    let literal = tags.filter { !TraefikTags.isForTraefik($0) || !$0.contains("${") }
    let parsed = try ServiceTags(literal)
    // Without the settings it is unknown whether a private network joins the bridges, so the proxies judge that.
    let isRoutable = settings == nil || settings?.privateRange != nil || tags.contains(AddressPolicy.routableTag)
    if isBridged, !isRoutable, !parsed.onlyDefinesMiddlewares { throw .bridgeAddress }
    guard literal == tags, !service.isEmpty, !service.contains("${"), !parsed.onlyDefinesMiddlewares else { return }
    let rewriter = TagRewriter(
      source: parsed, serviceName: service, suffix: "", sharedMiddlewares: SharedMiddlewares(),
      isAllowed: { _ in true })
    for host in try rewriter.routers(using: []).flatMap(\.hosts) {
      if let problem = settings?.refusal(of: host, in: namespace) { throw problem }
    }
  }
}
