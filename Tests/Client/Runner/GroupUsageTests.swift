import Base
import Testing
import Wire
import Workload

@testable import Client
@testable import Runner

@Suite struct GroupUsageTests {
  private func figures(_ groups: String, _ files: [String: String]) -> [String: Double] {
    let found = CgroupUsage.counters(groups: groups, mark: "a1") { files[String($0.trimmingPrefix("/sys/fs/cgroup/"))] }
    return Dictionary(uniqueKeysWithValues: found.map { ($0.name, $0.value) })
  }

  @Test func `both cgroup versions report the same units`() {
    let expected: [String: Double] = [
      "memory.usage": 90, "memory.cache": 40, "cpu.throttled_periods": 3, "cpu.throttled_time": 7000,
      "memory.rss": 50, "cpu.user_time": 2,
    ]
    let second = [
      "a1/memory.current": "90\n", "a1/memory.stat": "anon 50\nfile_mapped 1\nfile 40\n",
      "a1/cpu.stat": "nr_throttled 3\nthrottled_usec 7\nuser_usec 20000\n",
    ]
    #expect(figures("0::/a1/inner\n", second) == expected)
    let first = [
      "memory/a1/memory.usage_in_bytes": "90\n", "memory/a1/memory.stat": "cache 1\ntotal_cache 40\ntotal_rss 50\n",
      "cpu/a1/cpu.stat": "nr_throttled 3\nthrottled_time 7000\n", "cpuacct/a1/cpuacct.stat": "user 2\n",
    ]
    #expect(figures("4:memory:/a1\n3:cpuset:/\n2:cpu,cpuacct:/a1\n0::/a1\n", first) == expected)
  }

  @Test func `a container's memory is that of its cgroup`() throws {
    let process = TaskUsage.Process(id: 2, parent: 1, session: 2, user: 0, system: 0, start: 0, memory: 3000)
    let usage = TaskUsage(
      task: "t", processes: [process], time: 1, containerCounters: [("memory.rss", 100), ("memory.usage", 400)])
    let reply = UsageReply([usage], since: [:], megahertz: 1, at: WallTime(unixNanoseconds: 0)).packed
    var reader = MessagePackReader(reply.bytes)
    let memory = try DriverValue(&reader)["Stats"]["ResourceUsage"]["MemoryStats"]
    #expect(memory["RSS"].int64 == 100 && memory["Usage"].int64 == 400)
    #expect(memory["Measured"].elements.map(\.string) == ["RSS", "Usage"])
  }

  @Test func `the agent's cgroup is not mistaken for the task's`() {
    #expect(figures("0::/agent\n", ["agent/memory.current": "90\n"]).isEmpty)
  }
}
