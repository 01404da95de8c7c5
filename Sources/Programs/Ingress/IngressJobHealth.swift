import APIClient
import Base
import HTTP

/// Whether a job of the ingress does its work: a proxy has loaded its routes, and the issuer completes its rounds.
struct IngressJobHealth {
  struct Instance {
    var allocation: AllocationView
    /// `nil` if the instance works.
    var problem: IngressProblem?
    var isOutdated: Bool

    var restarts: Int64 { allocation.taskStates.map(\.value.restarts).reduce(0, +) }
  }

  private static let startupSeconds: Int64 = 10
  private static let recoverySeconds: Int64 = 60

  let job: IngressJob
  private(set) var instances: [Instance] = []
  /// Why the job has too few instances.
  private var shortage: IngressProblem?
  private let client: IngressClient
  private let now: Int64

  init(_ job: IngressJob, _ client: IngressClient, at unixSeconds: Int64) throws {
    now = unixSeconds
    self.job = job
    self.client = client
    let path = "/v1/job/" + job.rawValue
    guard let stored = try client.find(path, as: JobView.self), !stored.stop else {
      shortage = IngressProblem("The job \(job.rawValue) is not running.", remedy: "Run 'nomad ingress init'.")
      return
    }
    let allocations = try client.api.list(path + "/allocations", of: AllocationView.self).filter { allocation in
      allocation.desiredStatus == "run" && allocation.nextAllocation.isEmpty && allocation.clientStatus != "lost"
    }
    // A system job's failed allocation stays listed beside its successor.
    for (_, onNode) in Dictionary(grouping: allocations, by: { $0.nodeName + $0.nodeID }).sortedByKey {
      guard let newest = onNode.max(by: { left, right in left.createIndex < right.createIndex }) else { continue }
      let problem = try problem(of: newest, version: stored.version)
      instances.append(Instance(allocation: newest, problem: problem, isOutdated: newest.jobVersion != stored.version))
    }
    let summary = try client.api.get(path + "/summary", as: JobSummaryView.self)
    if instances.isEmpty || summary.summary.contains(where: { $0.value.queued > 0 }) {
      shortage = IngressProblem(
        "The job \(job.rawValue) lacks a host with the docker and exec drivers, free ports and enough memory.",
        remedy: "Run 'nomad status -namespace ingress \(job.rawValue)' to see what is missing.")
    }
  }

  var problems: [IngressProblem] { ([shortage] + instances.map(\.problem)).compactMap { $0 } }

  var workingNodes: [String] { instances.filter { $0.problem == nil }.map(\.allocation.nodeName) }

  /// Whether waiting longer is of no use, because each instance works, keeps failing, or waits for one that does.
  func hasSettled(since before: IngressJobHealth) -> Bool {
    func keepsFailing(_ instance: Instance) -> Bool {
      let earlier = before.instances.first { $0.allocation.id == instance.allocation.id }
      let hasFailed = instance.allocation.clientStatus == "failed" && earlier?.allocation.clientStatus != "failed"
      let keepsExiting = instance.restarts >= (earlier?.restarts ?? 0) + 2 && Self.downTask(instance.allocation) != nil
      return !instance.isOutdated && (hasFailed || keepsExiting)
    }
    let isStuck = instances.contains(where: keepsFailing)
    // During an update, the only instance may be gone for a moment.
    if instances.isEmpty { return before.instances.isEmpty }
    return instances.allSatisfy { $0.problem == nil || keepsFailing($0) || $0.isOutdated && isStuck }
  }

  private func problem(of allocation: AllocationView, version: Int64) throws -> IngressProblem? {
    let place = "on \(allocation.nodeName)"
    func logs(_ task: String) -> String {
      "'nomad logs -namespace ingress -stderr \(allocation.id.prefix(8)) \(task)'"
    }
    if let task = Self.downTask(allocation) { return failure(of: task, in: allocation) }
    guard allocation.clientStatus == "running", allocation.jobVersion == version else {
      return IngressProblem(
        "The current version of the job \(job.rawValue) is not running \(place).", remedy: Self.inspect(allocation))
    }
    switch job {
    case .ingress:
      // A client that does not answer leaves the check unknown, which is reported like a check that fails.
      let path = "/v1/client/allocation/\(allocation.id)/checks"
      let checks = (try? client.api.get(path).entries(of: CheckResultView.self))?.map(\.value) ?? []
      if Self.hasJustStarted(allocation, checks) {
        return takenPort(allocation)
          ?? IngressProblem("The proxy \(place) has just started.", remedy: "Ask again soon.")
      }
      if Set(checks.map(\.status)) == ["success"] { return nil }
      return IngressProblem("The proxy \(place) does not pass its check.", remedy: "Run \(logs("routes")).")
    case .certificates:
      let status = try client.read(IngressClient.Path.status).items
      let settings = try client.read(IngressClient.Path.settings)
      if let error = status["error"] {
        return IngressProblem("The issuer \(place) cannot work (\(error)).", remedy: "Run \(logs("issuer")).")
      }
      guard status["issuer"] == allocation.id, status["settings_index"] == settings.index else {
        return IngressProblem("The issuer \(place) has not reported yet.", remedy: "Run \(logs("issuer")).")
      }
      let heartbeat = try IssuerHeartbeat(client)
      guard heartbeat.isRecent(at: now) else { return .staleReport }
      // An issuer in a crash loop may still write heartbeats between its crashes, so a recent crash is reported too.
      guard let end = allocation.taskStates["issuer"]?.events.last(where: Self.isFailure),
        WallTime(unixNanoseconds: end.time.nanoseconds).unixSeconds > heartbeat.time - Self.recoverySeconds
      else { return nil }
      return IngressProblem(
        "The issuer \(place) has ended a moment ago (\(end.displayMessage)).", remedy: Self.inspect(allocation))
    }
  }

  private func failure(of task: String, in allocation: AllocationView) -> IngressProblem {
    if task == "traefik", let problem = takenPort(allocation) { return problem }
    let events = allocation.taskStates[task]?.events ?? []
    let event = events.last(where: Self.isFailure) ?? events.last
    return IngressProblem(
      "The task \(task) is not running on \(allocation.nodeName) (\(event?.displayMessage ?? "pending")).",
      remedy: Self.inspect(allocation))
  }

  /// Looks for a port in Traefik's last line. Without access to the log, the task's event is reported instead.
  private func takenPort(_ allocation: AllocationView) -> IngressProblem? {
    let query: [Parameter] = [
      ("task", "traefik"), ("type", "stdout"), ("origin", "end"), ("offset", "500"), ("plain", "true"),
    ]
    guard let log = try? client.api.send("GET", "/v1/client/fs/logs/" + allocation.id, query).body,
      let line = String(decoding: log, as: UTF8.self).split(separator: "\n").last,
      let error = line.firstRange(of: ": bind: address already in use"),
      let port = line[..<error.lowerBound].split(separator: ":").last
    else { return nil }
    return IngressProblem(
      "Another program on \(allocation.nodeName) listens on port \(port).",
      remedy: "Stop that program, or repeat 'nomad ingress init' with another -http-port or -https-port.")
  }

  /// Whether the last check ran too soon after Traefik's start to be trusted. If another program holds the port,
  /// Traefik runs for a moment after each restart, and that program may answer the check. Both timestamps come from the
  /// client's clock, so clock skew does not matter.
  private static func hasJustStarted(_ allocation: AllocationView, _ checks: [CheckResultView]) -> Bool {
    guard let start = allocation.taskStates["traefik"]?.events.last(where: { $0.type == "Started" }),
      let checkedAt = checks.map(\.timestamp).max()
    else { return false }
    return checkedAt < WallTime(unixNanoseconds: start.time.nanoseconds).unixSeconds + startupSeconds
  }

  /// Returns a task that is not running, and prefers one that has failed to one that waits for it.
  private static func downTask(_ allocation: AllocationView) -> String? {
    let down = allocation.taskStates.filter { _, task in
      task.state != "running" && !task.events.contains { $0.type == "Sibling Task Failed" }
    }
    return (down.first { $0.value.events.contains(where: isFailure) } ?? down.first)?.name
  }

  private static func isFailure(_ event: TaskEventView) -> Bool {
    ["Driver Failure", "Setup Failure", "Terminated"].contains(event.type)
  }

  private static func inspect(_ allocation: AllocationView) -> String {
    "Run 'nomad status -namespace ingress \(allocation.id.prefix(8))' for details."
  }
}

extension IngressProblem {
  static let staleReport = Self(
    "The issuer's report is out of date.",
    remedy: "Read 'nomad logs -namespace ingress certificates', and compare its host's clock with this one.")
}
