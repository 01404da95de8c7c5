import Client
import Foundation
import Reactor
import Testing
import Workload

@testable import Runner

/// Real processes, started and monitored as the agent does.
@Suite(.serialized) struct ProcessTests {
  @Test func `a process runs in its directory with its environment, and its output is kept`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    host.perform(.start(RunnerHost.task("web", "echo $WORD; pwd; echo oops >&2; exit 3")))
    #expect(host.wait { host.exit != nil })
    #expect(host.reports.first == .started)
    #expect(host.exit == TaskExit(code: 3))
    #expect(host.text("alloc/logs/web.stdout.0").hasPrefix("hello\n"))
    #expect(host.text("alloc/logs/web.stdout.0").hasSuffix("\(RunnerHost.allocation)/web\n"))
    #expect(host.text("alloc/logs/web.stderr.0") == "oops\n")
  }

  @Test func `a task inherits only its standard streams`() throws {
    let inheritable = dup(STDERR_FILENO)
    defer { close(inheritable) }
    let host = try RunnerHost()
    defer { host.end() }
    host.perform(.start(RunnerHost.task("web", "ls /proc/$$/fd; true")))
    #expect(host.wait { host.exit != nil })
    #expect(host.text("alloc/logs/web.stdout.0") == "0\n1\n2\n")
  }

  @Test func `a command that is a link does not make a host file executable`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let directory = TaskDirectory(host.directory + "/alloc", RunnerHost.task("web", "").id)
    try directory.build([.init(path: "local/own", bytes: [])])
    let outside = host.directory + "/outside"
    writeFile(outside, with: [])
    try FileManager.default.createSymbolicLink(atPath: directory.task + "/local/link", withDestinationPath: outside)
    let tree = try TaskTree(directory)
    #expect(try ExecConfig(["command": .text("own")]).program(in: directory, tree) == "/local/own")
    #expect(throws: TaskFailure.self) { try ExecConfig(["command": .text("link")]).program(in: directory, tree) }
    #expect(throws: TaskFailure.self) {
      try ExecConfig(["command": .text("../../../outside")]).program(in: directory, tree)
    }
    #expect(FileManager.default.isExecutableFile(atPath: directory.task + "/local/own"))
    #expect(!FileManager.default.isExecutableFile(atPath: outside))
  }

  @Test func `a link or a pipe in place of a log neither redirects nor blocks the agent`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let outside = host.directory + "/outside"
    writeFile(outside, with: [])
    try FileManager.default.createSymbolicLink(atPath: host.directory + "/link.0", withDestinationPath: outside)
    try #require(unsafe mkfifo(host.directory + "/pipe.0", 0o600) == 0)
    let directory = try #require(OpenedFile(onHost: host.directory))
    for name in ["link", "pipe", "file"] {
      let log = TaskLog(.init(name: name, filesMax: 2, megabytesMax: 1), in: directory.descriptor)
      log.append(Array("line\n".utf8))
    }
    #expect(FileBytes.read(outside) == "")
    #expect(FileBytes.read(host.directory + "/file.0") == "line\n")
  }

  @Test(.enabled(if: getuid() == 0, "needs root"))
  func `only the users of its tasks can enter an allocation directory`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let directory = TaskDirectory(host.directory + "/alloc", RunnerHost.task("web", "").id)
    for (user, mode, group) in [
      ("", 0o700, "root"), ("root", 0o700, "root"), ("daemon", 0o750, "daemon"), ("daemon", 0o750, "daemon"),
      ("nobody", 0o755, "daemon"), ("daemon", 0o755, "daemon"),
    ] {
      try directory.build([])
      try directory.grantAccess(user)
      let attributes = try FileManager.default.attributesOfItem(atPath: directory.allocation)
      #expect((attributes[.posixPermissions] as? NSNumber)?.intValue == mode)
      #expect(attributes[.groupOwnerAccountName] as? String == group)
    }
  }

  @Test func `a token is private if its reader exists on the host`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let directory = TaskDirectory(host.directory + "/alloc", RunnerHost.task("web", "").id)
    for (reader, mode) in [(NSUserName(), 0o600), ("no-such-user", 0o644)] {
      var file = TaskSpecification.File(path: "secrets/token", bytes: [])
      file.soleReader = reader
      try directory.build([file])
      let attributes = try FileManager.default.attributesOfItem(atPath: directory.task + "/secrets/token")
      #expect((attributes[.posixPermissions] as? NSNumber)?.intValue == mode)
    }
  }

  @Test func `a signal terminates the process and is reported`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let task = RunnerHost.task("web", "exec sleep 60")
    host.perform(.start(task))
    #expect(host.wait { host.reports == [.started] })
    host.perform(.stop(task.id, signal: "", within: .seconds(5)))
    #expect(host.wait { host.exit != nil })
    #expect(host.exit == TaskExit(code: 130, signal: 2))
  }

  @Test func `a process that ignores the signal is killed with its children`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let task = RunnerHost.task("web", "trap '' INT; sleep 61 & echo $!; wait; wait; sleep 62")
    host.perform(.start(task))
    #expect(host.wait { !host.text("alloc/logs/web.stdout.0").isEmpty })
    host.perform(.stop(task.id, signal: "SIGINT", within: .milliseconds(200)))
    #expect(host.wait { host.exit != nil })
    #expect(host.exit == TaskExit(code: 137, signal: 9))
    let child = try #require(host.firstNumber)
    #expect(host.wait { Self.hasEnded(child) })
  }

  private static func hasEnded(_ process: Int32) -> Bool {
    (try? String(contentsOfFile: "/proc/\(process)/stat", encoding: .utf8))?.contains(") Z ") ?? true
  }

  /// A shell command that waits until the test calls `RunnerHost.open`.
  private static func gate(_ name: String) -> String { "until [ -e \(name) ]; do sleep 0.02; done" }

  @Test func `a missing program fails the task permanently`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    var task = RunnerHost.task("web", "")
    task.config = ["command": .text("no-such-program")]
    host.perform(.start(task))
    #expect(host.failure == TaskFailure(.driver, "binary \"no-such-program\" could not be found"))
    task.config = ["command": .text("/bin/sh"), "comand": .text("x")]
    host.perform(.start(task))
    #expect(host.reports.count == 2)
  }

  @Test func `an unknown user is named`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    var task = RunnerHost.task("web", "true")
    task.user = "no-such-user"
    host.perform(.start(task))
    #expect(host.wait { host.failure != nil })
    #expect(host.failure?.text.hasSuffix("unknown user no-such-user") == true)
  }

  @Test func `a running process is recovered by a restarted agent, and no output is lost`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let task = RunnerHost.task(
      "web", "echo 1; \(Self.gate("a")); echo 2; echo >said; \(Self.gate("b")); echo 3; exit 4")
    host.perform(.start(task))
    #expect(host.wait { host.text("alloc/logs/web.stdout.0") == "1\n" })
    host.runner?.close()
    host.open("a")
    #expect(host.wait { !host.text("web/said").isEmpty })
    try host.begin()
    host.perform(.recover(task))
    #expect(host.reports == [.recovered])
    host.open("b")
    #expect(host.wait { host.exit != nil })
    #expect(host.exit == TaskExit(code: 4))
    #expect(host.text("alloc/logs/web.stdout.0") == "1\n2\n3\n")
  }

  @Test func `the exit code and last output of a process that exited while the agent was down are kept`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let task = RunnerHost.task("web", "echo $PPID; \(Self.gate("a")); echo last; exit 5")
    host.perform(.start(task))
    #expect(host.wait { host.reports == [.started] && host.firstNumber != nil })
    let supervisor = try #require(host.firstNumber)
    host.runner?.close()
    host.open("a")
    #expect(host.wait { Self.hasEnded(supervisor) })
    try host.begin()
    host.perform(.recover(task))
    #expect(host.wait { host.exit == TaskExit(code: 5) })
    #expect(host.text("alloc/logs/web.stdout.0") == "\(supervisor)\nlast\n")
  }

  @Test func `a process that was never started is lost`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    host.perform(.recover(RunnerHost.task("web", "")))
    #expect(host.reports == [.lost])
  }

  @Test func `logs are rotated at line ends, and old files are deleted`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let script = "i=0; while [ $i -lt 60000 ]; do i=$((i+1)); echo \"line $i of a long log file to fill it\"; done"
    var task = RunnerHost.task("web", script)
    task.logFiles = 2
    task.logFileMB = 1
    host.perform(.start(task))
    #expect(host.wait { host.exit != nil })
    let files = try FileManager.default.contentsOfDirectory(
      atPath: "\(host.directory)/alloc/\(RunnerHost.allocation)/alloc/logs"
    ).filter { $0.contains("stdout") }.sorted()
    #expect(files == ["web.stdout.1", "web.stdout.2"])
    for file in files {
      let text = host.text("alloc/logs/\(file)")
      #expect(text.hasPrefix("line ") && text.hasSuffix("fill it\n"))
    }
  }

  @Test func `a job's files stay inside the task's directory`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    var task = RunnerHost.task("web", "cat local/a/b.txt")
    task.files = [TaskSpecification.File(path: "local/a/b.txt", bytes: Array("text\n".utf8))]
    host.perform(.start(task))
    #expect(host.wait { host.exit != nil })
    #expect(host.text("alloc/logs/web.stdout.0") == "text\n")
    task.files = [TaskSpecification.File(path: "../../../x", bytes: [])]
    host.perform(.start(task))
    #expect(host.failure?.text == "file \"../../../x\" escapes the allocation directory")
  }
}

extension RunnerHost {
  /// The first line that the task `web` has printed, as the ID of a process.
  fileprivate var firstNumber: Int32? { Int32(text("alloc/logs/web.stdout.0").prefix { $0 != "\n" }) }

  fileprivate func open(_ gate: String) { writeFile(path("web/" + gate), with: []) }
}
