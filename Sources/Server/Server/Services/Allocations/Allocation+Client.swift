import Base
import Scheduler
import State
import Wire
import Workload

extension Allocation {
  /// Encodes the allocation for its client. If the node has no Consul, the job may be rewritten to use Nomad's native
  /// service discovery instead.
  func pack(forClientIn state: StateStore, into out: inout [UInt8]) {
    guard let job, let group = job.specification.group(groupName), NativeDiscoveryFallback.serves(group),
      let nodeID, let node = state.node(NodeID(nodeID)).flatMap({ NodeProfile($0) }),
      NativeDiscoveryFallback.isNeeded(node.attributes)
    else { return pack(into: &out) }
    var bytes: [UInt8] = []
    pack(into: &bytes)
    // If the job cannot be rewritten, send it unchanged and let the client decide.
    out += (try? NativeDiscoveryFallback.rewriting(bytes)) ?? bytes
  }

  /// Drops the task states, without decoding them, if they are too many. Nomad's clients run groups of any size, and
  /// rejecting such a report would also reject those of the node's other jobs.
  mutating func limitTaskCount() throws {
    let tasksMax = 1024
    let states = encodedTaskStates.bytes
    guard states.count > tasksMax else { return }
    var reader = MessagePackReader(states.bytes)
    if try reader.readMapHeader() > tasksMax { encodedTaskStates = Encoded() }
  }

  /// Whether the report has more events than its tasks keep. Even an empty event takes hundreds of bytes as JSON.
  private var hasTooManyEvents: Bool {
    let eventsMax = 4096
    let states = encodedTaskStates.bytes
    guard states.count > eventsMax, let text = try? MessagePackText(of: states.bytes, limit: 0) else { return false }
    return text.elementCount > eventsMax
  }

  /// Rejects a report that later readers could not decode. Fields that a task can make too long are truncated instead,
  /// because a client retries a rejected report forever, together with the reports of other jobs.
  mutating func checkReport() throws(RequestError) {
    let statesBytesMax = 1 << 20
    let descriptionBytesMax = 16 << 10
    let checkBytesMax = 2 << 10
    try Shape.taskStates.check(encodedTaskStates, named: "TaskStates")
    if encodedTaskStates.bytes.count > statesBytesMax || hasTooManyEvents {
      var tasks = taskStates()
      for name in tasks.names { tasks[name]?.events = Encoded() }
      encodedTaskStates = Encoded(tasks)
      try RequestError.checkSize(encodedTaskStates.bytes.count, of: "TaskStates", limit: 8 * statesBytesMax)
    }
    try Shape.networkStatus.check(networkStatus, named: "NetworkStatus")
    if networkStatus.bytes.count > statesBytesMax { networkStatus = Encoded() }
    failingChecks = failingChecks.prefix(FailingCheck.countMax).filter { $0.packed.count <= checkBytesMax }
    if clientDescription.utf8.count > descriptionBytesMax {
      clientDescription = String(decoding: clientDescription.utf8.prefix(descriptionBytesMax), as: UTF8.self)
    }
  }

  /// Whether this report calls a lost sysbatch allocation complete only because its node has returned and killed it. No
  /// other node takes over such work, so it must not count as done.
  func isInterruptedWork(of stored: Allocation) -> Bool {
    guard clientStatus == .complete, stored.clientStatus == .lost, stored.job?.type == .sysbatch,
      let tasks = stored.group?.tasks
    else { return false }
    // Sidecars and the followers of a leader are also killed when the work has finished.
    let hasLeader = tasks.contains { $0.isLeader }
    let reported = taskStates()
    return tasks.contains { task in
      let isWork = task.lifecycle.map { $0.hook == .none || $0.hook == .poststart && !$0.isSidecar } ?? true
      guard hasLeader ? task.isLeader : isWork, let state = reported[task.name] else { return false }
      return state.decodedEvents().contains { $0.type == TaskEventType.killing }
    }
  }

  /// Whether this report is older than the stored state, as when a stalled server forwards it after the client has
  /// switched servers. Applying it would leave a wrong status that nothing corrects. Uses the order of task events, not
  /// clocks.
  func isSuperseded(by stored: Allocation) -> Bool {
    guard clientStatus != stored.clientStatus, !clientStatus.hasEnded, stored.clientStatus != .unknown else {
      return false
    }
    // The report is older if a task's last reported event is already stored, with another event after it.
    let storedStates = stored.taskStates()
    return !storedStates.isEmpty
      && taskStates().contains { name, state in
        guard let last = try? state.encodedEvents().last, let events = try? storedStates[name]?.encodedEvents() else {
          return false
        }
        return events.last != last && events.contains(last)
      }
  }
}

extension TaskState {
  fileprivate func encodedEvents() throws(WireError) -> [Encoded<TaskEvent>] {
    try Encoded<[Encoded<TaskEvent>]>(bytes: events.bytes).decoded() ?? []
  }
}
