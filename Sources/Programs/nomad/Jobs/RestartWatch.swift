import Base
import HTTP

/// Keeps `job restart` from stopping a working instance, and from reporting success, while others do not serve.
struct RestartWatch {
  private let match: JobLookup.Match
  private let versions: [JSONValue]
  private let call: Invocation
  /// The allocations of the job at the last read.
  private var allocations: [JSONValue] = []
  /// The restarted allocations by ID, with the states that their tasks had before.
  private var restarted: [String: JSONValue] = [:]
  /// The restart counts at which a node last said that an allocation passes. Later failures are in `FailingChecks`.
  private var passed: [String: [Int]] = [:]

  /// A program that exits at once is reported as running for a moment, so one good look proves nothing.
  private static let steadyPolls = 3
  /// The default of an `update` block, for a group that has none.
  static let healthyDeadline = Interval.minutes(5)
  /// An election must not leave the job half restarted.
  private static let maximumFailedReads = 30

  init(match: JobLookup.Match, versions: [JSONValue], call: Invocation) {
    var match = match
    match.client.timeouts = Consequences.timeouts
    self.match = match
    self.versions = versions
    self.call = call
  }

  /// Puts the instances that do not serve first, since restarting them takes nothing away. Those that have ended
  /// can only be rescheduled, and are otherwise left out.
  mutating func ordered(_ selected: [JSONValue]) throws(ClientError) -> [JSONValue] {
    try read()
    let ended = Set(allocations.filter { !$0.isLiveAllocation }.map { $0.text("ID") })
    let selected = selected.filter { call.flags.bool(.reschedule) || !ended.contains($0.text("ID")) }
    var idle: Set<String> = []
    for allocation in allocations where allocation.isLiveAllocation {
      if problem(of: allocation) != nil || !allocation.rows("FailingChecks").isEmpty {
        idle.insert(allocation.text("ID"))
      }
    }
    return selected.filter { idle.contains($0.text("ID")) } + selected.filter { !idle.contains($0.text("ID")) }
  }

  /// Notes an allocation that has restarted, or has replaced another.
  mutating func add(_ name: String) {
    let before = allocations.first { $0.text("ID") == name }
    restarted[name] = before?["TaskStates"] ?? JSONValue.null
  }

  /// Waits for the other instances of each group from which the batch would take a working one.
  mutating func awaitOthers(than batch: ArraySlice<JSONValue>, report: (String) -> Void) throws(ClientError) {
    try read()
    let names = Set(batch.map { $0.text("ID") })
    var groups: Set<String> = []
    for allocation in allocations where names.contains(allocation.text("ID")) {
      if problem(of: allocation) == nil { groups.insert(allocation.text("TaskGroup")) }
    }
    try wait(for: { groups.contains($0.text("TaskGroup")) && !names.contains($0.text("ID")) }, report)
  }

  /// Waits until all restarted instances serve.
  mutating func awaitRestarted(report: (String) -> Void) throws(ClientError) {
    try read()
    let names = Set(restarted.keys)
    try wait(for: { names.contains($0.text("ID")) }, report)
  }

  private mutating func wait(for isAwaited: (JSONValue) -> Bool, _ report: (String) -> Void) throws(ClientError) {
    let id = IDLength(isVerbose: call.flags.bool(.verbose))
    let began = call.system.now()
    var reported: Set<String> = []
    var pollsLeft = allocations.filter(isAwaited).contains { restarted[$0.text("ID")] != nil } ? Self.steadyPolls : 0
    while true {
      for allocation in allocations where isAwaited(allocation) {
        let name = allocation.text("ID")
        let subject = "Allocation \"\(id(name))\" of group \"\(allocation.text("TaskGroup"))\""
        if hasCrashed(allocation) { throw ClientError(text: "\(subject) has crashed since its restart") }
        guard allocation.isLiveAllocation, let problem = problem(of: allocation) else { continue }
        let limit = group(of: allocation)["Update"]?["HealthyDeadline"]?.integer ?? Self.healthyDeadline.nanoseconds
        if call.system.now() - began > limit {
          throw ClientError(text: "\(subject) does not serve within its healthy_deadline: \(problem)")
        }
        if reported.insert(name).inserted { report("\(subject) does not serve yet, waiting: \(problem)") }
        pollsLeft = Self.steadyPolls
      }
      if pollsLeft == 0 { return }
      pollsLeft -= 1
      call.system.pause(1000)
      try read()
    }
  }

  private mutating func read() throws(ClientError) {
    for attempt in 1...Self.maximumFailedReads {
      do throws(ClientError) {
        allocations = try match.client.get(match.path + "/allocations").array ?? []
        return
      } catch {
        if error.isPermissionDenied || attempt == Self.maximumFailedReads { throw error }
        call.system.pause(1000)
      }
    }
  }

  private func group(of allocation: JSONValue) -> JSONValue {
    let version = versions.first { $0.integer("Version") == allocation.integer("JobVersion") } ?? versions.first
    return version?.rows("TaskGroups").first { $0.text("Name") == allocation.text("TaskGroup") } ?? .null
  }

  /// Whether it has failed, or a task has needed a further restart than the one that was asked for.
  private func hasCrashed(_ allocation: JSONValue) -> Bool {
    guard let before = restarted[allocation.text("ID")] else { return false }
    if allocation.text("ClientStatus") == "failed" { return true }
    return (allocation["TaskStates"]?.object?.members ?? []).contains { task in
      let expected = (before[task.name] ?? .null).integer("Restarts") + 1
      // Without a delay, no poll may find the task down. Only a restart by policy gives a reason.
      let reason = task.value.rows("Events").last { $0.text("Type") == "Restarting" }?.text("RestartReason") ?? ""
      return task.value.integer("Restarts") > expected && (task.value.text("State") == "pending" || !reason.isEmpty)
    }
  }

  /// Why an instance does not serve; nil if it does.
  private mutating func problem(of allocation: JSONValue) -> String? {
    let status = allocation.text("ClientStatus")
    guard status == "running" else { return "it is \(status)" }
    let states = allocation["TaskStates"] ?? .null
    for task in group(of: allocation).rows("Tasks") where task["Lifecycle"]?.text("Hook") != "poststop" {
      let name = task.text("Name")
      if states[name]?.text("State") == "pending" { return "its task \"\(name)\" does not run" }
    }
    if let check = allocation.rows("FailingChecks").first(where: { $0.text("Kind") != "unready" }) {
      return "its check \"\(check.text("Check"))\" does not pass"
    }
    let name = allocation.text("ID")
    let counts = (states.object?.members ?? []).map { Int($0.value.integer("Restarts")) }
    // The node knows of a check before the servers do. If it cannot be asked, their word stands.
    guard passed[name] != counts,
      let results = try? match.client.get("/v1/client/allocation/\(name.percentEncoded())/checks")
    else { return nil }
    let checks = (results.object?.members ?? []).map(\.value)
    if let check = checks.first(where: { $0.text("Mode") != "readiness" && $0.text("Status") != "success" }) {
      return "its check \"\(check.text("Check"))\" does not pass"
    }
    if !checks.isEmpty { passed[name] = counts }
    return nil
  }
}
