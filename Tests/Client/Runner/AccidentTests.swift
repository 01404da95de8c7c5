import Client
import Foundation
import Reactor
import Testing
import Workload

@testable import Runner

/// The agent is down or killed, the disk is full, or a record is damaged.
@Suite(.serialized) struct AccidentTests {
  /// Prints its PID and its parent's, and goes on when the test says so.
  private static let gate = "echo $$ $PPID >&2; until [ -e local/go ]; do sleep 0.02; done; "

  private func start(_ task: TaskSpecification, on host: RunnerHost) throws -> (process: Int32, supervisor: Int32) {
    host.perform(.start(task))
    #expect(host.wait { host.reports == [.started] && host.text("alloc/logs/t.stderr.0").hasSuffix("\n") })
    let numbers = host.text("alloc/logs/t.stderr.0").split(whereSeparator: \.isWhitespace).compactMap { Int32($0) }
    try #require(numbers.count == 2)
    return (numbers[0], numbers[1])
  }

  private func isGone(_ process: Int32) -> Bool { FileBytes.read("/proc/\(process)/stat")?.contains(") Z ") ?? true }

  private func lines(_ range: ClosedRange<Int>) -> String { range.map { "\($0)\n" }.joined() }

  @Test func `output is written and rotated while the agent is down`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    var task = RunnerHost.task("t", Self.gate + "seq 100000 549999; exit 3")
    (task.logFiles, task.logFileMB) = (2, 1)
    let (process, supervisor) = try start(task, on: host)
    host.runner?.close()
    writeFile(host.path("t/local/go"), with: [])
    #expect(host.wait { isGone(process) && isGone(supervisor) })
    #expect(FileTree.numbers(in: host.path("alloc/logs"), after: "t.stdout.") == [2, 3])
    let kept = host.text("alloc/logs/t.stdout.2") + host.text("alloc/logs/t.stdout.3")
    #expect(kept == lines((550_000 - kept.utf8.count / 7)...549_999))
    try host.begin()
    host.perform(.recover(task))
    #expect(host.wait { host.exit?.code == 3 })
  }

  @Test(arguments: [false, true])
  func `another supervisor takes over the output of one that was killed`(isAgentDown: Bool) throws {
    let host = try RunnerHost()
    defer { host.end() }
    let task = RunnerHost.task("t", Self.gate + "seq 1 50000; until [ -e local/end ]; do sleep 0.02; done")
    let (_, supervisor) = try start(task, on: host)
    if isAgentDown { host.runner?.close() }
    kill(supervisor, SIGKILL)
    #expect(host.wait { isGone(supervisor) })
    if isAgentDown {
      try host.begin()
      host.perform(.recover(task))
    }
    writeFile(host.path("t/local/go"), with: [])
    // A task that ends while the new supervisor catches up gets a note that output may be missing.
    #expect(host.wait { host.text("alloc/logs/t.stdout.0").hasSuffix("\n50000\n") })
    writeFile(host.path("t/local/end"), with: [])
    #expect(host.wait { host.exit != nil })
    let isWhole = host.text("alloc/logs/t.stdout.0") == lines(1...50000)
    #expect(isWhole)
  }

  @Test func `an exit code is kept when no new file can be made`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let task = RunnerHost.task("t", Self.gate + "exit 4")
    _ = try start(task, on: host)
    try #require(unsafe mkdir("\(host.directory)/tasks/\(RunnerHost.allocation).t.0.new", 0o700) == 0)
    writeFile(host.path("t/local/go"), with: [])
    #expect(host.wait { host.exit != nil })
    #expect(host.exit == TaskExit(code: 4))
  }

  @Test func `a log goes on after a rotation has failed, and says what is missing`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let directory = try #require(OpenedFile(onHost: host.directory))
    let log = TaskLog(.init(name: "t", filesMax: 5, megabytesMax: 1), in: directory.descriptor)
    for name in ["t.1", "t.2"] { try #require(unsafe mkdir("\(host.directory)/\(name)", 0o700) == 0) }
    log.append([UInt8](repeating: 0x0A, count: 1 << 20) + Array("lost\n".utf8))
    log.append(Array("kept\n".utf8))
    #expect(
      FileBytes.read(host.directory + "/t.3") == "\n[nomadd: 5 bytes of output were dropped: File exists]\nkept\n")
  }

  @Test func `a rotation deletes all files beyond a limit that was lowered`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    for number in 0...4 { writeFile("\(host.directory)/t.\(number)", with: []) }
    let directory = try #require(OpenedFile(onHost: host.directory))
    let log = TaskLog(.init(name: "t", filesMax: 2, megabytesMax: 1), in: directory.descriptor)
    log.append([UInt8](repeating: 0x0A, count: 1 << 20) + Array("next\n".utf8))
    #expect(FileTree.numbers(in: host.directory, after: "t.") == [4, 5])
  }

  @Test func `an allocation's record is overwritten if it cannot be replaced, and damage is noticed`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let (id, directory) = (RunnerHost.allocation, host.directory + "/tasks/allocations")
    host.runner?.records.store(id, [1, 2, 3])
    try #require(unsafe mkdir("\(directory)/\(id).new", 0o700) == 0)
    let longer = [UInt8](repeating: 7, count: 4000)
    host.runner?.records.store(id, longer)
    #expect(AllocationRecords.load(from: directory) == [longer])
    #expect(FileBytes.overwriteInPlace("\(directory)/\(id)", with: [8]))
    #expect(AllocationRecords.load(from: directory).isEmpty)
    #expect(AllocationRecords.traces(in: [directory]) == [id])
  }

  @Test func `a runner refuses records of another format`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    host.runner?.records.store(RunnerHost.allocation, [1, 2, 3])
    try host.begin()
    let path = "\(host.directory)/tasks/allocations/\(RunnerHost.allocation)"
    var bytes = try #require(FileBytes.readAll(path))
    bytes[bytes.count - 9] = UInt8(ascii: "1")
    writeFile(path, with: bytes)
    let refusal = #expect(throws: TaskFailure.self) { try host.begin() }
    #expect(refusal?.text.contains("drain the node") == true)
  }

  @Test func `a record that is out of date is not restored`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let (id, directory) = (RunnerHost.allocation, host.directory + "/tasks/allocations")
    host.runner?.records.store(id, [1, 2, 3])
    try #require(unsafe mkdir("\(directory)/\(id).new", 0o700) == 0)
    host.runner?.records.store(id, [UInt8](repeating: 7, count: 100_000))
    #expect(AllocationRecords.load(from: directory).isEmpty)
    #expect(AllocationRecords.traces(in: [directory]) == [id])
  }

  @Test func `a record that could not be written stops starts, and is written later`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let directory = host.directory + "/tasks/allocations"
    writeFile(directory, with: [])
    host.runner?.records.store(RunnerHost.allocation, [1])
    host.perform(.start(RunnerHost.task("t", "")))
    #expect(host.failure?.isFinal == false)
    unsafe unlink(directory)
    #expect(host.wait { AllocationRecords.load(from: directory) == [[1]] })
  }

  @Test(arguments: [true, false])
  func `removing an allocation ends processes that the agent knows nothing about`(hasRecord: Bool) throws {
    let host = try RunnerHost()
    defer { host.end() }
    var task = RunnerHost.task("t", Self.gate)
    task.environment["NOMAD_TASK_DIR"] = host.path("t/local")
    let (process, _) = try start(task, on: host)
    try host.begin()
    if !hasRecord { unsafe unlink("\(host.directory)/tasks/\(RunnerHost.allocation).t.0") }
    host.runner?.unclaimed = hasRecord ? [] : [RunnerHost.allocation]
    host.perform(.removeDirectory(RunnerHost.allocation))
    #expect(host.wait { isGone(process) && AllocationRecords.traces(in: [host.directory + "/tasks"]).isEmpty })
    #expect(!FileTree.isDirectory(host.path("")))
  }

  @Test func `a process with a damaged record is ended before it is reported`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    var task = RunnerHost.task("t", Self.gate)
    task.environment["NOMAD_TASK_DIR"] = host.path("t/local")
    let (process, _) = try start(task, on: host)
    try host.begin()
    writeFile("\(host.directory)/tasks/\(RunnerHost.allocation).t.0", with: Array("runn".utf8))
    host.perform(.recover(task))
    #expect(host.wait { host.exit?.code == -1 && isGone(process) })
  }

  @Test func `a container's exit is known without the container`() throws {
    let host = try RunnerHost(docker: "/nonexistent.sock")
    defer { host.end() }
    var task = RunnerHost.task("t", "")
    task.driver = "docker"
    let record = ContainerRecord(path: "\(host.directory)/tasks/\(RunnerHost.allocation).t.0")
    try record.reserve()
    #expect(record.exit == nil && record.store(TaskExit(code: 0)))
    host.perform(.recover(task))
    #expect(host.wait { host.reports == [.exited(TaskExit(code: 0))] })
  }

  @Test func `a tree deeper than the longest path is removed`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    var directory = try #require(OpenedFile(onHost: host.directory))
    let name = String(repeating: "d", count: 100)
    for _ in 0..<100 {
      try #require(unsafe mkdirat(directory.descriptor, name, 0o700) == 0)
      directory = try #require(OpenedFile(name, in: directory.descriptor))
    }
    HostSystem.removeTree("\(host.directory)/\(name)")
    #expect(FileTree.status("\(host.directory)/\(name)") == nil)
  }

  @Test func `a check that never stops writing does not hold up the loop`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    var (pieces, mostInOneTurn) = (0, 0)
    let command = ProcessCommand(program: "/usr/bin/yes", arguments: [], directory: "/", environment: [:])
    let session = try ExecSession(
      command, hasTerminal: false, record: host.directory + "/tasks/exec.1", [RunnerHost.program, "task-supervisor"],
      on: host.loop
    ) { _ in
      pieces += 1
      return pieces < 200
    } ended: { _ in
    }
    var before = 0
    host.atEndOfTurn = { (mostInOneTurn, before) = (max(mostInOneTurn, pieces - before), pieces) }
    #expect(host.wait { pieces >= 200 })
    session.close()
    #expect((1...64).contains(mostInOneTurn))
  }

  @Test func `a shutdown kills the children of an exec session, also in another process group`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let script = "setsid sh -c 'printf $$ >child; echo started; exec sleep 600' & wait"
    let command = ProcessCommand(
      program: "/bin/sh", arguments: ["-c", script], directory: host.directory, environment: ["PATH": "/usr/bin:/bin"])
    var hasStarted = false
    let session = try ExecSession(
      command, hasTerminal: false, record: host.directory + "/tasks/exec.1", [RunnerHost.program, "task-supervisor"],
      on: host.loop
    ) { _ in
      hasStarted = true
      return true
    } ended: { _ in
    }
    #expect(host.wait { hasStarted })
    let child = try #require(FileBytes.read(host.directory + "/child"))
    let isRunning = { FileBytes.read("/proc/\(child)/cmdline")?.hasPrefix("sleep") == true }
    #expect(host.wait { isRunning() })
    session.closeAtShutdown()
    #expect(host.wait { !isRunning() })
  }

  @Test func `a disk that cannot be moved fails the task, and outlasts its allocation`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let (root, old) = (host.directory + "/alloc", AllocationID(high: 1, low: 2))
    let task = RunnerHost.task("t", "true")
    try TaskDirectory(root, TaskID(allocation: old, task: "t")).build([.init(path: "../alloc/data/rows", bytes: [1])])
    try TaskDirectory(root, task.id).build([])
    // Not even root can put a directory in the place of a file.
    HostSystem.removeTree(host.path("alloc/data"))
    writeFile(host.path("alloc/data"), with: [])
    host.perform(.moveData(from: old, to: task.id.allocation, tasks: ["t"]))
    host.perform(.start(task))
    #expect(host.failure?.text.contains("was not moved") == true)
    host.perform(.removeDirectory(old))
    #expect(host.wait { FileBytes.readAll("\(root)/unmoved.\(old)/alloc/data/rows") == [1] })
  }

  @Test func `a shutdown kills the children of a change script, also in another process group`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let script = "setsid sh -c 'printf $$ >child; exec sleep 600' & wait"
    let command = ProcessCommand(
      program: "/bin/sh", arguments: ["-c", script], directory: host.directory, environment: ["PATH": "/usr/bin:/bin"])
    let record = host.directory + "/tasks/1.hook"
    let run = try ProgramRun(
      command, within: .minutes(10), record: record, [RunnerHost.program, "task-supervisor"], on: host.loop
    ) { _, _ in }
    let files = [record, host.directory + "/child"]
    let hasStarted = host.wait { files.allSatisfy { FileBytes.read($0)?.isEmpty == false } }
    #expect(hasStarted)
    let child = try #require(FileBytes.read(files[1]))
    let isRunning = { FileBytes.read("/proc/\(child)/cmdline")?.hasPrefix("sleep") == true }
    #expect(host.wait { isRunning() })
    run.cancelAtShutdown()
    #expect(host.wait { !isRunning() })
  }

  @Test func `a task without cores leaves those of another, and gets them back`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    try host.begin { $0.docker.coreCount = 2 }
    defer { host.runner?.close(killingTasks: true) }
    let (process, _) = try start(RunnerHost.task("t", Self.gate), on: host)
    let isOn = { (list: String) in FileBytes.read("/proc/\(process)/status")?.contains("list:\t\(list)\nMems") == true }
    var pinned = RunnerHost.task("pinned", "exec sleep 60")
    pinned.cores = [1]
    host.perform(.start(pinned))
    #expect(host.wait { isOn("0") && host.reports.count == 2 })
    host.perform(.start(RunnerHost.task("late", "grep Cpus_allowed_list /proc/self/status")))
    #expect(host.wait { host.text("alloc/logs/late.stdout.0").hasSuffix("\t0\n") })
    host.perform(.stop(pinned.id, signal: "SIGKILL", within: .seconds(1)))
    #expect(host.wait { isOn("0-1") })
  }
}
