import Base
import Client
import Crypto
import Glibc
import Reactor
import Workload

/// A `VolumeImage` with DRBD between its file and its file system.
///
/// The image's directory also has DRBD's metadata and the lineage. It is hidden by renaming it to `ID.mirror`, which
/// works while it is mounted and frozen. The last order lies beside it, so that it outlasts a restore.
struct MirroredImage: MirrorDevice {
  let directories: VolumeDirectories
  /// The volume's capacity in bytes.
  private let capacity: Int64
  private let drbd: DRBD

  /// The order is written over its predecessor, which needs no room on a full disk.
  private static let orderBytes: Int = 4096

  init(_ directories: VolumeDirectories, slot: Int, capacity: Int64) {
    self.directories = directories
    self.capacity = capacity
    drbd = DRBD(id: directories.id, slot: slot)
  }

  /// Nil if the node has never had a part in the volume's mirror.
  init?(existingIn directories: VolumeDirectories, capacity: Int64 = 0) {
    guard FileTree.status(directories.mirrorOrder) != nil else { return nil }
    self.init(directories, slot: Self.order(in: directories)?.mirror.slot ?? 0, capacity: capacity)
  }

  private var hidden: VolumeImage { VolumeImage(directory: directories.home + ".mirror") }
  private var image: VolumeImage { directories.image.exists ? directories.image : hidden }
  private var metadata: String { image.directory + "/drbd" }
  private var lineageFile: String { image.directory + "/lineage" }

  // MARK: Orders

  var storedOrder: MirrorOrder? { Self.order(in: directories) }

  private static func order(in directories: VolumeDirectories) -> MirrorOrder? {
    FileBytes.read(directories.mirrorOrder).flatMap { try? MirrorOrder(workerLine: String($0.prefix { $0 != "\n" })) }
  }

  func store(_ order: MirrorOrder) throws {
    let line: [UInt8] = order.workerLine
    let padding: [UInt8] = Array(repeating: UInt8(ascii: "\n"), count: max(0, Self.orderBytes - line.count))
    guard FileBytes.overwriteInPlace(directories.mirrorOrder, with: line + padding) else {
      throw VolumeFailure(cannot: "write \(directories.mirrorOrder)")
    }
    try DiskSync.files(directories.mirrorOrder, directories.parent)
  }

  func observe() throws -> MirrorCopy {
    var copy: MirrorCopy = MirrorCopy()
    copy.place = directories.image.exists ? .volume : hidden.exists ? .hidden : .nowhere
    copy.lineage = FileBytes.read(lineageFile) ?? ""
    copy.isMounted = image.isMounted
    copy.path = directories.image.data
    try drbd.describe(&copy)
    return copy
  }

  // MARK: DRBD

  func allocate() throws {
    let bytes: Int = try Int(VolumeImage.fileBytes(for: capacity))
    let status: stat? = FileTree.status(hidden.file)
    guard hidden.capacity != capacity || (status?.st_blocks ?? 0) * 512 < bytes else { return }
    VolumePlugins.makeDirectories(hidden.mountPoint)
    guard unsafe chmod(hidden.directory, 0o711) == 0 else { throw VolumeFailure(cannot: "create \(hidden.directory)") }
    try enlarge(to: capacity)
    guard hidden.capacity != capacity else { return }
    guard FileBytes.replaceAtomically(hidden.capacityFile, with: Array("\(capacity)".utf8)) else {
      throw VolumeFailure(cannot: "write \(hidden.capacityFile)")
    }
    try DiskSync.files(hidden.capacityFile, hidden.directory, directories.parent)
  }

  /// DRBD's bitmap has one bit for each 4 KiB, and the rest of its metadata takes 36 KiB.
  private func enlarge(to capacity: Int64) throws {
    try image.reserve(for: capacity)
    let bytes: Int64 = try (VolumeImage.fileBytes(for: capacity) >> 35 + 2) << 20
    try DRBD.run(["fallocate", "--length", "\(bytes)", metadata])
    for file in [image.file, metadata] {
      let loops: String = try DRBD.run(["losetup", "--noheadings", "--output", "NAME", "--associated", file])
      for loop in loops.split(separator: "\n") { try DRBD.run(["losetup", "--set-capacity", String(loop)]) }
    }
  }

  func attach(anew: Bool) throws {
    if anew {
      try setLineage("")
      try enlarge(to: capacity)
    }
    try drbd.attach(image.file, metadata: metadata, anew: anew)
  }

  func setLineage(_ lineage: String?) throws {
    if lineage == "" {
      for file in [lineageFile, metadata] { unsafe unlink(file) }
      return try DiskSync.files(image.directory)
    }
    guard let text: String = lineage ?? SecureRandom.uuid(),
      FileBytes.replaceAtomically(lineageFile, with: Array(text.utf8))
    else { throw VolumeFailure(cannot: "write \(lineageFile)") }
    try DiskSync.files(lineageFile, image.directory)
  }

  func detach() throws { try drbd.detach() }
  func connect(_ link: MirrorLink, yielding: Bool) throws { try drbd.connect(link, yielding: yielding) }
  func disconnect(_ link: MirrorLink) throws { try drbd.disconnect(link) }
  func setGuard(_ isOn: Bool) throws { try drbd.setGuard(isOn) }
  func promote(declaring: Bool) throws { try drbd.promote(declaring: declaring) }
  func demote() throws { try drbd.demote() }

  // MARK: The file system

  func setHidden(_ isHidden: Bool) throws {
    let names: [String] = [directories.image.directory, hidden.directory]
    guard unsafe rename(names[isHidden ? 0 : 1], names[isHidden ? 1 : 0]) == 0 else {
      throw VolumeFailure(cannot: "rename \(image.directory)")
    }
    try directories.flush()
  }

  func killUsers() throws { if image.isMounted { try MountUsers(of: image.mountPoint).kill() } }

  func mount(plain: Bool) throws {
    if !plain { try DRBD.run(["mount", "--no-mtab", "-t", "xfs", drbd.device, image.mountPoint]) }
    try image.attach()
  }

  /// The unmounting does not wait for other namespaces, so it may leave pages unwritten.
  func unmount() throws {
    guard image.isMounted else { return }
    // On a disk that has failed, nothing can be saved any more.
    try? DiskSync.fileSystem(of: image.mountPoint)
    image.detach()
  }

  func setAside() throws { _ = try directories.retire(because: .left) }
  func erase() throws { hidden.remove() }

  // MARK: Other work on the volume

  /// Leaves an ordinary image in the volume's place, which is then to be set aside. Returns its former state.
  func dissolve() throws -> MirrorCopy {
    let copy: MirrorCopy = try observe()
    guard copy.place != .nowhere else { return copy }
    if copy.isPrimary {
      try killUsers()
      try setGuard(false)
      try unmount()
      try demote()
    }
    try detach()
    try setLineage("")
    if copy.place == .hidden { try setHidden(false) }
    return copy
  }

  /// Grows the device below the file system. The mirror follows when the leader tells it the new capacity.
  func growDevice() throws {
    try enlarge(to: capacity)
    if let link: MirrorLink = storedOrder?.link, try observe().connection != .none { try disconnect(link) }
    try drbd.resize()
  }
}

extension VolumeDirectories {
  /// See `MirroredImage.storedOrder`.
  var mirrorOrder: String { home + ".order" }

  /// Nil unless only the leader's order may mount the volume, because another node may have taken it over.
  func mirroredImage(capacity: Int64 = 0) -> MirroredImage? {
    let image: MirroredImage? = MirroredImage(existingIn: self, capacity: capacity)
    return [.plain, .discard].contains(image?.storedOrder?.role) ? nil : image
  }

  /// Unmounts new data that has taken the place of a mirrored volume, which the mirror knows nothing of.
  func withholdIfMirrored() {
    if mirroredImage() != nil, FileTree.status(image.directory + "/lineage") == nil { image.detach() }
  }

  /// Keeps orders about the mirrors of these volumes from running beside other changes of their directories. Unless it
  /// `waits`, the result is nil while something else is at work.
  @discardableResult
  static func lockingMirrors<Value>(of all: [VolumeDirectories], waits: Bool = true, _ body: () throws -> Value) throws
    -> Value?
  {
    var locks: [Int32] = []
    defer { for lock in locks { close(lock) } }
    for volume in all.sorted(by: { $0.id < $1.id }) where !waits || FileTree.status(volume.mirrorOrder) != nil {
      VolumePlugins.makeDirectories(work(in: volume.parent))
      let lock: Int32 = unsafe open(volume.scratch + ".mirror.lock", O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
      guard lock >= 0 else { throw VolumeFailure(cannot: "write to \(volume.parent)") }
      locks.append(lock)
      guard flock(lock, waits ? LOCK_EX : LOCK_EX | LOCK_NB) == 0 else { return nil }
    }
    return try body()
  }
}
