import Client
import Foundation
import Testing
import Workload

@testable import Runner

/// Isolated processes. They need `runc`, which comes with Docker.
@Suite(.serialized) struct ExecTests {
  private static func task(_ script: String) -> TaskSpecification {
    var task = RunnerHost.task("web", script)
    task.driver = "exec"
    task.cpu = 100
    task.memoryMB = 32
    return task
  }

  @Test func `a task sees its own root with the host's programs`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    host.perform(.start(Self.task("id -u; id -g; pwd; echo $HOME $WORD; echo x > /local/file; ls /; touch /usr/x")))
    #expect(host.wait { host.exit != nil }, "\(host.reports)")
    let lines = host.text("alloc/logs/web.stdout.0").split(separator: "\n")
    #expect(
      lines.prefix(4) == ["65534", "65534", "/", "/nonexistent hello"], "\(host.text("alloc/logs/web.stderr.0"))")
    #expect(lines.contains("alloc") && lines.contains("secrets") && !lines.contains("home"))
    #expect(host.text("web/local/file") == "x\n")
    #expect(host.text("alloc/logs/web.stderr.0").contains("Read-only file system"))
  }

  @Test func `signals reach the task, and a task that ignores them is killed`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let task = Self.task("trap 'exit 7' TERM; echo up; while true; do sleep 0.05; done")
    host.perform(.start(task))
    #expect(host.wait { host.text("alloc/logs/web.stdout.0") == "up\n" }, "\(host.text("alloc/logs/web.stderr.0"))")
    host.perform(.stop(task.id, signal: "SIGTERM", within: .seconds(5)))
    #expect(host.wait { host.exit != nil })
    #expect(host.exit == TaskExit(code: 7))
    try host.begin()
    host.perform(.start(Self.task("trap '' INT; echo up; while true; do sleep 0.05; done")))
    #expect(host.wait { host.reports == [.started] })
    #expect(host.wait { host.text("alloc/logs/web.stdout.0") == "up\nup\n" })
    host.perform(.stop(task.id, signal: "", within: .milliseconds(100)))
    #expect(host.wait { host.exit != nil })
    #expect(host.exit == TaskExit(code: 137, signal: 9))
  }
}
