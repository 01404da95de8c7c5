import Base
import Scheduler
import State
import Wire
import Workload

extension Allocation {
  /// Appends the allocation as its client must see it.
  func pack(forClientIn state: StateStore, into out: inout [UInt8]) {
    guard let job, let group = job.specification.group(groupName), ConsulSubstitute.serves(group, of: job),
      let nodeID, let node = state.node(NodeID(nodeID)).flatMap({ NodeProfile($0) }),
      ConsulSubstitute.isNeeded(node.attributes)
    else { return pack(into: &out) }
    var bytes: [UInt8] = []
    pack(into: &bytes)
    // If the job cannot be rewritten, send it unchanged and let the client decide.
    out += (try? ConsulSubstitute.rewriting(bytes)) ?? bytes
  }

  /// Refuses a report that later readers could not decode. What a task can make too long is cut instead, because a
  /// client repeats a refused report for ever, together with those of other jobs.
  mutating func checkReport() throws(RequestError) {
    let (statesBytesMax, descriptionBytesMax) = (1 << 20, 16 << 10)
    if let states = encodedTaskStates {
      try FieldType.taskStates.check(states.bytes, named: "TaskStates")
      if states.count > statesBytesMax {
        var tasks = taskStates()
        for name in tasks.names { tasks[name]?.events = nil }
        var shorter: [UInt8] = []
        tasks.pack(into: &shorter)
        try RequestError.checkSize(shorter.count, of: "TaskStates", limit: 8 * statesBytesMax)
        encodedTaskStates = shorter
      }
    }
    if let network = encodedNetworkStatus {
      try FieldType.networkStatus.check(network.bytes, named: "NetworkStatus")
      if network.count > statesBytesMax { encodedNetworkStatus = nil }
    }
    if clientDescription.utf8.count > descriptionBytesMax {
      clientDescription = String(decoding: clientDescription.utf8.prefix(descriptionBytesMax), as: UTF8.self)
    }
  }

  /// Whether this report would undo a later one, as when a stalled server forwards it after the client has switched
  /// servers. Nothing would correct the status afterward. Uses the order of task events, not clocks.
  func isSuperseded(by stored: Allocation) -> Bool {
    guard clientStatus != stored.clientStatus, !clientStatus.hasEnded, stored.clientStatus != .unknown else {
      return false
    }
    let known = stored.taskStates()
    return !known.isEmpty
      && taskStates().contains { name, state in
        guard let last = try? state.encodedEvents().last, let events = try? known[name]?.encodedEvents() else {
          return false
        }
        return events.last != last && events.contains(last)
      }
  }
}

extension TaskState {
  fileprivate func encodedEvents() throws(WireError) -> [[UInt8]] {
    guard let events else { return [] }
    var reader = MessagePackReader(events.bytes)
    var list: [[UInt8]] = []
    for _ in 0..<(try reader.readArrayHeader()) { list.append(try reader.skip().copy()) }
    return list
  }
}
