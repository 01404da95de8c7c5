import ACL
import Base
import IngressRecords
import Wire
import Workload

/// The data that a scan has gathered about `nomad ingress`, from which it derives the jobs' public URLs and the
/// diagnostics on their certificates.
///
/// The issuer writes its report only when something changes, and a dead issuer writes none. The report is therefore
/// compared with the clock and with the services that are registered now.
public struct IngressObservations {
  /// The job that runs Traefik.
  public static let proxyJob = JobKey(namespace: "ingress", id: "ingress")
  /// The job that orders certificates.
  public static let issuerJob = JobKey(namespace: "ingress", id: "certificates")
  /// The variable that the issuer writes its report to. It holds no secrets.
  public static let variable = ScopedName("status", in: "ingress")
  /// The variable with the issuer's `TrafficReport`.
  public static let trafficVariable = ScopedName("traffic", in: "ingress")
  /// The variable in which the issuer says how recent its report is, and the item with the index of the catalog.
  public static let heartbeatVariable = ScopedName("heartbeat", in: "ingress"), catalogIndexItem = "catalog_index"
  /// The item of either variable that has the report.
  public static let item = "report"
  /// The item of `variable` that exists while the issuer runs but cannot work. Its text is only for the operator.
  public static let errorItem = "error"

  /// While the issuer works, the diagnostics do not depend on the registered services.
  public let isIssuerWorking: Bool
  /// For each node with an allocation of the proxies, whether one works.
  let proxies: [RecordID<NodeProfile>: Bool]
  private let isProxyRunning: Bool
  private let traffic: TrafficObservations
  private let now: WallTime
  private let reportedAt: WallTime?
  /// How many names are missing from `entries`; nil if the report cannot be read.
  private let omitted: Int?
  private let entries: [JobKey: [IngressReport.Entry]]
  /// The host names in the tags of each job's registered services.
  private var requestedNames: [JobKey: Set<String>] = [:]
  /// The tags last parsed for each job, which avoids parsing them again for each instance.
  private var lastTags: [JobKey: [String]] = [:]

  private static let urlsMax = 64
  private static let requestedNamesMax = 100
  /// An order takes seconds, or a few minutes with a DNS challenge.
  private static let orderGracePeriod = Interval.minutes(10)

  /// `report` and `traffic` are nil if the issuer has written none yet. `allocations` are those of `proxyJob` and
  /// `issuerJob`. `isActive` says whether a job exists and is not stopped.
  public init(
    report: (text: String, writtenAt: WallTime)?, traffic: (text: String, writtenAt: WallTime)?, hasIssuerError: Bool,
    allocations: [Allocation], isActive: (JobKey) -> Bool, at now: WallTime
  ) {
    self.now = now
    isProxyRunning = allocations.contains { $0.jobKey == Self.proxyJob && $0.isWorking }
    isIssuerWorking = !hasIssuerError && allocations.contains { $0.jobKey == Self.issuerJob && $0.isWorking }
    let placed = allocations.filter { $0.jobKey == Self.proxyJob }
    proxies = Dictionary(placed.compactMap { proxy in proxy.nodeID.map { ($0, proxy.isWorking) } }) { $0 || $1 }
    self.traffic = TrafficObservations(traffic, isIssuerWorking: isIssuerWorking, at: now)
    reportedAt = report?.writtenAt
    let parsed: IngressReport? = if let report { IngressReport(report.text) } else { IngressReport() }
    entries = Dictionary(grouping: (parsed?.names ?? []).filter { isActive($0.jobKey) }.map(\.sanitized), by: \.jobKey)
    omitted = parsed?.omitted
  }

  mutating func add(_ registration: ServiceRegistration, of job: JobKey) {
    guard !isIssuerWorking || entries[job] != nil else { return }
    guard lastTags.updateValue(registration.tags, forKey: job) != registration.tags else { return }
    for name in TraefikTags.hostNames(in: registration.tags).filter(\.isHostName)
    where requestedNames[job]?.count ?? 0 < Self.requestedNamesMax {
      requestedNames[job, default: []].insert(name)
    }
  }

  /// Adds what the ingress knows about a job. `isReadable` says whether the caller has `read-job` for it.
  func complete(_ row: inout Overview.JobRow, isReadable: Bool) {
    let job = JobKey(namespace: row.namespace, id: row.id)
    row.isInternal = job == Self.proxyJob || job == Self.issuerJob
    guard isReadable, let reported = entries[job] else { return }
    row.urls = urls(of: job)
    row.names = reported.map(hostName)
    row.traffic = traffic.row(of: job)
    if row.state == .running, traffic.diagnostic(on: job) != nil { row.state = .degraded }
  }

  private func hostName(_ entry: IngressReport.Entry) -> Overview.HostName {
    var row = Overview.HostName()
    row.name = entry.name
    row.service = entry.service
    row.url = entry.url
    row.cause = entry.cause
    row.isRouted = entry.isRouted
    row.expiresAt = entry.time(\.notAfter)?.unixMilliseconds ?? 0
    row.renewAt = entry.time(\.renewAt)?.unixMilliseconds ?? 0
    row.state = entry.state.rawValue
    if entry.state == .valid, !isIssuerWorking { row.state = "unknown" }
    if entry.state == .valid, !isProxyRunning { row.state = IngressReport.State.unreachable.rawValue }
    if let end = entry.time(\.notAfter), end <= now { row.state = "expired" }
    return row
  }

  /// The first few URLs at which the ingress serves the job now.
  private func urls(of job: JobKey) -> [String] {
    guard isProxyRunning, let requested = requestedNames[job] else { return [] }
    let served = (entries[job] ?? []).filter { entry in requested.contains(entry.name) && isServed(entry) }
    return Array(Set(served.map(\.url).filter { !$0.isEmpty }).sorted().prefix(Self.urlsMax))
  }

  private func isServed(_ entry: IngressReport.Entry) -> Bool {
    guard entry.state != .refused, entry.state != .broken, entry.state != .unreachable else { return false }
    // A plain HTTP route is valid without a certificate.
    return entry.time(\.notAfter).map { now < $0 } ?? (entry.state == .valid)
  }

  // MARK: Diagnostics

  /// At most one diagnostic of each kind for each job, since that is what a diagnostic's key identifies.
  var diagnostics: [Diagnostic] {
    let jobs = Set(entries.keys).union(requestedNames.keys).sorted()
    let errors = entries.keys.sorted().compactMap(traffic.diagnostic)
    return jobs.flatMap(diagnostics(on:)) + errors + (omitted == 0 ? [] : [incompleteReport])
  }

  /// The diagnostics that a caller may see. One who cannot follow a remedy is told who can.
  func diagnostics(for rights: Rights) -> [Diagnostic] {
    var visible = diagnostics.filter { rights.allows(.readJob, in: $0.namespace) }
    guard !rights.allows(.readJob, in: Self.proxyJob.namespace) else { return visible }
    for position in visible.indices where visible[position].needsOperator {
      visible[position].remedy += " Your token has no access to the ingress, so ask an operator for that step."
    }
    return visible
  }

  private func diagnostics(on job: JobKey) -> [Diagnostic] {
    let reported = entries[job] ?? []
    var found = reported.flatMap { entry -> [(name: String, diagnostic: Diagnostic)] in
      [diagnostic(on: entry), outage(of: entry), sharing(of: entry)].compactMap { $0 }.map { (entry.name, $0) }
    }
    if !isIssuerWorking, omitted == 0 {
      let unreported = (requestedNames[job] ?? []).subtracting(reported.map(\.name))
      found += unreported.map { name in (name, diagnostic(onUnreported: name, of: job)) }
    }
    found.sort { first, second in
      (first.diagnostic.severity.rank, first.name) < (second.diagnostic.severity.rank, second.name)
    }
    return [Diagnostic.Kind.ingressRefused, .ingressCertificate, .ingressUnreachable, .ingressShared].compactMap {
      kind in
      let alike = found.filter { $0.diagnostic.kind == kind }
      guard var worst = alike.first else { return nil }
      let others = Set(alike.map(\.name)).subtracting([worst.name, ""]).sorted()
      if !others.isEmpty {
        worst.diagnostic.cause = sentences(worst.diagnostic.cause, "Also affected: \(listed(others)).")
      }
      return worst.diagnostic
    }
  }

  private func diagnostic(on entry: IngressReport.Entry) -> Diagnostic? {
    guard let (severity, summary) = problem(of: entry) else { return nil }
    var diagnostic = Diagnostic(
      entry.state == .refused ? .ingressRefused : .ingressCertificate, severity, on: entry.jobKey, summary)
    diagnostic.cause = entry.cause
    diagnostic.remedy = entry.remedy
    diagnostic.needsOperator = entry.needsOperator
    if entry.state == .refused {
      diagnostic.actions = [diagnostic.edit]
    } else if !isIssuerWorking {
      diagnostic.setIssuerAsCause()
    } else if entry.cause.isEmpty, severity != .notice {
      diagnostic.cause = "The issuer runs, but has neither finished the order nor reported a failure."
      diagnostic.remedy = "Read the logs of the job certificates in the namespace ingress, and restart that job."
      diagnostic.needsOperator = true
    } else {
      diagnostic.setNextEvent("Next try", at: entry.time(\.retryAt))
    }
    return diagnostic
  }

  /// The job gets this diagnostic because its owner may not see those of the proxies.
  private func outage(of entry: IngressReport.Entry) -> Diagnostic? {
    guard entry.state == .unreachable || !isProxyRunning && entry.state != .refused else { return nil }
    let summary = "\(entry.name) is not served\(isProxyRunning ? " by every proxy" : "")."
    var diagnostic = Diagnostic(.ingressUnreachable, .error, on: entry.jobKey, summary)
    diagnostic.cause = isProxyRunning ? entry.cause : "No proxy of the ingress is working."
    diagnostic.remedy = isProxyRunning ? entry.remedy : "'nomad ingress status' says why."
    diagnostic.needsOperator = !isProxyRunning || entry.needsOperator
    if isProxyRunning, !isIssuerWorking { diagnostic.setIssuerAsCause() }
    return diagnostic
  }

  /// The other namespace is not named, because the reader may have no rights in it.
  private func sharing(of entry: IngressReport.Entry) -> Diagnostic? {
    guard entry.isShared else { return nil }
    var diagnostic = Diagnostic(
      .ingressShared, .warning, on: entry.jobKey, "Another job may get requests for \(entry.name).")
    diagnostic.cause = "A namespace that was given the same domain has routes for this name too."
    diagnostic.remedy =
      "Change one of the names, or repeat 'nomad ingress init' with -domain \(entry.name)=NAMESPACES added."
    diagnostic.needsOperator = true
    return diagnostic
  }

  private func problem(of entry: IngressReport.Entry) -> (Diagnostic.Severity, summary: String)? {
    switch (entry.state, entry.time(\.notAfter)) {
    case (.refused, _):
      return (.error, "The ingress refuses \(entry.name.isEmpty ? "the service " + entry.service : entry.name).")
    case (.broken, _): return (.error, "The certificate of \(entry.name) is unusable.")
    case (.valid, nil), (.unreachable, nil): return nil
    case (.pending, nil) where entry.url.hasPrefix("http://"): return nil
    case (.pending, nil)
    where isIssuerWorking && now - (entry.time(\.pendingSince) ?? reportedAt ?? now) < Self.orderGracePeriod:
      return (.notice, "\(entry.name) is waiting for its first certificate.")
    case (.pending, nil), (.failed, nil): return (.error, "\(entry.name) has no certificate.")
    case (.valid, let end?), (.pending, let end?), (.failed, let end?), (.unreachable, let end?):
      let day = CalendarTime(clamping: end.unixSeconds).text.prefix(10)
      guard now < end else { return (.error, "The certificate of \(entry.name) expired on \(day).") }
      let gracePeriod = isIssuerWorking ? Self.orderGracePeriod : .zero
      guard entry.state == .failed || now - (entry.time(\.renewAt) ?? end) > gracePeriod else { return nil }
      return (.warning, "The certificate of \(entry.name) was not renewed, and expires on \(day).")
    }
  }

  /// Only a warning, because a wildcard certificate or another job's may cover the name.
  private func diagnostic(onUnreported name: String, of job: JobKey) -> Diagnostic {
    var diagnostic = Diagnostic(.ingressCertificate, .warning, on: job, "No certificate can be ordered for \(name).")
    diagnostic.setIssuerAsCause()
    return diagnostic
  }

  private var incompleteReport: Diagnostic {
    var diagnostic = Diagnostic(
      .ingressUnmonitored, .warning, on: Self.issuerJob, "Some certificates may expire without a warning.")
    if let omitted {
      // The issuer lists the names with problems first, so the rest matter only when it stops renewing them.
      if isIssuerWorking { diagnostic.severity = .notice }
      diagnostic.cause = "The issuer's report leaves out \(counted(omitted, "name"))."
      diagnostic.remedy = "Monitor the certificates from outside the cluster as well."
    } else {
      diagnostic.cause = "The issuer's report cannot be read."
      diagnostic.remedy = "Run 'nomad var purge -namespace=ingress status', and the issuer writes a new one."
    }
    if !isIssuerWorking { diagnostic.setIssuerAsCause() }
    return diagnostic
  }
}

extension Diagnostic {
  init(_ kind: Kind, _ severity: Severity, on job: JobKey, _ summary: String) {
    self.init(kind, severity, job.id, summary)
    namespace = job.namespace
    jobID = job.id
  }

  fileprivate mutating func setIssuerAsCause() {
    cause = sentences("The job that orders certificates is not working.", cause)
    remedy = "'nomad ingress status' says why, and how to start it again."
    needsOperator = true
  }
}

extension Allocation {
  /// Whether the allocation runs, with no failing check and no task that waits for a restart.
  fileprivate var isWorking: Bool {
    !isTerminal && clientStatus == .running && serviceProblem == nil && unstartedMainTasks(taskStates()).isEmpty
  }
}

extension IngressReport.Entry {
  /// A time in the year 2223. Much later ones do not fit into `WallTime`.
  private static let unixSecondsMax: Int64 = 8_000_000_000

  fileprivate var jobKey: JobKey { JobKey(namespace: namespace, id: job) }

  /// Nil for a time that the report leaves open.
  fileprivate func time(_ field: KeyPath<Self, Int64>) -> WallTime? {
    let seconds = min(self[keyPath: field], Self.unixSecondsMax)
    return seconds > 0 ? WallTime(unixNanoseconds: seconds * 1_000_000_000) : nil
  }

  /// The entry with texts of one bounded line, and without its URL unless that leads to the name itself.
  fileprivate var sanitized: Self {
    var entry = self
    for field in [\Self.name, \.service, \.cause, \.remedy] { entry[keyPath: field] = self[keyPath: field].asClause }
    if !entry.isURLOfName { entry.url = "" }
    return entry
  }

  /// Whether the URL is just a scheme, the name and perhaps a port.
  private var isURLOfName: Bool {
    guard name.isHostName, let start = ["https://" + name, "http://" + name].first(where: url.hasPrefix) else {
      return false
    }
    let rest = url.dropFirst(start.count)
    return rest.isEmpty || UInt16(rest.dropFirst()).map { port in rest == ":\(port)" } == true
  }
}

extension String {
  /// Whether the text has the length and the characters of a DNS name, and so has no other meaning in a URL.
  fileprivate var isHostName: Bool {
    (1...253).contains(utf8.count) && allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || ".-".contains($0)) }
  }
}
