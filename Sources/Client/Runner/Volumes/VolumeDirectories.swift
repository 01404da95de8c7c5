import Base
import Client
import Glibc
import Reactor
import Workload

/// The directories of one volume below `host_volumes_dir`. Nothing here deletes a copy that tasks have used.
struct VolumeDirectories: Sendable {
  let parent: String
  /// A UUID.
  let id: String

  static func work(in parent: String) -> String { parent + "/.work" }

  var home: String { "\(parent)/\(id)" }
  /// Takes the place of `home` for a volume with a capacity. No task can make a directory of this name.
  var image: VolumeImage { VolumeImage(directory: home + ".xfs") }
  /// Takes the place of `copy` likewise.
  var newImage: VolumeImage { VolumeImage(directory: scratch + "/xfs") }
  /// Only the agent can enter it.
  var scratch: String { "\(Self.work(in: parent))/\(id)" }
  /// The copy that is being made. Snapshots have this name as their top, which keeps the volume's own owner and mode.
  var copy: String { scratch + "/data" }
  /// Holds the ID of the operation whose copy is complete and on the disk.
  var receipt: String { scratch + "/complete" }

  /// Whether the operation's copy is complete, and not adopted yet.
  func hasCopy(of operation: String) -> Bool {
    FileBytes.read(receipt) == operation && FileTree.isDirectory(newImage.capacity == nil ? copy : newImage.directory)
  }

  /// Undoes `adopt`, which has set the volume's directory aside at `formerPath`, unless that is empty.
  func reinstate(_ formerPath: String, wasImage: Bool) throws {
    _ = try retire()
    guard !formerPath.isEmpty else { return }
    let capacity = wasImage ? VolumeImage(directory: formerPath).capacity : nil
    guard unsafe rename(formerPath, wasImage ? image.directory : home) == 0 else {
      throw VolumeFailure(cannot: "rename \(formerPath)")
    }
    guard let capacity else { return }
    try image.attach()
    try image.reserve(for: capacity)
  }

  /// Makes the copy the volume's directory. Precondition: `hasCopy`.
  func adopt() throws -> VolumeProgress {
    let capacity = newImage.capacity
    let (source, target) = capacity == nil ? (copy, home) : (newImage.directory, image.directory)
    defer { newImage.detach() }
    if capacity != nil { try newImage.attach() }
    let former = current
    var progress = try retire()
    do {
      if let capacity { try newImage.reserve(for: capacity) }
      guard unsafe rename(source, target) == 0 else { throw VolumeFailure(cannot: "rename \(source)") }
    } catch {
      if unsafe rename(progress.formerPath, former) == 0, let capacity = image.capacity {
        newImage.remove()
        try image.attach()
        try image.reserve(for: capacity)
      }
      throw error
    }
    try flush()
    HostSystem.removeTree(scratch)
    progress.path = capacity == nil ? home : image.data
    progress.result?.bytes = capacity ?? 0
    return progress
  }

  /// Makes `image`, with `capacity_max` if that fits the disk, or else with `capacity_min`. `makeData` must create the
  /// directory at its argument.
  func createImage(for volume: HostVolumeConfig, makeData: (String) throws -> Void) throws {
    let room = DiskRoom(path: parent)
    defer {
      newImage.detach()
      HostSystem.removeTree(scratch)
    }
    do {
      let takesMax = try room.fits(VolumeImage.fileBytes(for: volume.bytesMax)) || volume.bytesMin == 0
      let capacity = takesMax ? volume.bytesMax : volume.bytesMin
      try room.require(VolumeImage.fileBytes(for: capacity), for: "the capacity")
      try newImage.format(for: capacity)
      try newImage.reserve(for: capacity)
      try makeData(newImage.data)
      try newImage.limit(to: capacity)
    } catch {
      throw VolumeFailure("\(error), or leave out capacity_min and capacity_max for a folder without a limit")
    }
    guard unsafe rename(newImage.directory, image.directory) == 0 else {
      throw VolumeFailure(cannot: "rename \(newImage.directory)")
    }
    try flush()
  }

  private var current: String { image.exists ? image.directory : home }

  func flush() throws {
    let directory = unsafe open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    defer { close(directory) }
    guard fsync(directory) == 0 else { throw VolumeFailure(cannot: "write \(parent)") }
  }

  /// Gives the volume's directory, if there is one, a name under which nothing uses it. With `abandonedAt`, it also
  /// tells whether anything in it has changed since.
  func retire(abandonedAt: WallTime? = nil) throws -> VolumeProgress {
    var progress = VolumeProgress()
    progress.result = VolumeSnapshot()
    guard FileTree.status(current) != nil else { return progress }
    let isImage = image.exists
    if let abandonedAt { progress.hasChanged = mayHaveChanged(isImage ? image.data : home, since: abandonedAt) }
    let last = FileTree.numbers(in: parent, after: id + ".former-").last ?? 0
    progress.formerPath = "\(home).former-\(last + 1)"
    guard unsafe rename(current, progress.formerPath) == 0 else { throw VolumeFailure(cannot: "rename \(home)") }
    if isImage { VolumeImage(directory: progress.formerPath).detach(shrinking: true) }
    return progress
  }

  /// True also if that cannot be found out before the leader gives up on the call.
  private func mayHaveChanged(_ path: String, since time: WallTime) -> Bool {
    let limit = Loop.monotonicNow() + .seconds(40)
    let words = ["find", path, "-newermt", "@\(time.unixSeconds)", "-printf", "changed", "-quit"]
    let find = try? ProgramCall(tool: words) {
      if Loop.monotonicNow() > limit { throw VolumeFailure("too many files") }
    }
    return find?.isSuccess != true || find?.errors.isEmpty == false
  }
}
