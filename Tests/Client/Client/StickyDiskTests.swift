import Base
import Testing
import Wire
import Workload

@testable import Client

/// A client that runs an allocation with a sticky disk, and collects whatever it may.
@Suite struct StickyDiskTests {
  private let world: World
  private let server: FakeServer

  private static let ids = (1...3).map { "\($0)8f37e7b-474b-6b28-1f65-17cab3dfe365" }

  init() throws {
    var configuration = World.configuration([1])
    configuration.rules.gcCount = 0
    world = World(configuration)
    server = world.addServer(1, list: [1])
    place(count: 1)
    try reportFirst(.started)
  }

  /// Each allocation replaces the one before it.
  private func place(count: Int) {
    let group: [(String, Tree)] = [
      ("EphemeralDisk", ["Sticky": true]), ("ReschedulePolicy", ["Unlimited": true, "Delay": .seconds(600)]),
    ]
    server.allocations = (0..<count).map { number in
      var allocation = TestAllocation(id: Self.ids[number], index: Int64(10 + count), group: group)
      if number < count - 1 { allocation.desiredStatus = "stop" }
      if number > 0 { allocation.previous = Self.ids[number - 1] }
      return allocation
    }
    server.allocationIndex = UInt64(10 + count)
    world.run(.minutes(6))
  }

  private func reportFirst(_ report: TaskReport) throws {
    let task = TaskID(allocation: try #require(AllocationID(Self.ids[0])), task: "main")
    world.client.handleTask(task, report, at: world.now, effects: &world.clientEffects)
    world.run(.seconds(2))
  }

  private var steps: [String] {
    let name = { (id: AllocationID) in "\(id)".prefix(1) }
    return world.events.compactMap { event -> String? in
      switch event {
      case .task(.start(let task)): "start \(name(task.id.allocation))"
      case .task(.moveData(let from, let to, _)): "move \(name(from)) to \(name(to))"
      case .task(.removeDirectory(let id)): "remove \(name(id))"
      default: nil
      }
    }
  }

  @Test func `the disk skips an allocation that was replaced before it ran`() throws {
    place(count: 2)
    place(count: 3)
    #expect(steps == ["start 1"])
    try reportFirst(.exited(TaskExit(code: 0)))
    #expect(steps.prefix(4) == ["start 1", "move 1 to 3", "move 2 to 3", "start 3"])
  }

  @Test(arguments: [false, true]) func `a disk that migrates is kept for a limited time`(isSent: Bool) throws {
    func after(minutes: Int64) -> Moment {
      Moment(instant: .start + .minutes(minutes), wall: WallTime(unixNanoseconds: 1) + .minutes(minutes))
    }
    let stopped = TestAllocation(desiredStatus: "stop", group: [("EphemeralDisk", ["Migrate": true])])
    var machine = try AllocationMachine(AllocationPlayer.decode(stopped), at: after(minutes: 0))
    machine.allocation.transition.migrates = true
    var table = AllocationTable()
    table.machines[machine.id] = machine
    if isSent { table.recordDiskSent(of: stopped.id, isComplete: true, at: .start) }
    let counts = [0, 2, 61].map { table.garbage(at: after(minutes: $0)).count }
    #expect(counts == [0, isSent ? 1 : 0, 1])
  }

  @Test func `a failed allocation keeps its disk for the delay of its replacement, and no longer`() throws {
    try reportFirst(.failed(TaskFailure(.driver, "no")))
    world.run(.minutes(10))
    #expect(steps == ["start 1"])
    world.run(.minutes(3))
    #expect(steps == ["start 1", "remove 1"])
  }
}
