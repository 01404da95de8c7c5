import Base
import JSON
import Wire

/// A path of a container that its client keeps in a host volume of the group (docs/internals/volume-data.md). Unlike a
/// `volume_mount`, it can be a single file, and it begins with the files that the task had there before.
public struct KeptPath: Hashable, Sendable {
  /// The name of the group's `volume` block.
  public let volume: String
  /// The path in the container.
  public let path: String

  /// The key in a task's `meta`, whose value has a line `VOLUME:PATH` for each.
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

  public init(volume: String, path: String) {
    self.volume = volume
    self.path = path
  }

  /// Reads the value of `metaKey`.
  public static func all(in text: String?) -> [KeptPath] {
    (text ?? "").split(separator: "\n").compactMap { line in
      line.firstIndex(of: ":").map { KeptPath(volume: String(line[..<$0]), path: String(line[$0...].dropFirst())) }
    }
  }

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
    set { self.meta[KeptPath.metaKey] = newValue.map { "\($0.volume):\($0.path)" }.joined(separator: "\n") }
  }
}

extension JobDefinition {
  /// Has a former version use the volumes that have taken over its data since. It would start without that. For a
  /// version from before `KeptPath` these are all, and for any other those among a service's mounted sources.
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
          !mounted.contains(kept.path) && (takesAll || targets.contains { kept.path.hasPrefix($0 + "/") })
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
