import Base
import Client
import Glibc
import Reactor
import Workload

/// Brings one volume into the repository as it was at one instant. Blocks.
///
/// Call `prepare` and `catchUp` while the tasks run, `complete` while they are paused if it `needsPause`, and then
/// `confirm` and `upload`. If one of these throws `Retry`, begin again: the capture goes on to its next method.
final class VolumeCapture {
  /// The last method never throws this.
  struct Retry: Error {}

  /// In the order of preference.
  private enum Method {
    /// restic reads a volume that nobody is writing to, and afterwards it must still be the same. restic records
    /// inodes and ctimes, so only these snapshots share the records of unchanged directories; each copy has new ones.
    case quiet
    /// A copy that shares its blocks with the volume, and so needs room only for what is overwritten meanwhile.
    case clone
    case copy
    /// restic reads the volume itself, twice. That needs no room, but the pause includes an upload.
    case direct
  }

  /// Also runs while a tool works on this volume. A clone takes up room even while another volume is being copied.
  var checkOthers: () throws -> Void = {}

  private let volume: HostVolumeConfig
  private let scratch: VolumeScratch
  private let repository: BackupRepository
  private let source: (writable: String, view: String)
  private var method = Method.quiet
  private var hasCopy = false
  private var measured = VolumeSnapshot()
  /// For `quiet` and `direct`: the result of the latest pass.
  private var snapshotID = ""
  /// The snapshots that `quiet` has made.
  private var attempts: [String] = []

  /// The least time without a change for `quiet`, and how many bytes ask for a second more. The longer restic reads,
  /// the likelier is a write that makes it all in vain.
  private static let quietSeconds: Int64 = 10, bytesPerQuietSecond: Int64 = 5_000_000

  init(_ volume: HostVolumeConfig, _ scratch: VolumeScratch, _ repository: BackupRepository) throws {
    self.volume = volume
    self.scratch = scratch
    self.repository = repository
    source = try scratch.openSource(volume.path)
  }

  var needsPause: Bool { method != .quiet }

  func prepare() throws {
    dropCopy()
    measured = try rsync.measure(source.view)
    let found: TreeFingerprint = TreeFingerprint(of: source.view)
    measured.fileBytes = found.fileBytes
    if found.wasQuiet(forSeconds: 2, before: measured.time) { measured.fingerprint = found.digest }
    let wanted: Int64 = max(Self.quietSeconds, measured.bytes / Self.bytesPerQuietSecond)
    if method == .quiet, !found.wasQuiet(forSeconds: wanted, before: measured.time) { try fallBack() }
    while try !hasRoom(for: method == .copy ? measured.bytes : 0) { try fallBack() }
    VolumePlugins.makeDirectories(parent)
    hasCopy = !readsVolume
    switch method {
    case .quiet:
      let saved: (id: String, isWhole: Bool) = try restic(check).saveLive(arguments)
      snapshotID = saved.id
      attempts.append(saved.id)
      if !saved.isWhole { measured.fingerprint = "" }
    case .clone: try rsync.clone(from: origin, to: copy)
    case .copy: try rsync.copy(.live, from: origin, to: copy, since: measured.time)
    case .direct: snapshotID = try restic(check).saveUnfinished("data")
    }
  }

  /// Much can change during a long pass. Catching up shortens the pause, and counts only if it has missed no file.
  func catchUp() throws {
    guard hasCopy, Loop.wallNow() - measured.time > .seconds(10) else { return }
    let later = try rsync.markTime(in: source.view)
    switch Result(catching: { try rsync.copy(.changed, from: origin, to: copy, since: measured.time) }) {
    case .success: measured.time = later
    case .failure(let error): if error is Retry { throw error }
    }
  }

  /// `checkTime` throws when the pause has been too long.
  func complete(checkTime: @escaping () throws -> Void) throws {
    let hurried = Rsync(scratch: scratch.path) { [self] in
      try checkTime()
      try check()
    }
    guard method == .direct else {
      for pass in [VolumeOrder.Pass.changed, .rest] {
        try hurried.copy(pass, from: origin, to: copy, since: measured.time)
      }
      return
    }
    try hurried.touchChanges(in: source.writable, since: measured.time)
    snapshotID = try restic(hurried.check).save(arguments, after: snapshotID, verifies: false).id
  }

  /// A volume that has not changed from `prepare` until now was the same during the others' pause.
  func confirm() throws {
    guard method == .quiet,
      measured.fingerprint.isEmpty || TreeFingerprint(of: source.view).digest != measured.fingerprint
    else { return }
    try fallBack()
    throw Retry()
  }

  func upload(verifies: Bool) throws -> VolumeSnapshot {
    var snapshot = VolumeSnapshot()
    snapshot.id = readsVolume ? snapshotID : try restic(check).save(arguments, verifies: false).id
    snapshot.fileBytes = measured.fileBytes
    dropCopy()
    // The lasting cache would hide the loss of an index or of a directory's record.
    if verifies { try ResticCache.temporary(in: scratch.path) { try readBack(snapshot, with: $0) } }
    snapshot.fingerprint = measured.fingerprint
    snapshot.discarded = attempts.filter { $0 != snapshot.id }
    snapshot.isVerified = verifies
    snapshot.bytes = measured.bytes
    return snapshot
  }

  /// A restore fetches many files with one request, but needs room. `verify` makes a request for each, and decides if
  /// the restore fails, which may be the disk's fault.
  private func readBack(_ snapshot: VolumeSnapshot, with cache: ResticCache) throws {
    let target: String = scratch.path + "/read-back"
    // The margin lets this give up before another volume's copy does.
    let requireRoom: (Int64) throws -> Void = { [room = scratch.room] in
      try room.require($0 + DiskRoom.reservedBytes, for: "the reading back")
    }
    do {
      defer { HostSystem.removeTree(target) }
      try requireRoom(measured.bytes)
      let restic: Restic = try Restic(repository, cache: cache) { [self] in
        try requireRoom(0)
        try check()
      }
      try restic.restore(snapshot, into: target, requireRoom: requireRoom)
    } catch is VolumeFailure {
      try Restic(repository, cache: cache, check: check).verify(snapshot.id)
    }
  }

  /// What would shorten the pause, as the start of a list of remedies; or nothing.
  var remedy: String {
    guard method == .direct else { return "" }
    if isInImage { return "make room for a clone of \(volume.name) with 'nomad volume grow', or " }
    let megabytes = (measured.bytes + DiskRoom.reservedBytes) >> 20
    return "free disk space for a copy of \(volume.name) (\(megabytes) MiB), use a volume with a capacity, or "
  }

  /// Gives the copy up before the tasks run out of space because of it.
  func checkRoom() throws {
    guard hasCopy, try !hasRoom(for: 0) else { return }
    dropCopy()
    try fallBack()
    throw Retry()
  }

  private var image: VolumeImage { scratch.directories.image }
  private var isInImage: Bool { source.writable == image.data }
  private var clonesInImage: Bool { method == .clone && isInImage }
  private var readsVolume: Bool { method == .quiet || method == .direct }
  /// Holds the `data` that restic reads.
  private var parent: String { clonesInImage ? image.clones : scratch.path + (readsVolume ? "/view" : "") }
  private var origin: String { clonesInImage ? source.writable : source.view }
  private var copy: String { parent + "/data" }
  private var rsync: Rsync { Rsync(scratch: scratch.path, check: check) }
  private var arguments: [String] { ["--host", volume.id, "--tag", "\(volume.namespace)/\(volume.name)", "data"] }

  private func restic(_ check: @escaping () throws -> Void) throws -> Restic {
    try VolumeScratch.enter(parent)
    return try Restic(repository, cache: scratch.directories.resticCache, check: check)
  }

  private func check() throws {
    try scratch.check()
    try checkRoom()
    try checkOthers()
  }

  private func hasRoom(for bytes: Int64) throws -> Bool {
    guard clonesInImage else { return try readsVolume || scratch.room.fits(bytes) }
    let margin = min(max(64 << 20, (image.capacity ?? 0) / 16), 1 << 30)
    return try DiskRoom(path: image.mountPoint).freeBytes() >= margin
  }

  private func fallBack() throws {
    guard method == .quiet else { return method = clonesInImage ? .copy : .direct }
    method = try isInImage || rsync.canClone(from: source.view) ? .clone : .copy
  }

  /// It looks in both places, because a tool may have written on after an earlier call.
  private func dropCopy() {
    hasCopy = false
    for path in [image.clones + "/data", scratch.directories.copy] { HostSystem.removeTree(path) }
  }
}
