import Base
import Wire
import Workload

/// What survives an agent restart. The maps are by the names of the tasks.
private struct StoredAllocation: Record {
  var network = AllocationNetwork()
  /// As the servers sent it, with the task states of this client.
  var allocation: Allocation?
  /// The tasks that a driver may hold.
  var held: [String] = []
  var signalledAt: NameMap<WallTime> = [:]
  var isDataMoved = false
  var bootID = ""
  /// The output of templates, by their position.
  var rendered: NameMap<[String: String]> = [:]

  mutating func declare(_ field: inout Fields) {
    field("Network", &network)
    field("Allocation", &allocation)
    field("Held", &held)
    field("SignalledAt", &signalledAt)
    field("IsDataMoved", &isDataMoved)
    field("BootID", &bootID)
    field("Rendered", &rendered)
  }
}

extension AllocationMachine {
  func encoded() -> [UInt8] {
    var stored = StoredAllocation(network: network, allocation: allocation, isDataMoved: disk == .done, bootID: bootID)
    stored.allocation?.encodedTaskStates = Encoded(NameMap(tasks.map { (name: $0.task.name, value: $0.state) }))
    for run in tasks {
      if run.isHeld { stored.held.append(run.task.name) }
      stored.signalledAt[run.task.name] = run.signalledAt
      guard !run.isDead, run.phase != .rendering else { continue }
      stored.rendered[run.task.name] = Dictionary(uniqueKeysWithValues: run.rendered.map { ("\($0.key)", $0.value) })
    }
    return stored.packed
  }

  init(decoding bytes: [UInt8], at now: Moment) throws(WireError) {
    let stored = try StoredAllocation(decoding: bytes.bytes)
    guard let allocation = stored.allocation else { throw .malformed }
    do throws(TaskFailure) { try self.init(allocation, at: now) } catch { throw .malformed }
    if stored.isDataMoved { disk = .done }
    // The stored client status came from this client, so it does not reflect what the servers want.
    (ending, bootID, network) = (nil, stored.bootID, stored.network)
    let states = allocation.taskStates()
    for index in tasks.indices {
      let name = tasks[index].task.name
      guard let state = states[name] else { continue }
      let isHeld = state.state == .running || stored.held.contains(name)
      // Its events were logged when they happened.
      (tasks[index].state, tasks[index].unlogged) = (state, [])
      tasks[index].signalledAt = stored.signalledAt[name].map { max(WallTime(unixNanoseconds: 0), $0) }
      if !state.startedAt.isZero || isHeld { tasks[index].artifacts = [] }
      restoreTurn(of: index, at: now.instant)
      for (key, text) in stored.rendered[name] ?? [:] {
        guard let position = Int(key) else { throw .malformed }
        tasks[index].rendered[position] = text
      }
      let unheld: TaskRun.Phase = state.restarts > 0 ? .delayed(until: now.instant) : .waiting
      tasks[index].phase = state.state == .dead ? .dead : isHeld ? .recovering : unheld
    }
  }
}
