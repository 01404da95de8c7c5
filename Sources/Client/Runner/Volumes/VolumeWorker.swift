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
  /// One for each of the order's volumes.
  var results: [VolumeSnapshot] = []

  mutating func declare(_ field: inout Fields) {
    field("Kind", &kind)
    field("Texts", &texts)
    field("Results", &results)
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

  /// Returns the exit code.
  public static func run(_ arguments: [String]) -> Int32 {
    signal(SIGPIPE, SIG_IGN)
    var message = VolumeWorkerMessage()
    do {
      guard let parent = arguments.first else { throw VolumeFailure("this command is for internal use by the agent") }
      let order = try VolumeOrder(workerLine: receiveLine())
      VolumePlugins.makeDirectories(VolumeDirectories.work(in: parent))
      let directories = VolumeDirectories(parent: try VolumeScratch.resolve(parent), id: order.volume.id)
      message.results = try VolumeWorker(order: order, directories: directories).work()
    } catch {
      message = VolumeWorkerMessage(kind: .failed, texts: ["\(error)"])
    }
    return Descriptor.writeAll(message.workerLine, to: STDOUT_FILENO) && message.kind == .done ? 0 : 1
  }

  private func work() throws -> [VolumeSnapshot] {
    guard HostSystem.enterOwnMounts() else { throw VolumeFailure("copying a volume needs an agent that runs as root") }
    let resumes: Bool = order.verb == .receive || order.verb == .convert
    let scratch = try VolumeScratch(directories, resumes: resumes, check: Self.requireAgent)
    var keepsCopy = false
    defer { scratch.close(keepingCopy: keepsCopy) }
    if order.verb != .restore { try ProgramCall.require("rsync") }
    // A volume must be able to leave a disk that is full.
    let sender = Rsync(scratch: scratch.path, check: Self.requireAgent)
    switch order.verb {
    case .backup:
      var others: [VolumeScratch] = []
      defer { for other in others { other.close() } }
      for volume in order.companions {
        let own = VolumeDirectories(parent: directories.parent, id: volume.id)
        others.append(try VolumeScratch(own, check: Self.requireAgent))
      }
      return try backUp(zip(order.volumes, [scratch] + others).map { try VolumeCapture($0, $1, order.repository) })
    case .measure where !order.snapshot.fingerprint.isEmpty:
      var found: VolumeSnapshot = VolumeSnapshot()
      found.fingerprint = TreeFingerprint(of: try scratch.openSource(order.volume.path).view).digest
      return [found]
    case .measure: return [try sender.measure(scratch.openSource(order.volume.path).view)]
    case .send:
      let source = try scratch.openSource(order.volume.path)
      try sender.send(order.pass, from: source.view, since: order.snapshot.time)
    case .receive, .restore, .convert:
      do { try fetch(scratch) } catch {
        // A repeated move builds on what has arrived, unless that crowds the disk.
        keepsCopy = try order.verb == .receive && scratch.room.fits(DiskRoom.reservedBytes)
        throw error
      }
      keepsCopy = true
    case .poll, .write, .cancel, .adopt, .retire, .probe, .inspect, .mirror:
      throw VolumeFailure("the agent serves this order itself")
    }
    return [VolumeSnapshot()]
  }

  /// Saves the volumes as they are during one pause.
  private func backUp(_ captures: [VolumeCapture]) throws -> [VolumeSnapshot] {
    try Restic(order.repository, cache: directories.resticCache, check: Self.requireAgent).requireSameRepository()
    for capture in captures { capture.checkOthers = { for other in captures { try other.checkRoom() } } }
    // Each repetition has used up one of a capture's four methods.
    while true {
      do {
        try ControlGroup.yieldingToTasks { for capture in captures { try capture.prepare() } }
        for capture in captures { try capture.catchUp() }
        let pause: Interval = try complete(captures.filter(\.needsPause))
        let instant: Instant = Loop.monotonicNow()
        for capture in captures { try capture.confirm() }
        var snapshots: [VolumeSnapshot] = try captures.map { capture in
          try ControlGroup.yieldingToTasks { try capture.upload(verifies: order.snapshot.isVerified) }
        }
        for index in snapshots.indices {
          snapshots[index].pause = pause
          snapshots[index].age = Loop.monotonicNow() - instant
        }
        return snapshots
      } catch is VolumeCapture.Retry {
        _ = try Self.ask(.resume)
      }
    }
  }

  /// Returns how long the tasks were paused.
  private func complete(_ captures: [VolumeCapture]) throws -> Interval {
    guard !captures.isEmpty else { return .zero }
    let remedy: String = captures.map(\.remedy).joined()
    let pause: Interval = try findWriters().freeze(within: order.repository.pauseMax, remedy: remedy) { checkTime in
      for capture in captures { try capture.complete(checkTime: checkTime) }
    }
    guard try Self.ask(.resume).kind == .done else { throw VolumeFailure("a task has started meanwhile; try again") }
    return pause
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

  private func fetch(_ scratch: VolumeScratch) throws {
    let room: DiskRoom = scratch.room
    let rsync = Rsync(scratch: directories.scratch) {
      try Self.requireAgent()
      try room.require(0, for: "the volume's copy")
    }
    let image = order.volume.bytes > 0 ? try openImage(room) : nil
    if order.pass == .live, image == nil {
      let present = Int64(FileTree.occupiedBytes(BytePath(directories.copy), without: []))
      try room.require(max(order.snapshot.bytes, present) - present, for: "the volume's copy")
    }
    let parent = image?.mountPoint ?? directories.scratch
    if order.verb == .restore, order.snapshot.id.isEmpty {
      HostSystem.removeTree(parent + "/data")
      guard unsafe mkdir(parent + "/data", 0o700) == 0, unsafe chmod(parent + "/data", 0o777) == 0 else {
        throw VolumeFailure(cannot: "create \(parent)/data")
      }
    } else if order.verb == .restore {
      let restic = try Restic(order.repository, cache: directories.resticCache, check: rsync.check)
      do {
        try restic.restore(order.snapshot, into: parent) { bytes in
          let purpose = "the volume's copy, whose sparse files restic before 0.15 fills in,"
          if image == nil, bytes > order.snapshot.bytes { try room.require(bytes, for: purpose) }
        }
      } catch {
        // A snapshot's ID is a hash, so another repository can only make the restore fail.
        try restic.requireSameRepository()
        throw error
      }
    } else if order.verb == .convert {
      let source: String = try scratch.openSource(order.volume.path).view
      try rsync.copy(order.pass, from: source, to: parent + "/data", since: order.snapshot.time)
    } else {
      try rsync.receive(order.pass, announcement: Self.receiveLine(), into: parent + "/data")
    }
    // Flushing after the live pass keeps that work out of the time in which the tasks are down.
    if order.pass != .changed { try DiskSync.fileSystem(of: parent) }
    guard order.verb == .restore || order.pass == .rest else { return }
    // Only now, so that a volume which is full fits too.
    try image?.limit(to: order.volume.bytes)
    guard FileBytes.replaceAtomically(directories.receipt, with: Array(order.operation.utf8)) else {
      throw VolumeFailure(cannot: "write \(directories.receipt)")
    }
  }

  /// Mounts the file system that takes the copy of a volume with a capacity. A repeated move starts with an empty one,
  /// because rsync would need room for a second version of the largest file.
  private func openImage(_ room: DiskRoom) throws -> VolumeImage {
    let (image, former) = (directories.newImage, directories.image)
    if order.pass == .live {
      image.remove()
      // An image that is replaced hands over its unused space when it is set aside.
      let inherited = former.isMounted ? try DiskRoom(path: former.mountPoint).freeBytes() : 0
      let bytes = try VolumeImage.fileBytes(for: order.volume.bytes)
      try room.require(max(bytes - inherited, order.snapshot.bytes), for: "the volume's capacity")
      try image.format(for: order.volume.bytes)
      if try room.fits(bytes) { try image.reserve(for: order.volume.bytes) }
    }
    try image.mount()
    try VolumeScratch.confine(image.mountPoint)
    return image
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
