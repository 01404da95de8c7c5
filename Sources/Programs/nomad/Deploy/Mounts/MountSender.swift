import Archive
import Base
import Compose
import HTTP
import Workload

/// Makes the bundles of a checkout's mounts. A mount has up to two: one of the files that every clone has, and one of
/// the others, which belongs to the checkout that has brought it.
///
/// One deploy converts its files several times, so this keeps what it has read.
final class MountSender: ComposeSender {
  /// What a mount has become in the last conversion.
  struct Sent {
    /// The path on this machine.
    var path: String
    var references: [String] = []
    /// The bundles among those that were made here.
    var bundles: [FileBundle] = []
    /// The paths of their files, as `FilePack.Entry` has them.
    var names: Set<String> = []
    /// See `MountListing.ignored`.
    var ignored: [String] = []
    /// See `PrivateInputs.claims`.
    var claim: PrivateInputs.Claim?
    /// Whether that replaces what another checkout has brought.
    var isTakenFromOthers: Bool = false
  }

  private(set) var sent: [String: Sent] = [:]
  /// By source, a folder that was left out as data.
  private(set) var dataFolders: [String: String] = [:]
  let choices: MountChoices
  let salt: String
  let disk: any LocalFiles
  let workplace: Workplace

  private let running: RunningApplication
  private var known: [String: [String: Bool]?] = [:]
  private var listings: [ComposeBundle: MountListing] = [:]
  private var results: [ComposeBundle: Sent] = [:]

  init(_ workplace: Workplace, _ running: RunningApplication, choices: MountChoices) {
    self.workplace = workplace
    self.running = running
    self.choices = choices
    disk = workplace.files
    salt = running.record.salt.isEmpty ? workplace.newSalt : running.record.salt
  }

  /// Call it before each conversion.
  func begin() {
    sent = [:]
    dataFolders = [:]
  }

  /// What cannot be listed is reported by `send`.
  func hasFiles(in mount: ComposeBundle) -> Bool { (try? listing(of: mount))?.hasFiles ?? true }

  /// Whether every clone has files in a folder, which a volume in its place would lack.
  func hasCommittedFiles(in source: String) -> Bool {
    let mount = ComposeBundle(source: source, path: workplace.host.path(ofKey: source), isWritable: true)
    // A volume does not depend on this machine's folder, so one that cannot be listed has nothing for it.
    return (try? listing(of: mount))?.committed.contains { $0.entry.size > 0 && !$0.path.hasSuffix("/.gitignore") }
      == true
  }

  func send(_ mount: ComposeBundle) throws -> [String] {
    let listing = try listing(of: mount)
    let result = try results[mount] ?? bundle(mount, listing)
    results[mount] = result
    sent[mount.source] = result
    return result.references
  }

  private func listing(of mount: ComposeBundle) throws -> MountListing {
    let path = workplace.host.resolve(mount.path)
    if known[mount.source] == nil {
      known[mount.source] = .some(mount.source.first == "." ? try workplace.listed(path) : [:])
    }
    let kept = choices.kept.filter { $0.hasPrefix(mount.source + "/") }.map { String($0.dropFirst(mount.source.count)) }
    let secrets = workplace.secretFiles.filter { $0.hasPrefix(mount.path + "/") }.map {
      String($0.dropFirst(mount.path.count))
    }
    let listing =
      try listings[mount]
      ?? MountListing(
        of: mount, at: path, known: known[mount.source] ?? nil, withheld: Set(kept + secrets),
        takesData: choices.copied.contains(mount.source), on: disk)
    listings[mount] = listing
    dataFolders[mount.source] = listing.dataFolders.first
    return listing
  }

  private func bundle(_ mount: ComposeBundle, _ listing: MountListing) throws -> Sent {
    let former = running.mounts.first { $0.source == mount.source && !$0.bundles.isEmpty }?.bundles ?? []
    let oldClaim = running.privateInputs.claims[Self.claimKey(of: mount.source)]
    var result = Sent(path: workplace.host.resolve(mount.path), claim: oldClaim)
    // Docker leaves an empty folder in the place of a missing source.
    let kind = disk.examine(result.path)?.kind
    let isLacking = kind == nil || (kind == .folder && disk.names(in: result.path)?.isEmpty == true)
    if !former.isEmpty, isLacking || choices.kept.contains(mount.source) {
      result.references = former
      return result
    }
    func add(_ files: [MountListing.File], tag: String) throws -> String {
      let name =
        "\(MountedFiles.namePrefix)\(ApplicationSecrets.hash(running.name + " " + mount.source).prefix(16)):\(tag)"
      let bundle = try FileBundle(files, name: name, salt: salt, from: disk)
      result.bundles.append(bundle)
      result.names.formUnion(files.map(\.entry.path))
      result.references.append(bundle.saved.image.reference.text)
      return bundle.saved.image.reference.digest
    }
    result.ignored = listing.ignored
    let isForeign = oldClaim?.owners.contains(workplace.claimant) == false
    if listing.uncommitted.isEmpty {
      if isForeign { result.references = former.filter { $0.contains(":uncommitted@") } } else { result.claim = nil }
    } else {
      let names = ApplicationSecrets.hash(salt + listing.uncommitted.map(\.entry.path).joined(separator: " ")).prefix(8)
      let hash = String(names + (try add(listing.uncommitted, tag: "uncommitted")).prefix(8))
      if hash != oldClaim?.hash {
        result.claim = PrivateInputs.Claim(hash: hash, owners: [workplace.claimant], isComposeFile: false)
        // A pipeline has no copies for development, but it may lack a file.
        result.isTakenFromOthers = isForeign && !(workplace.isPipeline && oldClaim?.hash.hasPrefix(names) == true)
      }
    }
    var committed = listing.committed
    if kind == .folder {
      // The engine cannot make a mount's point in a read-only folder.
      committed += (mount.mountPoints.merging(["": true]) { $1 }).filter { point in
        point.key.isEmpty || disk.examine(result.path + point.key) == nil || mount.covered.contains(point.key)
      }.map { name, isFolder in
        (FilePack.Entry(isFolder ? .folder : .file, mode: 0o644, size: 0, path: FilePack.escaped(Array(name.utf8))), "")
      }
    }
    if !committed.isEmpty { _ = try add(committed, tag: "committed") }
    return result
  }

  /// It differs from the path of any file.
  static func claimKey(of source: String) -> String { "mount:" + source }
}
