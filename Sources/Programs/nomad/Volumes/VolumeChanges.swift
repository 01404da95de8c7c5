import Base
import HTTP
import Workload

/// Asks the leader to back up, move or restore volumes, and follows its progress.
struct VolumeChanges {
  let client: APIClient
  let call: Invocation

  static let path = "/v1/volumes/backups"
  private static let pollMilliseconds = 250
  /// How many polls may fail in a row, as during an election.
  private static let failuresMax = 20
  private static let repetitionsMax: Int = 3
  private static let startTimeout = Interval.minutes(3)

  func list(in namespace: String? = nil) throws(ClientError) -> VolumeBackupsView {
    try client(in: namespace).get(Self.path, as: VolumeBackupsView.self)
  }

  /// The list once the leader has compared it with the repository, if it is about to.
  func surveyedList() throws(ClientError) -> VolumeBackupsView {
    var current = try list()
    guard let survey = current.activities.last(where: { $0.action == "survey" && !$0.hasEnded }) else { return current }
    call.console.print("==> Reading the repository")
    while current.activities.contains(where: { $0.id == survey.id && !$0.hasEnded }) {
      call.system.pause(Self.pollMilliseconds)
      current = try list()
    }
    return current
  }

  func client(in namespace: String?) -> APIClient {
    var client = client
    client.namespace = namespace ?? client.namespace
    return client
  }

  /// By name, or by a full or short ID. A deleted volume is found only if no other matches, and of several
  /// with one name the last. What a deleted namespace has left is found only by its ID, because the name may now be
  /// somebody else's.
  func find(_ word: String) throws(ClientError) -> VolumeHistoryView {
    let all = word.isEmpty ? [] : try list().volumes
    var found = all.filter { $0.volume.name == word && !$0.isOrphaned }
    if found.isEmpty { found = all.filter { Identifier(word).identifies($0.volume.id) } }
    if found.contains(where: { $0.kind != "deleted" }) { found.removeAll { $0.kind == "deleted" } }
    found = found.filter { one in !found.contains(where: one.precedes) }
    guard found.count == 1 else {
      let problem = found.isEmpty ? "no volume matches" : "several volumes match"
      throw ClientError(text: "\(problem) \(word.goQuoted); 'nomad volume backup status' lists their IDs")
    }
    return found[0]
  }

  /// Returns the IDs of the change's companions when it has succeeded. `history` is nil for a static volume that is new
  /// to the servers.
  @discardableResult
  func perform(_ change: RequestBody<VolumeChangeField>, on history: VolumeHistoryView?) throws(ClientError) -> [String]
  {
    var change = change
    change[.volumeID] = .string(history?.volume.id ?? "")
    let namespace = history?.volume.namespace
    func order() throws(ClientError) -> String {
      try client.json(client(in: namespace).put("/v1/volumes/changes", [], change)).as(VolumeActivityView.self).id
    }
    var id: String = try order()
    // These name a state, so a new leader does only what its predecessor has left undone.
    var repetitions: Int = ["mirror", "unmirror"].contains(change[.action]?.string) ? Self.repetitionsMax : 0
    var shown = ""
    var polls = 0
    var failures = 0
    var last = (bytes: UInt64(0), time: call.system.now())
    let label: String = change[.application]?.string ?? history?.label ?? "Volume"
    func show(_ text: String) {
      for line in text.split(separator: "\n") { call.console.print("==> \(label): \(line)".withoutControls()) }
    }
    while true {
      call.system.pause(Self.pollMilliseconds)
      let current: VolumeBackupsView
      do throws(ClientError) { current = try list(in: namespace) } catch {
        failures += 1
        if failures < Self.failuresMax { continue }
        throw ClientError(text: "its outcome is unknown (\(error.text)); repeat the command")
      }
      guard let activity = current.activities.first(where: { $0.id == id }) else {
        // A new leader finishes a restore, if its predecessor has recorded it.
        let own: VolumeHistoryView? = current.volumes.first { $0.volume.id == history?.volume.id }
        if own?.json["UnfinishedRestore"]?.text("ID") == id { continue }
        let modified = { (one: VolumeHistoryView?) in one?.volume.json.integer("ModifyTime") }
        if change[.action] == "restore", history?.kind == "dynamic", modified(own) != modified(history) {
          show("Done.")
          return []
        }
        guard repetitions > 0 else {
          throw ClientError(
            text: "the leader has changed meanwhile, so it may have taken effect or not; repeat the command")
        }
        repetitions -= 1
        id = try order()
        continue
      }
      guard activity.failure.isEmpty else { throw ClientError(text: activity.failure.withoutControls()) }
      if activity.hasEnded {
        show(activity.text.isEmpty ? "Done." : activity.text)
        return (activity.json["Companions"]?.array ?? []).compactMap(\.string)
      }
      polls += 1
      failures = 0
      guard activity.text != shown || (activity.sentBytes > 0 && polls % 20 == 0) else { continue }
      var amounts = activity.sentBytes > 0 ? ["\(binarySize(activity.sentBytes)) sent"] : []
      let milliseconds = UInt64(clamping: (call.system.now() - last.time) / 1_000_000)
      if activity.text == shown, activity.sentBytes > last.bytes, milliseconds > 0 {
        amounts.append("\(binarySize((activity.sentBytes - last.bytes) / milliseconds &* 1000))/s")
      }
      (shown, last) = (activity.text, (activity.sentBytes, call.system.now()))
      show(shown + (amounts.isEmpty ? "" : " (\(amounts.joined(separator: ", ")))"))
    }
  }

  /// Says how to bring back those of the deleted volumes that their hosts have set aside. Returns false if none has.
  @discardableResult
  func offerUndo(ofDeleting ids: [String]) -> Bool {
    // Nomad's servers have no such list, and its clients set nothing aside.
    let kept: [VolumeHistoryView] = ((try? list().volumes) ?? []).filter {
      ids.contains($0.volume.id) && !$0.json.text("DeletedCopy").isEmpty
    }
    guard let namespace: String = kept.first?.volume.namespace else { return false }
    let words: [String] = (namespace == "default" ? [] : ["-namespace", namespace]) + kept.map(\.volume.name)
    let command: String = "nomad volume restore " + words.map(\.shellQuoted).joined(separator: " ")
    call.console.print("For a week, '\(command)' brings the data back.".withoutControls())
    return true
  }

  /// Returns when the servers have done what was to follow the volume's restore.
  func awaitSequel(of history: VolumeHistoryView) throws(ClientError) {
    while try list(in: history.volume.namespace).volumes.contains(where: {
      $0.volume.id == history.volume.id && $0.json["UnfinishedRestore"]?.object != nil
    }) {
      call.system.pause(Self.pollMilliseconds)
    }
  }

  /// The volumes, followed by the others of their jobs on the same nodes that can be moved or replaced.
  func withCompanions(_ volumes: [VolumeHistoryView]) throws(ClientError) -> [VolumeHistoryView] {
    var all = volumes
    for volume in volumes.map(\.volume) {
      let list = try list(in: volume.namespace)
      guard let set = list.setName(of: volume.id) else { continue }
      let known = all.map(\.volume.id)
      all += list.volumes.filter {
        list.setName(of: $0.volume.id) == set && $0.volume.pluginID == "mkdir" && !known.contains($0.volume.id)
      }
    }
    return all
  }

  /// The first change takes along all volumes of the same node and namespace.
  func move(_ volumes: [VolumeHistoryView], to node: String, isForced: Bool = false) throws(ClientError) {
    let names = volumes.map(\.volume.name)
    if names.count > 1 { call.console.print("==> Moving \(names.joined(separator: ", "))".withoutControls()) }
    try restartingUsers(of: volumes) { () throws(ClientError) in
      for history in volumes {
        let volume = history.volume
        if volume.nodeID != node, try isOn(node, volume) { continue }
        let neighbours = volumes.map(\.volume).filter { $0.nodeID == volume.nodeID }.map { JSONValue.string($0.name) }
        try perform(
          [.action: "move", .nodeID: .string(node), .companions: .array(neighbours), .isForced: .bool(isForced)],
          on: history)
      }
    }
  }

  private func isOn(_ node: String, _ volume: VolumeView) throws(ClientError) -> Bool {
    try list(in: volume.namespace).volumes.contains { $0.volume.id == volume.id && $0.volume.nodeID == node }
  }

  /// Moves the dynamic volumes of all namespaces. Nothing moves if one of them is of a kind that cannot.
  func moveAll(from source: String, to node: String) throws(ClientError) {
    guard source != node else { throw ClientError(text: "name another host than the one to drain") }
    let volumes = try list(in: "*").volumes.filter { $0.kind == "dynamic" && $0.volume.nodeID == source }
    if let fixed = volumes.first(where: { $0.volume.pluginID != "mkdir" }) {
      throw ClientError(text: "\(fixed.label) is not of the plugin mkdir; move the others with 'nomad volume move'")
    }
    try move(volumes, to: node)
  }

  /// Runs `body`, and then waits until the jobs that were serving from the volumes do so again, also to visitors.
  func restartingUsers(of volumes: [VolumeHistoryView], _ body: () throws(ClientError) -> Void) throws(ClientError) {
    let users = try users(of: volumes)
    try body()
    try awaitReturn(of: users, to: volumes)
  }

  /// The jobs that are to run on the volumes after a change.
  struct Users {
    var running: Set<JobKey>
    /// Those that are also to pass their checks.
    var passing: Set<JobKey>
    /// For a job whose other users must not stand for one that is down: the groups that are all to run.
    var groups: [JobKey: Set<String>] = [:]
  }

  func users(of volumes: [VolumeHistoryView]) throws(ClientError) -> Users {
    Users(running: try runningJobs(on: volumes), passing: try runningJobs(on: volumes, passingChecks: true))
  }

  func awaitReturn(of users: Users, to volumes: [VolumeHistoryView]) throws(ClientError) {
    let (before, passing) = (users.running, users.passing)
    guard !before.isEmpty else { return }
    let end = call.system.now() + Self.startTimeout.nanoseconds
    let names = before.map(\.id).sorted().joined(separator: ", ")
    call.console.print("==> Waiting for \(names) to start".withoutControls())
    for (jobs, passingChecks) in [(before, false), (passing, true)] {
      while let job = jobs.subtracting(try runningJobs(on: volumes, users.groups, passingChecks: passingChecks)).min() {
        guard call.system.now() < end else {
          let state = passingChecks ? "is not healthy" : "has not started"
          throw ClientError(text: "the data is in place, but \(job.id.goQuoted) \(state); 'nomad status' says why")
        }
        call.system.pause(Self.pollMilliseconds)
      }
    }
    for job in passing.sorted() where ReleaseMonitor.confirmRoutes(of: job.id, client(in: job.namespace), call) != 0 {
      throw ClientError(text: "the data is in place, but visitors do not reach \(job.id.goQuoted)")
    }
    call.console.print("==> Running")
  }

  /// With `passingChecks`, only the jobs in which each user of the volumes passes its checks and has its ports open.
  private func runningJobs(
    on volumes: [VolumeHistoryView], _ groups: [JobKey: Set<String>] = [:], passingChecks: Bool = false
  ) throws(ClientError)
    -> Set<JobKey>
  {
    var running: Set<JobKey> = []
    var failing: Set<JobKey> = []
    var lacking = groups
    // A deleted volume is among them only once it has been restored.
    for volume in volumes.filter({ $0.kind == "dynamic" || ($0.kind == "deleted" && !groups.isEmpty) }).map(\.volume) {
      let client = client(in: volume.namespace)
      for user in try client.get(VolumeKind.host.path(volume.id), as: VolumeView.self).allocations
      where user.isLiveAllocation {
        let job = JobKey(namespace: volume.namespace, id: user.jobID)
        if user.clientStatus == "running" {
          running.insert(job)
          lacking[job]?.remove(user.taskGroup)
        }
        guard passingChecks else { continue }
        // A host that does not answer has nothing that passes.
        let checks = try? client.withShortTimeouts.get("/v1/client/allocation/\(user.id)/checks")
        let results = (checks?.object?.members ?? []).map(\.value).filter { $0.text("Mode") != "readiness" }
        let full = try? client.get("/v1/allocation/" + user.id, as: AllocationView.self)
        let group = full?.job.taskGroups.first { $0.name == user.taskGroup }
        let hasStarted = group.flatMap { full?.hasStarted(as: $0) } == true
        if !hasStarted || checks == nil || results.contains(where: { $0.text("Status") != "success" }) {
          failing.insert(job)
        }
      }
    }
    return running.subtracting(failing).filter { lacking[$0]?.isEmpty != false }
  }
}

extension VolumeBackupsView {
  /// The same for a job's volumes on one node; nil for a volume that is not listed.
  func setName(of id: String) -> String? { json["Sets"]?[id]?.string }

  /// The IDs of the jobs that write to the volume.
  func jobs(of id: String) -> [String] { json["Jobs"]?.texts(id) ?? [] }

  /// The volume's snapshots, followed by those of its predecessors.
  func restorableSnapshots(of history: VolumeHistoryView) -> [VolumeSnapshotView] {
    history.snapshots
      + volumes.filter { $0.precedes(history) }.flatMap(\.snapshots).sorted { $0.timeNanos > $1.timeNanos }
  }
}

extension VolumeHistoryView {
  var label: String { kind == "state" ? "(cluster state)" : volume.name }
  /// Whether its namespace was deleted, although a later one may have the same name.
  var isOrphaned: Bool { json.flag("IsOrphaned") }

  /// Whether this one was deleted and the other made in its place, by the servers' rule.
  func precedes(_ other: VolumeHistoryView) -> Bool {
    kind == "deleted" && other.kind != "static" && isOrphaned == other.isOrphaned
      && volume.id != other.volume.id && volume.name == other.volume.name && volume.namespace == other.volume.namespace
      && snapshots.allSatisfy { $0.timeNanos < other.volume.json.integer("CreateTime") }
  }
}
