import Client
import Foundation
import Reactor
import Testing
import Workload

@testable import Runner

/// The single parent of all plain processes, and their cgroups.
@Suite(.serialized) struct SupervisorTests {
  /// Returns the task with its parent's process ID.
  private func start(_ name: String, on host: RunnerHost) throws -> (task: TaskSpecification, parent: Int32) {
    let task = RunnerHost.task(name, "echo $PPID; exec sleep 60")
    let (log, count) = ("alloc/logs/\(name).stdout.0", host.reports.count)
    host.perform(.start(task))
    #expect(host.wait { host.reports.count > count && !host.text(log).isEmpty })
    return (task, try #require(Int32(host.text(log).dropLast())))
  }

  @Test func `successive agents share one private supervisor, which exits after the last task`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let first = try start("a", on: host)
    try host.begin()
    host.perform(.recover(first.task))
    let second = try start("b", on: host)
    #expect(first.parent == second.parent)
    let sockets = FileTree.names(in: host.directory + "/tasks").filter { $0.hasPrefix("supervisor.") }
    #expect(sockets.map { FileTree.status("\(host.directory)/tasks/\($0)")?.st_mode } == [S_IFSOCK | 0o600])
    for task in [first.task, second.task] { host.perform(.signal(task.id, "SIGKILL")) }
    #expect(host.wait { kill(first.parent, 0) != 0 })
  }

  @Test func `a task outlives a killed supervisor, and only its exit code is lost`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let (task, parent) = try start("a", on: host)
    kill(parent, SIGKILL)
    #expect(host.wait { kill(parent, 0) != 0 })
    #expect(host.reports == [.started])
    try host.begin()
    host.perform(.recover(task))
    #expect(host.reports == [.recovered])
    host.perform(.stop(task.id, signal: "", within: .seconds(5)))
    #expect(host.wait { host.exit?.code == -1 })
    host.perform(.start(RunnerHost.task("b", "exit 3")))
    #expect(host.wait { host.reports.last == .exited(TaskExit(code: 3)) })
  }

  @Test(.enabled(if: getuid() == 0 && ControlGroup.enable("memory")))
  func `a process that exceeds its memory is killed, and its cgroup is removed`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    try host.begin(confinesTasks: true)
    defer { host.runner?.close(killingTasks: true) }
    var task = RunnerHost.task("big\(getpid())", "setsid sleep 60 & exec dd if=/dev/zero of=/dev/null bs=64M count=1")
    task.memoryMB = 16
    host.perform(.start(task))
    #expect(host.wait { host.exit != nil })
    #expect(host.exit?.isOutOfMemory == true)
    #expect(!FileTree.isDirectory(ControlGroup(task.id).memory))
  }
}
