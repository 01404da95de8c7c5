import Archive
import Base
import Client
import Crypto
import Glibc
import HTTP
import Workload

/// What a task wants of a tree.
struct TreeMount: Sendable {
  let task: TaskID
  let place: KeptPlace
  /// The ID of the task's image.
  let image: String
  /// The task's templates, if they are the source.
  let files: [TaskSpecification.File]
  /// Owns the files of bundles and of templates.
  let owner: uid_t
  /// The replica's own folders inside, as paths from the tree's root. The image's files there are not copied.
  let hidden: [String]
  /// Tells apart those who put the files of different images into one tree.
  let provider: String
  /// Begins the names of the trees of a replica's own folder. It is empty for those that all replicas share.
  let family: String
  /// Whether the release wins where the service has changed a file too. A deploy has asked about that.
  var replacesWrittenFiles: Bool

  /// The `provider` of services that have the same files.
  static let everybody: String = "*"

  /// `user` is that of the container.
  init(_ place: KeptPlace, of task: TaskSpecification, image: String, user: String = "") {
    self.task = task.id
    self.place = place
    self.image = image
    files = if case .templates = place.source { task.files } else { [] }
    owner = TreeWriter.owner(for: user)
    hidden = task.keptPaths.filter(\.isOwn).compactMap { $0.destination.path(below: place.destination) }
      .filter { !$0.isEmpty }.sorted()
    let own: String = "\(task.directoryOwner.task):\(place.destination)"
    provider = [.mixed, .guest].contains(place.kept.kind) ? FilePack.escaped(Array(own.utf8)) : Self.everybody
    // Several services have their scratch folders in the volume of their sources.
    let path: String = place.kept.kind == .scratch ? own : place.destination
    family = place.isOwn ? KeptVolume.entry(for: path, ofReplica: task.service?.index ?? 0) + "." : ""
    replacesWrittenFiles = task.service?.isRollback != true
  }

  /// Whether it has files for the tree.
  var fills: Bool { place.kept.kind != .guest }

  /// Stands for those files.
  var edition: String {
    let parts: [String]
    switch place.source {
    case .image: parts = [String(image.trimmingPrefix("sha256:")), place.destination] + hidden
    case .bundles(let references): parts = references.map(\.digest)
    case .templates(let folder):
      parts = files.filter { ($0.path + "/").hasPrefix(folder + "/") }.map { file in
        (Digest.sha256.of(Array(file.path.utf8.dropFirst(folder.utf8.count)) + [0] + file.bytes) ?? []).hexadecimal
      }
    }
    return ([provider] + parts).map { FilePack.escaped(Array($0.utf8)) }.joined(separator: " ")
  }

  /// Whether a tree that gets this edition no longer has the other.
  func supersedes(edition other: String) -> Bool {
    let providers: [Substring] = [edition, other].map { $0.prefix { $0 != " " } }
    return providers[0] == providers[1] || providers.contains(Self.everybody[...])
  }
}

/// A container that has a tree mounted, or is about to.
struct TreeUser: Sendable {
  /// See `SourceTree.root`.
  let root: String
  /// Nil if its task is not known.
  let mount: TreeMount?
  /// The paths in a manifest at or above its other mounts. The kernel would take a mount from the container if its
  /// point were replaced or removed.
  var mountPoints: Set<String> = []

  /// Followed by a path in a container, it is the label that has the `root` there.
  static let labelPrefix: String = "nomadd.tree:"
}

extension TreeUser {
  /// `targets` are those of all the container's mounts.
  init(root: String, mount: TreeMount?, at destination: String, beside targets: [String]) {
    self.init(root: root, mount: mount)
    for inner in targets.compactMap({ $0.path(below: destination) }) {
      var path: String = "/" + SourceTree.rootName
      for part in inner.pathParts {
        path += "/" + FilePack.escaped(Array(part.utf8))
        mountPoints.insert(path)
      }
    }
  }
}

extension KeptPlace {
  var volume: KeptVolume { KeptVolume(directory: directory) }
}

extension TaskSpecification {
  /// The name in its volume of a replica's own folder, if that is a plain one.
  func entry(of place: KeptPlace) -> String { KeptVolume.entry(for: place.destination, ofReplica: service?.index ?? 0) }

  /// Adds the labels for the trees among `mounts` to a request to create a container.
  func addingTrees(among mounts: [TaskMount], to body: JSONValue) -> JSONValue {
    guard !keptPaths.isEmpty, var result: JSONObject = body.object else { return body }
    var labels: JSONObject = result["Labels"]?.object ?? JSONObject()
    for mount in mounts where keptPaths.contains(where: { $0.destination == mount.destination }) {
      guard mount.source.hasSuffix("/" + SourceTree.rootName) else { continue }
      labels[TreeUser.labelPrefix + mount.destination] = .string(mount.source)
    }
    result["Labels"] = .object(labels)
    return .object(result)
  }
}
