import Base
import Glibc
import Reactor
import Testing

@testable import Runner

@Suite final class ImageLocksTests {
  private let host: RunnerHost
  private let tasks: LoopTasks
  private let locks: ImageLocks
  private var events: [String] = []
  private var ends: [String: (()) -> Void] = [:]

  init() throws {
    host = try RunnerHost()
    tasks = LoopTasks(on: host.loop)
    locks = ImageLocks(tasks)
  }

  /// Lasts until the test calls its entry in `ends`.
  private func operation(_ name: String) async throws {
    events.append(name)
    try await callback { finish in
      ends[name] = finish
      return { self.events.append("cancel " + name) }
    }
  }

  /// No task here waits for a timer or a thread, so they all come to rest within a few turns.
  private func settle() -> [String] {
    for _ in 0..<10 {
      var hasRun = false
      tasks.start { hasRun = true }
      #expect(host.wait { hasRun })
    }
    defer { events = [] }
    return events
  }

  @Test func `turns keep their order, and a cancellation skips only one that has not begun`() {
    defer { host.end() }
    let cancels = ["a", "b", "c", "d"].map { name in
      tasks.start { try await self.locks.turns.run { try await self.operation(name) } }
    }
    #expect(settle() == ["a"])
    for cancel in cancels.prefix(2) { cancel() }
    #expect(settle() == [])
    ends["a"]?(())
    #expect(settle() == ["c"])
    tasks.close()
    #expect(events == ["cancel c"])
  }

  @Test func `a removal holds back only the fetches of its names`() {
    defer { host.end() }
    tasks.start { [self] in
      try await locks.turns.run { [self] in
        try await locks.removing(["localhost/web:latest"]) { try await operation("removal") }
      }
    }
    #expect(settle() == ["removal"])
    for name in ["web", "web:2", "db"] {
      tasks.start { [self] in try await locks.fetching(name) { events.append(name) } }
    }
    #expect(settle() == ["web:2", "db"])
    ends["removal"]?(())
    #expect(settle() == ["web"])
  }

  @Test func `a pull and the use of its name end with the last task that waits`() {
    defer { host.end() }
    let pulls = SharedTasks<Int, Void>(tasks)
    let cancels = ["web:1", "docker.io/library/web:1"].map { name in
      tasks.start {
        try await self.locks.fetching(name) { try await pulls.run(1) { try await self.operation("pull") } }
      }
    }
    #expect(settle() == ["pull"])
    cancels[0]()
    #expect(settle() == [] && locks.isFetching("web:1"))
    cancels[1]()
    #expect(settle() == ["cancel pull"] && !locks.isFetching("web:1"))
  }

  @Test func `a task stays on the loop's thread, and what it has given up waiting for goes on`() {
    defer { host.end() }
    var threads: [pthread_t] = []
    tasks.start { [self] in
      try await host.loop.sleep(for: .milliseconds(1))
      threads.append(pthread_self())
      try await host.loop.work(in: .disk) {}
      threads.append(pthread_self())
      try await tasks.wait(atMost: .milliseconds(1)) { try await self.operation("slow") }
      threads.append(pthread_self())
    }
    #expect(host.wait { threads.count == 3 })
    #expect(Set(threads) == [pthread_self()] && settle() == ["slow"])
  }
}
