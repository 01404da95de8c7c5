import APIClient
import Base
import Daemon
import Descriptors
import Durable
import Flags
import Reactor
import Runner
import Server
import State
import Workload

/// The repository from which a cluster is rebuilt. Nothing here writes to it.
struct RebuildSource {
  let repository: BackupRepository
  private let region: String

  /// Throws unless the repository opens.
  init(_ flags: Flags) throws {
    var repository = BackupRepository()
    repository.location = flags.arguments[0]
    repository.password = environment("RESTIC_PASSWORD") ?? ""
    if let path = flags.ifGiven("password-file", flags.string) {
      do throws(SystemError) {
        let bytes = try readFile(path, bytesMax: 1 << 20)
        // A repository may have a password that is no UTF-8, such as random bytes, but none with a NUL.
        let text = bytes.contains(0) ? try savedText(bytes, of: path) : String(decoding: bytes, as: UTF8.self)
        repository.password = text.trimmed()
      } catch {
        throw StartFailure(sentence: "cannot read the password: \(error.text)")
      }
    }
    guard !repository.password.isEmpty else {
      throw FlagError.misuse("give the repository's password with --password-file or RESTIC_PASSWORD")
    }
    for name in BackupRepository.credentialNames where repository.location.hasPrefix("s3:") {
      repository.credentials[name] = environment(name)
    }
    if let text = repository.error { throw FlagError.misuse(text) }
    self.repository = try Self.withCache { cache in
      try repository.opened { try Restic($0, cache: cache, check: {}).open(creating: false) }
    }
    region = flags.ifGiven("region", flags.string) ?? "global"
  }

  /// The host has no data directory yet, and a rebuild that fails must leave none.
  private static func withCache<Value>(_ body: (ResticCache) throws -> Value) throws -> Value {
    try ResticCache.temporary(in: environment("TMPDIR") ?? "/tmp", body)
  }

  /// The saved state whose ID begins with `prefix`; without one, the newest of the repository's writer.
  func state(_ prefix: String) throws -> [UInt8] {
    try Self.withCache { try state(prefix, from: Restic(repository.forState, cache: $0) {}) }
  }

  private func state(_ prefix: String, from restic: Restic) throws -> [UInt8] {
    let states = try restic.snapshots(host: StateOrigin.host(of: region), within: .minutes(10))
    guard !states.isEmpty else {
      throw StartFailure(sentence: "the repository has no state of the region \(region.quoted); name one with --region")
    }
    guard let found = StateOrigin.newest(among: states.filter { $0.id.hasPrefix(prefix) }) else {
      let last = states.suffix(10).map { "  \($0.id.prefix(8))  \($0.time.inWholeSeconds)" }
      throw StartFailure(sentence: "the repository has no such state; its last are\n" + last.joined(separator: "\n"))
    }
    printNote("Fetching the cluster's state \(found.id.prefix(8)) of \(found.time.inWholeSeconds).")
    return try restic.download(found.id)
  }

  /// Gives the local client all images that the repository has. Returns a line for each missing one that a job uses.
  func restoreImages(of state: StateStore, usedBy jobs: [JobView], into client: String) throws -> [String] {
    try Self.withCache { try restoreImages(of: state, usedBy: jobs, into: client, cache: $0) }
  }

  private func restoreImages(of state: StateStore, usedBy jobs: [JobView], into client: String, cache: ResticCache)
    throws -> [String]
  {
    let images = PushedImage.all(in: state).filter(\.isWellFormed)
    guard !images.isEmpty else { return [] }
    let folder = BlobStore.path(in: ClientStorage.taskRecords(in: client))
    makeDirectories(above: folder + "/blob")
    // A client that finds files but no identity would warn that it has lost one.
    if !fileExists(client + "/client-state") {
      _ = try ClientStorage(directory: client).load(machineID: HostSystem.machineID ?? "")
    }
    let blobs = ResticBlobs(region: region, directory: folder) { [repository] in
      try Restic(repository.forState, cache: cache) {}
    }
    let saved = try blobs.snapshots()
    let live = Set(jobs.map { [$0.namespace, $0.id] })
    let used = Set(PushedImage.used(in: state) { live.contains([$0.namespace, $0.id]) })
    var losses: [String] = []
    // Former builds come last, because the disk may not hold them all.
    for image in images.filter(used.contains) + images.filter({ !used.contains($0) }) {
      let lacking = zip(image.files, image.blobs).filter { !fileExists("\(folder)/\($0.0)") }
      let isSaved = lacking.allSatisfy { saved[$0.0] != nil }
      guard !lacking.isEmpty, isSaved || used.contains(image) else { continue }
      do {
        guard isSaved else { throw SpoolError("it is not in the repository; run '\(image.reference.pushCommand)'") }
        printNote("Fetching the image \(image.name) (\(image.reference.digest.prefix(12))).")
        for (file, blob) in lacking where !fileExists("\(folder)/\(file)") {
          try blobs.restore(blob, from: saved[file] ?? "", to: "\(folder)/\(file)")
        }
      } catch {
        losses.append("image \(image.name): \(error)")
      }
    }
    return losses
  }
}

extension WallTime {
  var inWholeSeconds: String { CalendarTime(clamping: unixSeconds).text + "Z" }
}
