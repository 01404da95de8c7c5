import Base
import Wire
import Workload

/// What survives an agent restart: the allocation as the servers sent it, its task states, and which tasks a driver may
/// hold.
extension AllocationMachine {
  func encoded() -> [UInt8] {
    var record = allocation
    record.encodedTaskStates = Encoded(NameMap(tasks.map { (name: $0.task.name, value: $0.state) }))
    var bytes: [UInt8] = []
    bytes.packMapHeader(7)
    bytes.pack("Network")
    network.pack(into: &bytes)
    bytes.pack("Allocation")
    record.pack(into: &bytes)
    bytes.pack("Held")
    bytes.pack(tasks.filter(\.isHeld).map(\.task.name))
    bytes.pack("SignalledAt")
    bytes.packMapHeader(tasks.count { $0.signalledAt != nil })
    for run in tasks {
      guard let time = run.signalledAt else { continue }
      bytes.pack(run.task.name)
      bytes.pack(signed: time.unixNanoseconds)
    }
    bytes.pack("IsDataMoved")
    bytes.pack(disk == .done)
    bytes.pack("BootID")
    bytes.pack(bootID)
    bytes.pack("Rendered")
    bytes.packMapHeader(tasks.count)
    for run in tasks {
      let texts = run.isDead || run.phase == .rendering ? [] : run.rendered.sorted { $0.key < $1.key }
      bytes.pack(run.task.name)
      bytes.packMapHeader(texts.count)
      for (position, text) in texts {
        bytes.pack(String(position))
        bytes.pack(text)
      }
    }
    return bytes
  }

  init(decoding bytes: [UInt8], at now: Moment) throws(WireError) {
    var reader = MessagePackReader(bytes.bytes)
    var network = AllocationNetwork()
    var stored: Allocation?
    var held: Set<String> = []
    var isDataMoved = false
    var bootID = ""
    var rendered = DriverValue.null
    var signalled = DriverValue.null
    for _ in 0..<(try reader.readMapHeader()) {
      switch try reader.readRaw() {
      case "Network": network = AllocationNetwork(try DriverValue(&reader))
      case "Allocation": stored = try Allocation(&reader)
      case "Held": for _ in 0..<(try reader.readArrayHeader()) { held.insert(try reader.readString()) }
      case "BootID": bootID = try reader.readString()
      case "IsDataMoved": isDataMoved = try reader.readBool()
      case "Rendered": rendered = try DriverValue(&reader)
      case "SignalledAt": signalled = try DriverValue(&reader)
      default: try reader.skip()
      }
    }
    guard let stored else { throw .malformed }
    // The stored client status came from this client, so it does not reflect what the servers want.
    let states = stored.taskStates()
    do throws(TaskFailure) { try self.init(stored, at: now) } catch { throw .malformed }
    if isDataMoved { disk = .done }
    self.bootID = bootID
    ending = nil
    self.network = network
    for index in tasks.indices {
      guard let state = states[tasks[index].task.name] else { continue }
      tasks[index].state = state
      tasks[index].signalledAt = signalled[tasks[index].task.name].int64.map { WallTime(unixNanoseconds: max(0, $0)) }
      // Its events were logged when they happened.
      tasks[index].unlogged = []
      if !state.startedAt.isZero || held.contains(tasks[index].task.name) { tasks[index].artifacts = [] }
      restoreTurn(of: index, at: now.instant)
      for (key, text) in rendered[tasks[index].task.name].members {
        guard let position = Int(key) else { throw .malformed }
        tasks[index].rendered[position] = text.string
      }
      switch state.state {
      case .dead: tasks[index].phase = .dead
      case .running: tasks[index].phase = .recovering
      case .pending, .unset:
        if held.contains(tasks[index].task.name) {
          tasks[index].phase = .recovering
        } else {
          tasks[index].phase = state.restarts > 0 ? .delayed(until: now.instant) : .waiting
        }
      }
    }
  }
}
