import Base
import Client
import Glibc
import Reactor
import Workload

/// A volume with a capacity: XFS in a file whose space is reserved on the host. Its methods block, and can be repeated.
///
/// Tasks get a directory inside the file system. So their path does not exist while that is not mounted, and they
/// cannot reach the clones of a backup.
public struct VolumeImage: Sendable {
  /// Holds the file and the mount point. It can be renamed while the file is mounted.
  let directory: String

  /// The sizes that can be enforced, in bytes.
  static let capacities: ClosedRange<Int64> = (1 << 20)...(1 << 50)

  var file: String { directory + "/image" }
  var mountPoint: String { directory + "/mount" }
  var data: String { mountPoint + "/data" }
  var clones: String { mountPoint + "/clones" }
  /// Takes up what the file system offers beyond the capacity. Not every kernel has XFS's quotas.
  private var padding: String { mountPoint + "/padding" }
  var capacityFile: String { directory + "/capacity" }

  var exists: Bool { FileTree.isDirectory(directory) }
  /// In bytes; nil until `limit` has succeeded.
  var capacity: Int64? { FileBytes.read(capacityFile).flatMap { Int64($0) } }
  var isMounted: Bool { FileTree.status(mountPoint).map { $0.st_dev != FileTree.status(directory)?.st_dev } ?? false }

  /// The capacity in bytes of the volume whose tasks get `path`; nil if it has none.
  public static func capacity(ofVolumeAt path: String) -> UInt64? {
    guard path.hasSuffix(".xfs/mount/data") else { return nil }
    return VolumeImage(directory: String(path.dropLast("/mount/data".count))).capacity.map { UInt64(clamping: $0) }
  }

  /// The size of the file.
  static func fileBytes(for capacity: Int64) throws -> Int64 {
    guard capacities.contains(capacity) else { throw VolumeFailure("a capacity must be from 1MiB to 1PiB; change it") }
    return HostVolumeConfig.imageBytes(for: capacity)
  }

  /// Replaces whatever is there with an empty file system, which is mounted, but neither reserved nor limited.
  func format(for capacity: Int64) throws {
    guard geteuid() == 0 else { throw VolumeFailure("a capacity needs an agent that runs as root; start it as root") }
    try ProgramCall.require("mkfs.xfs", package: "xfsprogs")
    let bytes = try Self.fileBytes(for: capacity)
    remove()
    VolumePlugins.makeDirectories(mountPoint)
    guard unsafe chmod(directory, 0o711) == 0 else { throw VolumeFailure(cannot: "create \(directory)") }
    try Self.change(file) { ftruncate($0, Int(bytes)) == 0 ? 0 : errno }
    let features = Self.featureOptions(usage: ProgramCall(["mkfs.xfs"], within: .seconds(30)).errors)
    // By default, XFS would set 128 KiB aside for each page that is overwritten while a clone exists.
    try Self.run(["mkfs.xfs", "-q", "-K"] + features + ["-s", "size=4096", "-d", "cowextsize=1", file])
    try mount()
  }

  /// The features that Linux 5.15 has, the oldest kernel of a supported distribution.
  private static let features: Set<Substring> = [
    "crc", "finobt", "reflink", "inobtcount", "bigtime", "projid32bit", "sparse", "ftype",
  ]

  /// A mirror or a move takes the file system to a host with another kernel, so no feature is left to the defaults.
  /// `usage` is the help of mkfs.xfs, which refuses the name of a feature that it does not list.
  static func featureOptions(usage: String) -> [String] {
    usage.split(separator: "[-").filter { "min".contains($0.prefix(1)) }.flatMap { section in
      section.dropFirst().split { $0 == "," || $0 == "]" || $0.isWhitespace }.filter { $0.hasSuffix("=0|1") }.flatMap {
        let name = $0.prefix { $0 != "=" }
        return ["-" + section.prefix(1), "\(name)=\(features.contains(name) ? 1 : 0)"]
      }
    }
  }

  /// `mount` reuses the file's loop device if a container still holds it, and frees the device after its last use.
  func mount() throws {
    if !isMounted {
      try Self.run(
        ["mount", "--no-mtab", "-t", "xfs", "-o", "loop", file, mountPoint],
        remedy: "check that the host has loop devices and XFS ('modprobe -a loop xfs')")
    }
    // Each mount keeps 5% of the blocks for XFS itself, up to this number. A small volume that has grown would
    // otherwise lose up to 20 MiB at the next boot, which is all that a failure here costs.
    ProgramCall(["xfs_io", "-x", "-c", "resblks 8192", mountPoint])
  }

  /// Mounts the file system for tasks.
  func attach() throws {
    try mount()
    guard FileTree.isDirectory(data) else { throw VolumeFailure("\(data) is missing; restore a backup") }
    HostSystem.removeTree(clones)
    // Without direct I/O the volume still works, but the host caches every page twice.
    if let device { ProgramCall(["losetup", "--direct-io=on", "/dev/\(device)"]) }
  }

  /// Takes back the space that an `fstrim` has given to the host. Turning discards off instead could not be undone, and
  /// would stay with the loop device for its next user.
  static func renewReservations(in parent: String) {
    for name in FileTree.names(in: parent) where name.hasSuffix(".xfs") {
      let image = VolumeImage(directory: "\(parent)/\(name)")
      guard image.isMounted, let status = FileTree.status(image.file), status.st_blocks * 512 < status.st_size,
        let capacity = image.capacity
      else { continue }
      // This fails while the host lacks the room, and the next call tries again.
      try? image.reserve(for: capacity)
    }
  }

  /// Allocates all blocks of the file, so that the volume stays writable on a full host.
  func reserve(for capacity: Int64) throws {
    let bytes = try Self.fileBytes(for: capacity)
    let missing = bytes - Int64(FileTree.status(file)?.st_blocks ?? 0) * 512
    if missing > 0 { try DiskRoom(path: directory).require(missing, for: "the capacity") }
    // Unlike `posix_fallocate`, the program never falls back to writing, which would race with the mounted file system.
    try Self.run(
      ["fallocate", "--length", "\(bytes)", file], remedy: "free disk space, and keep the volumes on ext4 or XFS")
  }

  /// Works while tasks use the volume. `mirrored` is for this capacity.
  func grow(to capacity: Int64, _ mirrored: MirroredImage? = nil) throws {
    try ProgramCall.require("xfs_growfs", package: "xfsprogs")
    if let mirrored {
      // The file system stays frozen until the leader's next order, which needs the lock.
      try VolumeDirectories.lockingMirrors(of: [mirrored.directories], mirrored.growDevice)
    } else {
      guard let device else { throw VolumeFailure(cannot: "find the loop device of \(file)") }
      try reserve(for: capacity)
      try Self.run(["losetup", "--set-capacity", "/dev/\(device)"])
    }
    try Self.run(["xfs_growfs", "-d", mountPoint])
    try limit(to: capacity)
  }

  /// Leaves as much free space as the data lacks to fill `capacity`.
  func limit(to capacity: Int64) throws {
    let unused = max(Self.capacities.lowerBound, capacity - Int64(FileTree.occupiedBytes(BytePath(data), without: [])))
    let excess = try Int(DiskRoom(path: mountPoint).freeBytes() - unused)
    try Self.change(padding) { descriptor in
      let size = lseek(descriptor, 0, SEEK_END)
      if excess > 0 { return posix_fallocate(descriptor, size, excess) }
      return ftruncate(descriptor, max(0, size + excess)) == 0 ? 0 : errno
    }
    guard FileBytes.replaceAtomically(capacityFile, with: Array("\(capacity)".utf8)) else {
      throw VolumeFailure(cannot: "write \(capacityFile)")
    }
    try DiskSync.files(mountPoint, capacityFile, directory)
  }

  /// Unmounts the file system. With `shrinking`, the file keeps only the blocks that are in use, if the host can.
  func detach(shrinking: Bool = false) {
    guard isMounted else { return }
    if shrinking {
      // Blocks that were freed lately can be discarded only once the log is written. A failure costs only that room.
      try? DiskSync.fileSystem(of: mountPoint)
      ProgramCall(["fstrim", "--minimum", "1MiB", mountPoint], within: .seconds(30))
    }
    HostSystem.unmount(mountPoint)
  }

  func remove() {
    detach()
    HostSystem.removeTree(directory)
  }

  /// Such as `loop3`.
  private var device: String? {
    guard isMounted, let number = FileTree.status(mountPoint)?.st_dev else { return nil }
    let (major, minor) = (number >> 8 & 0xFFF, number & 0xFF | number >> 12 & 0xFFF00)
    let lines = FileBytes.read("/sys/dev/block/\(major):\(minor)/uevent")?.split(separator: "\n") ?? []
    return lines.first { $0.hasPrefix("DEVNAME=loop") }.map { String($0.dropFirst("DEVNAME=".count)) }
  }

  /// Creates the file if need be. `body` gets its descriptor, and returns 0 or an errno.
  private static func change(_ path: String, _ body: (Int32) -> Int32) throws {
    let descriptor = unsafe open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw VolumeFailure(cannot: "open \(path)") }
    defer { close(descriptor) }
    errno = body(descriptor)
    guard errno == 0, fsync(descriptor) == 0 else { throw VolumeFailure(cannot: "resize \(path)") }
  }

  private static func run(_ command: [String], remedy: String = "check the disk") throws {
    let call = ProgramCall(command)
    guard call.isSuccess else {
      throw VolumeFailure("\(command[0]) has failed (\(call.reason.prefix(300))); \(remedy)")
    }
  }
}
