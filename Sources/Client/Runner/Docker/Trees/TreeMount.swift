import Base
import Client
import HTTP
import Workload

/// What a task wants of a tree of sources.
struct TreeMount: Sendable {
  let task: TaskID
  let place: KeptPlace
  /// The ID of the task's image.
  let image: String
  /// The scratch folders inside, as paths from the tree's root. Their files are not copied.
  let scratch: [String]
  /// Tells apart those who put the files of different images into one tree.
  let provider: String

  /// The `provider` of services that have the same files.
  static let everybody: String = "*"

  init(_ place: KeptPlace, of task: TaskSpecification, image: String) {
    self.task = task.id
    self.place = place
    self.image = image
    scratch = task.scratchFolders.compactMap { $0.path(below: place.destination) }.filter { !$0.isEmpty }.sorted()
    let own: String = TreeFolder.escaped(Array("\(task.directoryOwner.task):\(place.destination)".utf8))
    provider = place.kept.kind == .sources ? Self.everybody : own
  }

  /// Whether its image has files for the tree.
  var fills: Bool { place.kept.kind != .guest }

  /// Stands for those files.
  var edition: String {
    let parts: [String] = [provider, String(image.trimmingPrefix("sha256:")), place.destination] + scratch
    return parts.map { TreeFolder.escaped(Array($0.utf8)) }.joined(separator: " ")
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
        path += "/" + TreeFolder.escaped(Array(part.utf8))
        mountPoints.insert(path)
      }
    }
  }
}

extension TaskSpecification {
  var treePlaces: [KeptPlace] { keptPaths.filter(\.kept.isTree) }
  var scratchFolders: [String] { keptPaths.filter { $0.kept.kind == .scratch }.map(\.destination) }

  /// Adds the scratch folders to a request to create a container, and the labels for the trees among `mounts`.
  func addingTrees(among mounts: [TaskMount], to body: JSONValue) -> JSONValue {
    guard !treePlaces.isEmpty, var result: JSONObject = body.object else { return body }
    var labels: JSONObject = result["Labels"]?.object ?? JSONObject()
    for mount in mounts where treePlaces.contains(where: { $0.destination == mount.destination }) {
      labels[TreeUser.labelPrefix + mount.destination] = .string(mount.source)
    }
    var volumes: JSONObject = result["Volumes"]?.object ?? JSONObject()
    for path in scratchFolders { volumes[path] = .object(JSONObject()) }
    result["Labels"] = .object(labels)
    result["Volumes"] = .object(volumes)
    return .object(result)
  }
}
