import Testing

@testable import Runner

@Suite struct GroupUsageTests {
  private func figures(_ groups: String, _ files: [String: String]) -> [String: Double] {
    let found = GroupUsage.figures(groups: groups, mark: "a1") { files[String($0.trimmingPrefix("/sys/fs/cgroup/"))] }
    return Dictionary(uniqueKeysWithValues: found.map { ($0.name, $0.value) })
  }

  @Test func `both cgroup versions report the same units`() {
    let expected: [String: Double] = [
      "memory.usage": 90, "memory.cache": 40, "cpu.throttled_periods": 3, "cpu.throttled_time": 7000,
    ]
    let second = [
      "a1/memory.current": "90\n", "a1/memory.stat": "anon 50\nfile_mapped 1\nfile 40\n",
      "a1/cpu.stat": "nr_throttled 3\nthrottled_usec 7\n",
    ]
    #expect(figures("0::/a1\n", second) == expected)
    let first = [
      "memory/a1/memory.usage_in_bytes": "90\n", "memory/a1/memory.stat": "cache 1\ntotal_cache 40\n",
      "cpu/a1/cpu.stat": "nr_throttled 3\nthrottled_time 7000\n",
    ]
    #expect(figures("4:memory:/a1\n3:cpuset:/\n2:cpu,cpuacct:/a1\n0::/a1\n", first) == expected)
  }

  @Test func `the agent's cgroup is not mistaken for the task's`() {
    #expect(figures("0::/agent\n", ["agent/memory.current": "90\n"]).isEmpty)
  }
}
