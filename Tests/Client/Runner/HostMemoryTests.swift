import Client
import Testing

@testable import Runner

@Suite struct HostMemoryTests {
  @Test(arguments: [
    ("global_oom,task_memcg=/docker/abc", true), ("oom_memcg=/docker,task_memcg=/docker/abc", true),
    ("oom_memcg=/docker/abc,task_memcg=/docker/abc", false), ("global_oom,task_memcg=/docker/other", false),
  ])
  func `the host is blamed only for a kill that was not for the task's limit`(fields: String, isHost: Bool) {
    var exit = TaskExit(code: 137)
    exit.blameHostMemory(forCgroup: "abc", kills: [";oom-kill:cpuset=abc,mems_allowed=0,\(fields),task=sh,pid=7"])
    #expect(exit.isCausedByHostMemory == isHost)
  }

  /// The kernel adds a process's share of the memory, in thousandths, to its score.
  @Test(arguments: [100, 2000, 3000] as [Int64])
  func `a small worker beyond its reservation outweighs a database within its own`(databaseMB: Int64) {
    #expect(MemoryRanks.score(excessMB: 20, largestReservationMB: databaseMB, hostMB: 4000) > databaseMB / 4)
    #expect(MemoryRanks.score(excessMB: 0, largestReservationMB: databaseMB, hostMB: 4000) == 0)
  }

  @Test(arguments: [(2048, 256, 1652), (2048, 2000, 2000), (65_536, 0, 63_488)] as [(Int64, Int64, Int64)])
  func `all tasks leave room for the agent, but get what they have reserved`(host: Int64, reserved: Int64, limit: Int64)
  {
    #expect(ControlGroup.sharedLimitMB(hostMB: host, reservedMB: reserved) == limit)
  }
}
