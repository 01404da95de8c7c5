import Base
import Client
import Descriptors
import Glibc
import Reactor
import Wire
import Workload

/// A line between the agent and a `VolumeWorker`.
struct VolumeWorkerMessage: Record {
  enum Kind: String, WireEnum {
    /// From the worker: it is about to freeze the volume's writers, or has thawed them. The agent answers with `done`,
    /// or with `failed` if one of them is starting.
    case pause, resume
    case done, failed
  }

  var kind = Kind.done
  /// The cause of a failure, or the names of the cgroups to freeze.
  var texts: [String] = []
  var result = VolumeSnapshot()

  mutating func declare(_ field: inout Fields) {
    field("Kind", &kind)
    field("Texts", &texts)
    field("Result", &result)
  }
}

extension Record {
  /// The record as a line of base64.
  var workerLine: [UInt8] {
    let bytes = packed
    return Array((Base64.encode(bytes.bytes) + "\n").utf8)
  }

  init(workerLine: String) throws {
    let bytes = try Base64.decode(workerLine)
    try self.init(decoding: bytes.bytes)
  }
}

/// `nomadd volume-worker DIRECTORY`: carries out one `VolumeOrder` from start to end.
///
/// Its standard input is a socket, which brings the order and then carries rsync's bytes in both directions. Its
/// messages go to the standard output. When the agent closes that or dies, the worker cleans up and exits.
public struct VolumeWorker {
  private let order: VolumeOrder
  private let directories: VolumeDirectories

  static let subcommand = "volume-worker"
  /// The space that a copy must leave to the tasks on the same disk.
  private static let reservedBytes: Int64 = 256 << 20

  /// Returns the exit code.
  public static func run(_ arguments: [String]) -> Int32 {
    signal(SIGPIPE, SIG_IGN)
    var message = VolumeWorkerMessage()
    do {
      guard let parent = arguments.first else { throw VolumeFailure("this command is for internal use by the agent") }
      let order = try VolumeOrder(workerLine: receiveLine())
      VolumePlugins.makeDirectories(VolumeDirectories.work(in: parent))
      let directories = VolumeDirectories(parent: try resolve(parent), id: order.volume.id)
      message.result = try VolumeWorker(order: order, directories: directories).work()
    } catch {
      message = VolumeWorkerMessage(kind: .failed, texts: ["\(error)"])
    }
    return Descriptor.writeAll(message.workerLine, to: STDOUT_FILENO) && message.kind == .done ? 0 : 1
  }

  private func work() throws -> VolumeSnapshot {
    guard HostSystem.enterOwnMounts() else { throw VolumeFailure("copying a volume needs a client that runs as root") }
    // A cancelled worker may still be cleaning up. The lock ends with this process.
    let lock = unsafe open(directories.scratch + ".lock", O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
    guard lock >= 0, flock(lock, LOCK_EX) == 0 else { throw VolumeFailure(cannot: "write to \(directories.parent)") }
    try Self.requireAgent()
    HostSystem.removeTree(order.verb == .receive ? directories.receipt : directories.scratch)
    VolumePlugins.makeDirectories(directories.scratch)
    var keepsCopy = false
    defer {
      HostSystem.unmount(directories.scratch)
      if !keepsCopy { HostSystem.removeTree(directories.scratch) }
    }
    try Self.confine(directories.scratch)
    guard unsafe chdir(directories.scratch) == 0 else { throw VolumeFailure(cannot: "enter \(directories.scratch)") }
    if order.verb != .restore { try ProgramCall.require("rsync") }
    // A volume must be able to leave a disk that is full.
    let sender = Rsync(scratch: directories.scratch, check: Self.requireAgent)
    switch order.verb {
    case .backup: return try backUp(openSource())
    case .measure: return try measure(openSource(), with: sender)
    case .send:
      try sender.send(order.pass, from: openSource(), since: order.snapshot.time)
    case .receive, .restore:
      do { try fetch() } catch {
        // A repeated move builds on what has arrived, unless that crowds the disk.
        keepsCopy = try order.verb == .receive && freeBytes() > 2 * Self.reservedBytes
        throw error
      }
      keepsCopy = true
    case .poll, .write, .cancel, .adopt, .retire: throw VolumeFailure("the agent serves this order itself")
    }
    return VolumeSnapshot()
  }

  private var rsync: Rsync { Rsync(scratch: directories.scratch) { try requireRoom(for: 0) } }

  private func measure(_ source: String, with rsync: Rsync) throws -> VolumeSnapshot {
    var found = VolumeSnapshot()
    found.bytes = Int64(FileTree.occupiedBytes(BytePath(source), without: []))
    found.time = try rsync.markTime(in: source)
    return found
  }

  private func backUp(_ source: String) throws -> VolumeSnapshot {
    let restic = try Restic(order.repository) { try requireRoom(for: 0) }
    try restic.requireSameRepository()
    let found = try measure(source, with: rsync)
    try requireRoom(for: found.bytes)
    var since = found.time
    try rsync.copy(.live, from: source, to: directories.copy, since: since)
    // Much can change during a long pass. Catching up shortens the pause, and counts only if it has missed no file.
    if Loop.wallNow() - since > .seconds(10) {
      let later = try rsync.markTime(in: source)
      let round = Result { try rsync.copy(.changed, from: source, to: directories.copy, since: since) }
      if case .success = round { since = later }
    }
    let pause = try findWriters().freeze(within: order.repository.pauseMax) { checkTime in
      let hurried = Rsync(scratch: directories.scratch) {
        try checkTime()
        try requireRoom(for: 0)
      }
      for pass in [VolumeOrder.Pass.changed, .rest] {
        try hurried.copy(pass, from: source, to: directories.copy, since: since)
      }
    }
    guard try Self.ask(.resume).kind == .done else { throw VolumeFailure("a task has started meanwhile; try again") }
    let labels = ["--host", order.volume.id, "--tag", "\(order.volume.namespace)/\(order.volume.name)"]
    var snapshot = try restic.save(labels + ["data"], verifies: order.snapshot.isVerified)
    snapshot.bytes = found.bytes
    snapshot.pause = pause
    return snapshot
  }

  private func findWriters() throws -> Freezer {
    for _ in 0..<60 {
      let answer = try Self.ask(.pause)
      if answer.kind == .done, let freezer = Freezer(answer.texts) { return freezer }
      _ = try Self.ask(.resume)
      sleep(1)
    }
    throw VolumeFailure("a task cannot be paused, because it is still starting or has no cgroup; try again later")
  }

  private func fetch() throws {
    if order.pass == .live {
      let present = Int64(FileTree.occupiedBytes(BytePath(directories.copy), without: []))
      try requireRoom(for: max(order.snapshot.bytes, present) - present)
    }
    if order.verb == .restore {
      let restic = try Restic(order.repository) { try requireRoom(for: 0) }
      try restic.requireSameRepository()
      try restic.restore(order.snapshot.id, into: directories.scratch)
    } else {
      try rsync.receive(order.pass, announcement: Self.receiveLine(), into: directories.copy)
    }
    // Flushing after the live pass keeps that work out of the time in which the tasks are down.
    if order.pass != .changed { try rsync.flush(directories.scratch) }
    guard order.verb == .restore || order.pass == .rest else { return }
    guard FileBytes.replaceAtomically(directories.receipt, with: Array(order.operation.utf8)) else {
      throw VolumeFailure(cannot: "write \(directories.receipt)")
    }
  }

  // MARK: Guards

  private func openSource() throws -> String {
    let source = try Self.resolve(order.volume.path)
    guard FileTree.isDirectory(source), source != "/", directories.scratch.path(below: source) == nil else {
      throw VolumeFailure("\(source) is no directory, or holds the agent's own; use 'nomad volume backup exclude'")
    }
    try Self.confine(source)
    guard HostSystem.makeMountsReadOnly(source) else { throw VolumeFailure(cannot: "protect \(source)") }
    return source
  }

  /// The tools run as root and go by paths, so the kernel must follow no link that a task or another node has made.
  private static func confine(_ path: String) throws {
    if unsafe mount(path, path, nil, UInt(MS_BIND | MS_REC), nil) == 0,
      HostSystem.setMounts(at: path, followLinks: false)
    {
      return
    }
    if errno == ENOSYS { throw VolumeFailure("copying a volume safely needs Linux 5.14 or later") }
    throw VolumeFailure(cannot: "mount \(path)")
  }

  private static func resolve(_ path: String) throws -> String {
    guard let resolved = OpenedFile(onHost: path)?.resolvedPath else { throw VolumeFailure(cannot: "open \(path)") }
    return resolved
  }

  private func freeBytes() throws -> Int64 {
    var disk = statvfs()
    guard unsafe statvfs(directories.scratch, &disk) == 0 else { throw VolumeFailure(cannot: "measure the disk") }
    return Int64(clamping: disk.f_bavail &* disk.f_frsize)
  }

  private func requireRoom(for bytes: Int64) throws {
    try Self.requireAgent()
    let free = try freeBytes()
    guard free - Self.reservedBytes < bytes else { return }
    throw VolumeFailure(
      "\(directories.parent) has \(free >> 20) MiB free, and the volume's copy needs "
        + "\(bytes >> 20 + Self.reservedBytes >> 20); free disk space")
  }

  // MARK: The agent

  private static func requireAgent() throws {
    var output = pollfd(fd: STDOUT_FILENO, events: 0, revents: 0)
    if unsafe poll(&output, 1, 0) > 0 { throw VolumeFailure("the work was cancelled") }
  }

  private static func ask(_ kind: VolumeWorkerMessage.Kind) throws -> VolumeWorkerMessage {
    guard Descriptor.writeAll(VolumeWorkerMessage(kind: kind).workerLine, to: STDOUT_FILENO) else {
      throw VolumeFailure(cannot: "reach the agent")
    }
    return try VolumeWorkerMessage(workerLine: receiveLine())
  }

  /// Reads byte by byte, because what follows is for rsync.
  private static func receiveLine() throws -> String {
    var line: [UInt8] = []
    var byte: UInt8 = 0
    while line.count < 1 << 20, unsafe read(STDIN_FILENO, &byte, 1) == 1 {
      if byte == UInt8(ascii: "\n") { return String(decoding: line, as: UTF8.self) }
      line.append(byte)
    }
    throw VolumeFailure("the other side has ended")
  }
}
