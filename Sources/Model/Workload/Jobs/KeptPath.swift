import Base
import JSON
import Wire

/// A path of a container that its client keeps in a host volume of the group (docs/internals/mounts.md). Unlike a
/// `volume_mount`, it can be a single file, and what the service has not written there follows its source.
public struct KeptPath: Hashable, Sendable {
  /// Says who fills the path, and who shares it.
  public enum Kind: String, Sendable {
    /// A replica's own folder, or the files of the task's templates.
    case plain = ""
    /// A mount that has the same source for all who share it: its `MountedFiles`, or else one image.
    case sources
    /// A mount of a build's sources by services with different images, which all put their files into one tree.
    case mixed
    /// A mount of such a tree by a service whose image adds nothing to it.
    case guest
    /// A replica's own folder inside a tree, as stored jobs have it.
    case scratch
  }

  /// The name of the group's `volume` block.
  public let volume: String
  /// The path in the container.
  public let path: String
  public let kind: Kind
  /// Only for a tree.
  public let isReadOnly: Bool

  /// The key in a task's `meta`, whose value has the `line` of each.
  public static let metaKey: String = "nomadd_kept"
  /// Marks the clients that keep such paths.
  public static let attribute: NodeAttribute = NodeAttribute("nomadd.keeps", "1")

  /// The key in a group's `meta` whose value `true` allows its canary only while its trees have no data.
  public static let canaryKey: String = "nomadd_canary_without_data"

  public init(volume: String, path: String, kind: Kind = .plain, isReadOnly: Bool = false) {
    self.volume = volume
    self.path = path
    self.kind = kind
    self.isReadOnly = isReadOnly
  }

  /// `[KIND] [ro] VOLUME:PATH`.
  public var line: String {
    [kind.rawValue, isReadOnly ? "ro" : "", "\(volume):\(path)"].filter { !$0.isEmpty }.joined(separator: " ")
  }

  /// Whether all replicas share it.
  public var isTree: Bool { kind != .plain && kind != .scratch }

  /// Reads the value of `metaKey`.
  public static func all(in text: String?) -> [KeptPath] {
    (text ?? "").split(separator: "\n").compactMap { line in
      guard let colon: String.Index = line.firstIndex(of: ":") else { return nil }
      let words: [String] = line[..<colon].split(separator: " ").map(String.init)
      let kind: Kind? = words.dropLast().first.flatMap(Kind.init)
      return KeptPath(
        volume: kind == nil ? String(line[..<colon]) : words[words.count - 1], path: String(line[colon...].dropFirst()),
        kind: kind ?? .plain, isReadOnly: words.dropLast().contains("ro"))
    }
  }
}

extension JobTask {
  /// The paths that its client keeps for it.
  public var keptPaths: [KeptPath] {
    get { KeptPath.all(in: self[json: \.meta][KeptPath.metaKey]?.string) }
    set { self.meta[KeptPath.metaKey] = newValue.map(\.line).joined(separator: "\n") }
  }

  /// The entries of `config.volumes` that mount a path of the task's directory, where its templates are written.
  public var templateMounts: [(place: String, target: String, isReadOnly: Bool)] {
    (self.config["volumes"]?.array ?? []).compactMap { entry in
      let parts = (entry.string ?? "").split(separator: ":").map(String.init)
      guard parts.count > 1, !parts[0].hasPrefix("/") else { return nil }
      return (parts[0], parts[1], parts.dropFirst(2).contains("ro"))
    }
  }
}

extension JobDefinition {
  /// Has a former version use the volumes that have taken over its data since. It would start without that. For a
  /// version from before `KeptPath` these are all, and for any other those of its writable templates and of the
  /// mounts of sources that it has left out.
  public mutating func inheritKeptPaths(from newer: JobDefinition) {
    let takesAll: Bool = self.releaseBlock == nil
    let sources: JSONValue? = (try? JSONValue(parsing: Array((self.releaseBlock?.inputs ?? "").utf8)))?["Sources"]
    changeEach(\.groups) { group in
      guard let heir: JobGroup = newer.groups.first(where: { $0.name == group.name }) else { return }
      let targets: [String] = (sources?[group.name]?.array ?? []).compactMap(\.string)
      var volumes: Set<String> = []
      group.changeEach(\.tasks) { task in
        let mounted: [String] = task.volumeMounts.map { $0.destination } + task.keptPaths.map(\.path)
        let all: [KeptPath] = heir.tasks.first { $0.name == task.name }?.keptPaths ?? []
        let lacking: [KeptPath] = all.filter { kept in
          let isSent = task.templateMounts.contains { $0.target == kept.path && !$0.isReadOnly }
          let isInSources = targets.contains { (kept.path + "/").hasPrefix($0 + "/") }
          return !mounted.contains(kept.path) && (takesAll || isSent || isInSources)
        }
        if !lacking.isEmpty { task.keptPaths += lacking }
        volumes.formUnion(lacking.map(\.volume))
      }
      guard !volumes.isEmpty else { return }
      var requests: JSONObject = group[json: \.volumes].object ?? JSONObject()
      for name in volumes { requests[name] = heir[json: \.volumes][name] }
      group[json: \.volumes] = .object(requests.sorted)
      group[json: \.update] = heir[json: \.update]
    }
  }
}
