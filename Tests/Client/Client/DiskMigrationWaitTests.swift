import Base
import Testing
import Wire
import Workload

@testable import Client

@Suite struct DiskMigrationWaitTests {
  @Test(
    arguments: [(.running, 0, true), (.pending, 0, true), (.dead, 0, false), (.running, 10, false)]
      as [(TaskState.State, Int64, Bool)])
  func `the disk of a failed allocation is not fetched while another task may write to it`(
    other: TaskState.State, silentMinutes: Int64, waits: Bool
  ) throws {
    var player = try AllocationPlayer(TestAllocation())
    let now = player.now
    var failed = TaskState(.dead)
    failed.startedAt = GoTime(now.wall)
    let tasks: NameMap<TaskState> = ["main": failed, "other": TaskState(other)]
    var previous = player.machine.allocation
    previous.nodeID = RecordID<NodeProfile>(high: 1, low: 2)
    previous.clientStatus = .failed
    previous.modifyTime = now.wall + Interval.minutes(-silentMinutes)
    previous.encodedTaskStates = Encoded(tasks)
    var reply = PeerQueryReply()
    reply.allocations = [previous]
    player.machine.allocation.previousAllocation = previous.id
    player.machine.disk.phase = .awaitingEnd
    player.machine.handle(reply, about: .allocation(previous.id), token: "", needsHTTPS: false, at: now)
    #expect((player.machine.disk.phase == .awaitingEnd) == waits)
    #expect(player.machine.disk.phase != .done)
  }
}
