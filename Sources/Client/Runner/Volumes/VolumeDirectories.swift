import Base
import Client
import Glibc
import Reactor
import Workload

/// The directories of one volume below `host_volumes_dir`. Only `erase` deletes a copy that tasks have used.
struct VolumeDirectories: Sendable {
  let parent: String
  /// A UUID.
  let id: String

  static func work(in parent: String) -> String { parent + "/.work" }

  /// Shared by all volumes. It lies outside `work`, which is swept.
  var resticCache: ResticCache { ResticCache(at: parent + "/.restic") }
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
    _ = try retire(because: .replaced)
    try install(formerPath, wasImage: wasImage)
  }

  /// Makes a former copy the volume's directory, and sets aside what that has now.
  func revive(_ copy: FormerCopy, wasImage: Bool) throws -> VolumeProgress {
    let copies: FormerCopies = FormerCopies(in: parent)
    let path: String = copies.path(of: copy)
    guard FileTree.isDirectory(path) else { throw VolumeFailure("\(copy.name) is no longer there") }
    let hadImage: Bool = image.exists
    var progress: VolumeProgress = try retire(because: .replaced)
    do { try install(path, wasImage: wasImage) } catch {
      try reinstate(progress.formerPath, wasImage: hadImage)
      throw error
    }
    try flush()
    copies.erase(copy)
    progress.path = wasImage ? image.data : home
    progress.result?.bytes = image.capacity ?? 0
    return progress
  }

  private func install(_ formerPath: String, wasImage: Bool) throws {
    guard !formerPath.isEmpty else { return }
    defer { withholdIfMirrored() }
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
    defer {
      newImage.detach()
      withholdIfMirrored()
    }
    if capacity != nil { try newImage.attach() }
    let former = current
    var progress = try retire(because: .replaced)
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
  func retire(because reason: FormerCopy.Reason, abandonedAt: WallTime? = nil) throws -> VolumeProgress {
    var progress = VolumeProgress()
    progress.result = VolumeSnapshot()
    let mirrored: MirrorCopy? = try MirroredImage(existingIn: self)?.dissolve()
    let isIncomplete: Bool = mirrored?.place == .hidden && mirrored?.disk == .behind
    // Only a file system that is mounted can tell its last write, and give its unused blocks back.
    if mirrored?.isMounted == true { try image.mount() }
    guard FileTree.status(current) != nil else { return progress }
    let isImage = image.exists
    if let abandonedAt {
      progress.lastWrite = lastWrite(in: isImage ? image.data : home)
      progress.hasChanged = progress.lastWrite.map { $0 > abandonedAt } ?? true
    }
    let last = FileTree.numbers(in: parent, after: id + ".former-").last ?? 0
    progress.formerPath = "\(home).former-\(last + 1)"
    guard unsafe rename(current, progress.formerPath) == 0 else { throw VolumeFailure(cannot: "rename \(home)") }
    if isImage { VolumeImage(directory: progress.formerPath).detach(shrinking: true) }
    FormerCopies(in: parent).note(progress.formerPath, isIncomplete ? .incomplete : reason)
    return progress
  }

  /// Nil if that cannot be found out before the leader gives up on the call.
  private func lastWrite(in path: String) -> WallTime? {
    let limit: Instant = Loop.monotonicNow() + .seconds(40)
    var newest: Int?
    do {
      try FileTree.walk(BytePath(path)) { _, status, _ in
        if Loop.monotonicNow() > limit { throw VolumeFailure("too many files") }
        if let status {
          newest = max(
            newest ?? 0, Int(Int32(clamping: status.st_mtim.tv_sec)) * 1_000_000_000 + status.st_mtim.tv_nsec)
        }
      }
    } catch {
      return nil
    }
    return newest.map { WallTime(unixNanoseconds: Int64($0)) }
  }

  /// Sets the volume aside for `FormerCopy.lifetime`, as well as its older copies. Returns the path of its own copy,
  /// which is empty if there was nothing to keep.
  func setAside() throws -> String {
    let copies: FormerCopies = FormerCopies(in: parent)
    for copy in copies.all where copy.volumeID == id && copy.reason != .deleted {
      copies.note(copies.path(of: copy), .deleted)
    }
    return try unsafe rmdir(home) == 0 ? "" : retire(because: .deleted).formerPath
  }

  /// Deletes the volume with its copies, or the one copy whose name is `id`.
  func erase() throws {
    let copies: FormerCopies = FormerCopies(in: parent)
    for copy in copies.all where copy.volumeID == id || copy.name == id { copies.erase(copy) }
    _ = try MirroredImage(existingIn: self)?.dissolve()
    image.remove()
    HostSystem.removeTree(home)
    for path in [image.directory, home] where FileTree.status(path) != nil {
      throw VolumeFailure("cannot remove all files in \(path)")
    }
  }
}
