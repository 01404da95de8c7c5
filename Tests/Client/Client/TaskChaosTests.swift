import Base
import Testing
import Wire
import Workload

@testable import Client

/// A client with work, while its engine fails, its disk fills, its server is lost or loses data, and the agent or the
/// whole machine dies. No task may run twice or be stopped while it is desired, and in the end exactly those run.
@Suite struct TaskChaosTests {
  @Test(arguments: UInt64(1)...12)
  func `tasks survive every fault`(seed: UInt64) {
    let node = ChaoticNode(seed: seed)
    for _ in 0..<50 {
      node.disturb()
      node.run(seconds: node.random.below(8))
    }
    node.faults = []
    node.reconnect()
    node.run(seconds: 150)
    #expect(node.running.map { "\($0.allocation)" }.sorted() == node.wanted.sorted())
    #expect(node.records.keys.allSatisfy { id in node.allocations.contains { $0.id == "\(id)" } })
  }
}

/// Simulates the shell, the engine and the disk. A new `World` is a new run of the agent.
private final class ChaoticNode {
  enum Fault: CaseIterable { case engine, disk, serverLost, serverBehind }

  var random: RandomSource
  var faults: Set<Fault> = []
  private(set) var allocations: [TestAllocation] = []
  private(set) var running: Set<TaskID> = []
  private(set) var records: [AllocationID: [UInt8]] = [:]
  private var unrecorded: Set<AllocationID> = []
  private var reports: [(TaskID, TaskReport)] = []
  private var world = World(World.configuration([1]))
  private var index: Int64 = 10
  private var boots = 0

  init(seed: UInt64) {
    random = RandomSource(seed: seed)
    startAgent()
  }

  var wanted: [String] { allocations.filter { $0.desiredStatus == "run" }.map(\.id) }

  func disturb() {
    index += 1
    switch random.below(10) {
    case 0, 1:
      var allocation = TestAllocation(id: random.uuid(), index: index)
      allocation.restart = ["Attempts": 2, "Interval": .seconds(20), "Delay": .seconds(2), "Mode": "delay"]
      if random.chance(0.5) { allocation.tasks = [("main", [("Artifacts", [["GetterSource": "http://x/a"]])])] }
      allocations.append(allocation)
    case 2:
      guard let place = allocations.indices.randomElement(using: &random) else { return }
      (allocations[place].desiredStatus, allocations[place].index) = ("stop", index)
      if random.chance(0.5) { allocations.remove(at: place) }
    case 3:
      guard let task = running.sorted().randomElement(using: &random) else { return }
      running.remove(task)
      return reports.append((task, .exited(TaskExit(code: 1))))
    case 4, 5:
      if random.chance(0.3) { (running, boots) = ([], boots + 1) }
      return startAgent()
    default: faults = Set(Fault.allCases.filter { _ in random.chance(0.25) })
    }
    reconnect()
  }

  /// The scripted server only answers new polls.
  func reconnect() {
    world.kill(1)
    let server = world.servers[World.address(1)]
    server?.isUp = !faults.contains(.serverLost)
    server?.allocations = faults.contains(.serverBehind) ? [] : allocations
    server?.allocationIndex = faults.contains(.serverBehind) ? 2 : UInt64(index)
  }

  private func startAgent() {
    var configuration = World.configuration([1])
    configuration.node.attributes.append(NodeAttribute(NodeIDTaken.bootAttribute, "\(boots)"))
    world = World(configuration, seed: random.next())
    (reports, unrecorded) = ([], [])
    world.addServer(1, list: [1])
    reconnect()
    world.client.restore(
      allocations: records.sorted { $0.key < $1.key }.map(\.value),
      at: Moment(instant: world.now, wall: WallTime(unixNanoseconds: 1 << 60)), effects: &world.clientEffects)
  }

  func run(seconds: Int) {
    for _ in 0..<seconds {
      for (task, report) in reports {
        world.client.handleTask(task, report, at: world.now, effects: &world.clientEffects)
      }
      reports = []
      world.run(.seconds(1))
      for event in world.events { carryOut(event) }
      world.events = []
    }
  }

  private func carryOut(_ event: ClientEvent) {
    switch event {
    case .storeAllocation(let id, .some) where faults.contains(.disk): unrecorded.insert(id)
    case .storeAllocation(let id, let record):
      unrecorded.remove(id)
      records[id] = record
    case .task(.start(let task)) where faults.contains(.engine) || unrecorded.contains(task.id.allocation):
      reports.append((task.id, .failed(TaskFailure(.driver, "not now", isFinal: false))))
    case .task(.start(let task)):
      if !running.insert(task.id).inserted { Issue.record("\(task.id) runs twice") }
      reports.append((task.id, .started))
    case .task(.recover(let task)): reports.append((task.id, running.contains(task.id) ? .recovered : .lost))
    case .task(.stop(let task, _, _)):
      #expect(!wanted.contains("\(task.allocation)"))
      reports.append((task, running.remove(task) == nil ? .lost : .exited(TaskExit(code: 130))))
    case .task(.hook(let task, .download)):
      reports.append((task, .hook(.downloaded(failure: faults.contains(.disk) ? "no space" : nil))))
    case .task(.hook(let task, .measureDisk)):
      reports.append((task, .hook(.diskMeasured(bytesPercent: faults.contains(.disk) ? 100 : 1, inodesPercent: 1))))
    case .task(.removeDirectory(let id)): #expect(!running.contains { $0.allocation == id })
    default: break
    }
  }
}
