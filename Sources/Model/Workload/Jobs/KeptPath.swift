import Base
import JSON
import Wire

/// A path of a container that its client keeps in a host volume of the group (docs/internals/volume-data.md). Unlike a
/// `volume_mount`, it can be a single file, and it begins with the files that the task had there before.
public struct KeptPath: Hashable, Sendable {
  /// Says who fills the path, and who shares it.
  public enum Kind: String, Sendable {
    /// A replica's own folder, or files that travel with the job.
    case plain = ""
    /// A mount of the build's sources, which all who share it have in one image. Each image may get its own tree.
    case sources
    /// The same for services with different images, which all put their files into one tree.
    case mixed
    /// A mount of such a tree by a service whose image adds nothing to it.
    case guest
    /// A throw-away folder inside a tree, which the engine fills from the image for each container.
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

  /// Programs make these folders again, and a former release's content would hide that of the image.
  private static let throwAwayNames: Set<Substring> = [
    "node_modules", "bower_components", "vendor", "bundle", "deps", "_build", "build", "dist", "target", "obj", "bin",
    "venv", ".venv", "__pycache__", "staticfiles", "tmp", ".tmp", ".cache", ".next", ".nuxt", ".output", ".svelte-kit",
    ".angular", ".vite", ".turbo", ".parcel-cache", ".pnpm-store", ".npm", ".yarn", ".gradle", ".m2", ".pytest_cache",
    ".mypy_cache",
  ]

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

  /// Whether it mounts a tree of sources.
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

  /// Whether programs make a folder of this name again.
  public static func isThrowAway(name: String) -> Bool { throwAwayNames.contains(name[...]) }

  /// Whether a folder of a container is known to hold no data.
  public static func isThrowAway(_ path: String) -> Bool {
    let parts: [Substring] = path.split(separator: "/")
    let isTransient: Bool = [["run"], ["var", "run"], ["var", "cache"], ["sys"]].contains { parts.starts(with: $0) }
    return isTransient || parts.last.map(throwAwayNames.contains) == true
  }
}

extension JobTask {
  /// The paths that its client keeps for it.
  public var keptPaths: [KeptPath] {
    get { KeptPath.all(in: self[json: \.meta][KeptPath.metaKey]?.string) }
    set { self.meta[KeptPath.metaKey] = newValue.map(\.line).joined(separator: "\n") }
  }
}

extension JobDefinition {
  /// Has a former version use the volumes that have taken over its data since. It would start without that. For a
  /// version from before `KeptPath` these are all, and for any other those in the mounts of sources that it has left
  /// out.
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
          !mounted.contains(kept.path) && (takesAll || targets.contains { (kept.path + "/").hasPrefix($0 + "/") })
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
