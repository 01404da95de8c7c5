import Base
import Testing
import Wire
import Workload

@testable import Client

/// Two allocations with an `ephemeral_disk` of 300 and 5000 MB, on a full disk of 10,000 MB.
@Suite struct FullDiskTests {
  /// Returns for each allocation whether it has failed, and how many of its events name the size.
  private func outcome(usedMB: [Int], before: [Int]? = nil, flag: String? = nil) throws -> (
    failed: [Bool], events: [Int]
  ) {
    let now = Moment(instant: .start, wall: WallTime(unixNanoseconds: 1))
    let disks: [Tree] = [["SizeMB": 300, flag ?? "Sticky": flag == nil ? false : true], ["SizeMB": 5000]]
    var table = AllocationTable()
    var survey = DiskSurvey(device: 1, capacity: 10_000, used: 9900)
    var earlier = DiskSurvey(device: 1, capacity: 10_000, used: 9000)
    survey.isCritical = true
    for (number, disk) in disks.enumerated() {
      let placed = TestAllocation(id: "\(number)8f37e7b-474b-6b28-1f65-17cab3dfe365", group: [("EphemeralDisk", disk)])
      let machine = try AllocationMachine(AllocationPlayer.decode(placed), at: now)
      table.machines[machine.id] = machine
      survey.users[.containers(machine.id)] = usedMB[number]
      earlier.users[.containers(machine.id)] = before?[number]
    }
    if before != nil { table.relieveDisk(earlier, at: now) }
    for _ in 1...2 { table.relieveDisk(survey, at: now) }
    let states = table.machines.values.sorted { $0.id < $1.id }.map { $0.tasks[0].state }
    return (states.map(\.hasFailed), states.map { $0.decodedEvents().count { $0.message.contains("ephemeral_disk") } })
  }

  @Test func `only the allocation that is furthest beyond its size fails`() throws {
    let (failed, events) = try outcome(usedMB: [3000, 6900])
    #expect(failed == [true, false] && events == [1, 0])
  }

  @Test func `the one that grows is stopped, and not the large one`() throws {
    #expect(try outcome(usedMB: [8000, 900], before: [7950, 50]).failed == [false, true])
  }

  @Test func `a job is not blamed for what another program writes`() throws {
    #expect(try outcome(usedMB: [100, 900], before: [100, 700]).failed == [false, false])
  }

  @Test func `a small excess is not blamed for a full disk`() throws {
    #expect(try outcome(usedMB: [1200, 5000]).failed == [false, false])
  }

  @Test(arguments: ["Sticky", "Migrate"]) func `a disk that is kept is only named, and once`(flag: String) throws {
    let (failed, events) = try outcome(usedMB: [3000, 6900], flag: flag)
    #expect(failed == [false, false] && events == [1, 0])
  }
}
