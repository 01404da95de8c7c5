import Base
import Crypto
import Wire
import Workload

/// A `check` block.
struct ServiceCheck: Hashable, Sendable {
  let id: String
  let name: String
  let service: String
  let serviceID: String
  /// Empty for a group service.
  let task: String
  /// The task in which a script runs.
  let scriptTask: String
  /// The `task` of its service's block; empty if that names none.
  var servingTask = ""
  let interval: Interval
  let onUpdate: String
  /// This many consecutive failures restart the task; 0 means never.
  let restartLimit: Int64
  let restartsOnWarnings: Bool
  let grace: Interval
  var request: CheckRequest

  var countsForHealth: Bool { onUpdate != "ignore" }

  /// `scope` is the task in which a script runs unless the block names one. `text` interpolates a string of the job.
  init(
    _ block: CheckBlock, of service: ResolvedService, scope: String, host: String, port: UInt16,
    text: (String) -> String
  ) throws(TaskFailure) {
    let name = text(block.name)
    guard let kind = CheckRequest.Kind(rawValue: text(block.type).lowercased()) else {
      throw TaskFailure(.validation, "check \(name.quoted): the type must be http, tcp, grpc or script")
    }
    guard let digest = Digest.sha256.of(Array("\(service.id) \(service.checks.count) \(name)".utf8)) else {
      throw TaskFailure(.setup, "check \(name.quoted): OpenSSL cannot compute SHA-256")
    }
    id = digest.hexadecimal
    self.name = name
    self.service = service.name
    serviceID = service.id
    task = service.owner.task
    scriptTask = block.task.isEmpty ? scope : block.task
    interval = max(block.interval.bounded, .seconds(1))
    onUpdate = block.onUpdate
    restartLimit = block.checkRestart?.limit ?? 0
    restartsOnWarnings = block.checkRestart?.ignoresWarnings != true
    grace = block.checkRestart?.grace.bounded ?? .zero
    request = CheckRequest(
      kind: kind, host: host.isEmpty || host == "localhost" ? "127.0.0.1" : host, port: port,
      timeout: max(block.timeout.bounded, .seconds(1)))
    let scheme = text(block.scheme).lowercased()
    guard kind != .http || ["", "http", "https"].contains(scheme) else {
      throw TaskFailure(.validation, "check \(name.quoted): the protocol must be http or https")
    }
    request.usesTLS = kind == .grpc ? block.grpcUsesTLS : kind == .http && scheme == "https"
    request.verifiesCertificate = !block.skipsVerification
    request.serverName = text(block.serverName)
    request.body = block.body
    request.grpcService = text(block.grpcService)
    if kind == .script { request.command = ([block.command] + block.arguments).map(text) }
    if !block.method.isEmpty { request.method = text(block.method) }
    let path = text(block.path)
    let texts = [name, host, path, request.method, request.serverName, request.grpcService]
    guard texts.allSatisfy({ $0.utf8.count <= CheckRequest.textBytesMax }) else {
      throw TaskFailure(
        .validation,
        "check \(block.name.quoted): a name, the address, the method or the path exceeds "
          + "\(CheckRequest.textBytesMax) bytes; shorten the variables that it uses")
    }
    request.path += String(path.trimmingPrefix("/")).replacingBytes(of: " ", with: "%20")
    for (name, values) in block.headers { request.headers[name] = values.map(text) }
    // A request repeats a header's name for each of its values.
    var headerBytes = 0
    for (name, values) in request.headers {
      for value in values { headerBytes += name.utf8.count + value.utf8.count + ": \r\n".utf8.count }
    }
    guard headerBytes <= CheckRequest.headerBytesMax else {
      throw TaskFailure(
        .validation, "check \(name.quoted): the headers exceed \(CheckRequest.headerBytesMax) bytes; shorten them")
    }
    let head = [request.method, request.path, host] + request.headers.flatMap { [$0.name] + $0.value }
    guard head.joined().utf8.allSatisfy({ $0 >= 0x20 }) else {
      throw TaskFailure(.validation, "check \(name.quoted): control character in the method, the path or a header")
    }
  }
}

/// The state of a check during one run of its task, or of its group.
struct CheckRun: Sendable {
  let check: ServiceCheck
  /// Distinguishes its outcomes from those of an earlier run of the task.
  let number: Int
  /// If true, only `consulResult` decides whether the check passes.
  let usesConsulResult: Bool
  var graceEndsAt: Instant
  /// When the client runs the check next; nil while it is running. For a check that Consul runs, this is when a lasting
  /// failure counts again.
  var nextAt: Instant?
  var outcome: CheckOutcome?
  var consulResult: ConsulCheck?
  var finishedAt: WallTime?
  /// Whether the check has ever passed for long enough that its `CheckHistory` held no failure.
  var hasPassed = false
  /// A group's check keeps running while one task restarts. This names that task until the check has passed with its
  /// new run.
  var awaitedTask: String?
  /// Consecutive failures, for `check_restart`.
  var failures: Int64 = 0

  /// Consul cannot run a script inside a task, so the client runs script checks and sends Consul the results.
  var isRunByClient: Bool { !usesConsulResult || check.request.kind == .script }
  var hasResult: Bool { usesConsulResult ? consulResult?.isPending == false : outcome != nil }

  /// Why the check does not pass; nil if it does.
  var problem: String? {
    let ignoresWarnings = check.onUpdate == "ignore_warnings"
    if usesConsulResult {
      guard let consulResult, !consulResult.isPending else { return "Consul has no passing result yet" }
      let passes = consulResult.status == "passing" || (consulResult.status == "warning" && ignoresWarnings)
      return passes ? nil : "Consul says \(consulResult.status)"
    }
    guard let outcome else { return "no result yet" }
    return outcome.isWarning && ignoresWarnings ? nil : outcome.problem
  }

  /// Counts a result for `check_restart`.
  mutating func count(isFailure: Bool, at now: Instant) {
    failures = isFailure && now >= graceEndsAt ? failures + 1 : 0
  }
}

/// Nomad's `CheckQueryResult`.
struct CheckResult: Record {
  private var check = "", group = "", id = "", mode = "", output = "", service = "", status = "", task = ""
  private var statusCode = 0
  private var unixSeconds: Int64 = 0

  init() {}

  init(_ run: CheckRun, group: String, at now: WallTime) {
    check = run.check.name
    self.group = group
    id = run.check.id
    service = run.check.service
    task = run.check.task
    mode = run.check.countsForHealth ? "healthiness" : "readiness"
    output = run.consulResult?.output ?? run.outcome?.output(of: run.check.request.kind) ?? "nomad: waiting to run"
    status = !run.hasResult ? "pending" : run.problem == nil ? "success" : "failure"
    if case .answered(let code, _) = run.outcome { statusCode = Int(code) }
    unixSeconds = (run.finishedAt ?? now).unixSeconds
  }

  init(awaitingPortOf awaited: ResolvedService, group: String, at now: WallTime) {
    check = "open port"
    self.group = group
    id = awaited.id
    service = awaited.name
    task = awaited.owner.task
    mode = "healthiness"
    output = "nomad: waiting for the task to listen"
    status = "pending"
    unixSeconds = now.unixSeconds
  }

  mutating func declare(_ field: inout Fields) {
    field("Check", &check)
    field("Group", &group)
    field("ID", &id)
    field("Mode", &mode)
    field("Output", &output)
    field("Service", &service)
    field("Status", &status)
    field("Task", &task, .sparse)
    field("StatusCode", &statusCode, .sparse)
    field("Timestamp", &unixSeconds)
  }
}
