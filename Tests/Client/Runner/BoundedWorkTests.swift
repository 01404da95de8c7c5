import Client
import Reactor
import Testing
import Workload

@testable import Runner

/// The work that a job or its task can cause in the agent.
@Suite struct BoundedWorkTests {
  @Test func `the lookups of checks that have ended do not pile up`() {
    var names: [String] = []
    var running: [CheckLookups.Completion] = []
    let lookups = CheckLookups { name, completion in
      names.append(name)
      running.append(completion)
    }
    for _ in 0..<100 { lookups.resolve("slow", completion: { _ in })() }
    _ = lookups.resolve("next") { _ in }
    #expect(names.count == CheckLookups.runningMax)
    let finish = running[0]
    finish(.failure(.temporary))
    #expect(names.last == "next")
  }

  @Test func `only args may be a very long list`() throws {
    let list = DriverValue.list(Array(repeating: .text("a"), count: 8193))
    #expect(try list.texts("args").count == 8193)
    #expect(throws: TaskFailure.self) { try list.texts("cap_add") }
  }

  @Test func `the usage of many processes is compared in linear time`() {
    func usage(at time: UInt64) -> TaskUsage {
      let processes = (Int32(1)...50_000).map {
        TaskUsage.Process(id: $0, parent: 0, session: 0, user: time * time, system: 0, start: 0, memory: 0)
      }
      return TaskUsage(task: "web", processes: processes, time: time)
    }
    #expect(usage(at: 2).cpuPercent(of: nil, since: usage(at: 1)).user == 15_000_000)
  }
}
