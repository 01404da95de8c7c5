import APIClient
import Base
import Crypto
import HTTP
import JobFile

/// The steps of `nomad ingress init`. Each can be repeated, so a second run completes an interrupted one.
package struct IngressInstaller {
  /// Marks the namespace and the policies that `init` has written.
  private static let description = "Written by 'nomad ingress init'"

  private let client: IngressClient
  private let options: IngressOptions
  private let isForced: Bool
  private let call: any IngressCall

  /// With `isForced` it drops domains, replaces changed jobs, and uses an existing namespace.
  package init(_ client: IngressClient, _ options: IngressOptions, isForced: Bool, _ call: any IngressCall) {
    self.client = client
    self.options = options
    self.isForced = isForced
    self.call = call
  }

  /// Sets the ingress up, and waits until its jobs work, fail or run out of time.
  package func install(within timeout: Interval) throws {
    let deadline = Interval(nanoseconds: call.wallTime.unixNanoseconds) + timeout
    for name in options.settings.namespaces where try namespace(name) == nil {
      throw IngressProblem(
        "The namespace \(name) does not exist.", remedy: "Create it with 'nomad namespace apply \(name)'.")
    }
    try refuseFixedAddress()
    if !isForced { try refuseLosses() }
    let customized = isForced ? [] : try IngressJob.allCases.filter(isCustomized)
    if try namespace(IngressClient.namespace) == nil {
      let body: RequestBody<NamespaceField> = [
        .name: .string(IngressClient.namespace), .description: .string(Self.description),
      ]
      try client.api.put("/v1/namespace", [], body)
    }
    try writePolicies()
    let account = try client.read(IngressClient.Path.account)
    if account.items["key"] == nil {
      try client.write(["key": PrivateKey.generate().pem], to: IngressClient.Path.account, at: account.index)
    }
    var settings = options.settings
    let token = try client.read(IngressClient.Path.settings).items["proxy_token"] ?? ""
    settings.proxyToken = token.isAlphanumeric(or: "") ? token : call.secretBytes(16).hexadecimal
    var items = settings.items
    items["options"] = options.givenNames.isEmpty ? nil : options.givenNames.joined(separator: " ")
    try client.update(IngressClient.Path.settings, to: items)
    for warning in settings.sharingWarnings { call.printError("Warning: " + warning) }
    // The proxies start first, because the CA may send the first challenge to any of them.
    var unplaced: [IngressJob] = []
    for job in IngressJob.allCases {
      let isKept = customized.contains(job)
      let evaluation = isKept ? nil : try job.register(job.file(pinned(for: job)), client, call)
      call.printResult("==> Waiting for the job \(job.rawValue)" + (isKept ? ", which keeps your changes" : ""))
      if try !job.wait(after: evaluation, until: deadline, client, call) { unplaced.append(job) }
    }
    // The hosts of a new cluster may have become ready meanwhile.
    for job in unplaced { try job.wait(after: nil, until: deadline, client, call) }
    try call.poll(seconds: 30) { try FailoverStatus(settings, client)?.isSettled != false }
  }

  private func refuseFixedAddress() throws {
    let address = options.settings.floatingAddress
    guard !address.isEmpty,
      let node = try client.api.list("/v1/nodes", of: NodeView.self).first(where: { $0.address == address })
    else { return }
    throw IngressProblem(
      "\(address) is the address of \(node.name), so it cannot float.",
      remedy: "Choose a free one. To name the agent for this command, write -address http://HOST:4646.")
  }

  /// The options with the digest of the job's image. One that runs is kept, so that a further domain restarts nothing.
  private func pinned(for job: IngressJob) throws -> IngressOptions {
    let stored = try client.find("/v1/job/" + job.rawValue, as: JobView.self)?.image(ofTask: job.container) ?? ""
    let wanted = options[image: job]
    var pinned = options
    pinned[image: job] = stored.hasPrefix(wanted + "@") ? stored : ImagePin.pinned(wanted, client, call)
    return pinned
  }

  /// Throws if the run would take over the operator's namespace, or take a site offline.
  private func refuseLosses() throws {
    guard let existing = try namespace(IngressClient.namespace) else { return }
    let stored = try client.read(IngressClient.Path.settings).items
    let grants = stored["domains"]?.split(separator: " ").map(String.init)
    guard existing.description == Self.description || grants != nil else {
      throw IngressProblem(
        "The namespace ingress already exists, and whoever may deploy there could read the private keys.",
        remedy: "Add -force to use it anyway.")
    }
    if let dropped = Set(grants ?? []).subtracting(options.settings.domains.flatMap(\.grants)).min() {
      throw IngressProblem(
        "-domain \(dropped) is allowed now, and would lose its routes.", remedy: "Add -force to drop it.")
    }
    // Missing or damaged settings give no namespace a name, and this run repairs them.
    guard let former = try? IngressSettings(items: stored) else { return }
    try Self.refuseTransfers(from: former, to: options.settings, client, at: call.unixSeconds)
  }

  /// Throws if a namespace would lose a name that it uses. This reads the catalog, because the issuer's report may be
  /// out of date or leave names out.
  static func refuseTransfers(
    from former: IngressSettings, to settings: IngressSettings, _ client: IngressClient, at now: Int64
  ) throws {
    let added = Set(settings.domains.map(\.pattern)).subtracting(former.domains.map(\.pattern))
    let parents = former.domains.filter { domain in added.contains(where: domain.covers) }
    let affected = Set(parents.flatMap(\.namespaces)).sorted()
    guard !affected.isEmpty else { return }
    var reader = CatalogReader(client)
    reader.proxies = try client.allProxies()
    try reader.update(affected, former, at: now)
    for (namespace, entry) in reader.entries.sortedByKey {
      if let failure = entry.failure {
        throw IngressProblem(
          "The names that the namespace \(namespace) serves are unknown. \(failure.cause)",
          remedy: "Try again, or add -force.")
      }
      for claim in entry.routes.claims where settings.domain(of: claim.name, in: namespace) == nil {
        if case .refused = claim.decision { continue }
        throw IngressProblem(
          "The namespace \(namespace) serves \(claim.name), and would lose it to a more specific domain.",
          remedy: "Add -domain \(claim.name)=\(namespace), or -force.")
      }
    }
  }

  /// Whether the operator has changed the job. Throws if the options would change it too.
  private func isCustomized(_ job: IngressJob) throws -> Bool {
    let name = job.rawValue
    guard let stored = try client.find("/v1/job/\(name)", as: JobView.self) else { return false }
    func file(ofVersion version: Int64) throws -> String? {
      try client.find("/v1/job/\(name)/submission", [("version", "\(version)")], as: SubmissionView.self)?.source
    }
    if stored.stop {
      // Stopping a job creates a version that may have no source file, so fall back to the version before it.
      guard let last = try file(ofVersion: stored.version) ?? file(ofVersion: max(stored.version - 1, 0)),
        !IngressJob.isUnchanged(last)
      else { return false }
      throw IngressProblem(
        "The job \(name) was changed by hand and is stopped.",
        remedy: "Run your modified job file again first, or add -force to replace it.")
    }
    let source = try file(ofVersion: stored.version) ?? ""
    if IngressJob.isUnchanged(source) { return false }
    // The file may be one of `-print`, which asks for no digest, or one that `init` has stored.
    var pinned = options
    let image = stored.image(ofTask: job.container)
    if image.hasPrefix(options[image: job] + "@") { pinned[image: job] = image }
    guard [options, pinned].contains(where: { source.hasPrefix(job.file($0).prefix { $0 != "\n" }) }) else {
      throw IngressProblem(
        "The job \(name) was changed by hand, and these options would replace it.",
        remedy: "Run the output of -print \(name) with your changes first, or add -force.")
    }
    return true
  }

  private func namespace(_ name: String) throws -> NamespaceView? {
    try client.find("/v1/namespace/" + name, as: NamespaceView.self)
  }

  private func writePolicies() throws {
    do {
      for job in IngressJob.allCases {
        for policy in job.policies(for: options.settings) { try write(policy, of: job) }
      }
    } catch let error as ClientError where error.code == .aclDisabled {
      call.printError("Warning: This cluster has no ACLs, so whoever may read variables can read the private keys.")
    }
  }

  private func write(_ policy: IngressJob.Policy, of job: IngressJob) throws {
    let name = "nomadd-ingress-" + policy.task
    let workload: RequestBody<JobACLField> = [
      .namespace: .string(IngressClient.namespace), .jobID: .string(job.rawValue), .group: .string(job.group),
      .task: .string(policy.task),
    ]
    let body: RequestBody<ACLPolicyField> = [
      .name: .string(name), .description: .string(Self.description), .rules: .string(policy.rules),
      .jobACL: workload.json,
    ]
    try client.api.put("/v1/acl/policy/" + name, [], body)
  }
}

extension IngressJob {
  /// Registers the job and returns the ID of its evaluation. An unchanged job keeps its version and its allocations.
  func register(_ file: String, _ client: IngressClient, _ call: any IngressCall) throws -> String {
    let request = JobFileRequest(
      name: rawValue + ".nomad.hcl", bytes: Array(file.utf8), random: RandomSource(seed: 0))
    let parsed = try request.parseWithIgnoredKeys().get()
    let submission: RequestBody<SubmissionField> = [
      .source: .string(file), .format: "hcl2", .variableFlags: .object([:]), .variables: "",
    ]
    let body: RequestBody<JobRequestField> = [.job: .object(parsed.job), .submission: submission.json]
    let reply = try client.api.json(client.api.put("/v1/jobs", [], body)).as(WriteReplyView.self)
    call.printJobWarnings(reply.warnings)
    return reply.evalID
  }

  /// Waits until the job works, fails or runs out of time. Returns false if no host has taken it.
  @discardableResult
  func wait(after evaluation: String?, until deadline: Interval, _ client: IngressClient, _ call: any IngressCall)
    throws -> Bool
  {
    func health() throws -> IngressJobHealth { try IngressJobHealth(self, client, at: call.unixSeconds) }
    let before = try health()
    while call.wallTime.unixNanoseconds < deadline.nanoseconds {
      let scheduling = try evaluation.flatMap { try client.find("/v1/evaluation/" + $0, as: EvaluationView.self) }
      if scheduling?.status != "pending", case let now = try health(), now.hasSettled(since: before) {
        return !now.instances.isEmpty
      }
      call.pause(milliseconds: 1000)
    }
    return true
  }
}
