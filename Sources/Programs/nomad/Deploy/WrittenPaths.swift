import Base
import Compose
import HTTP
import Workload

/// What the running containers of an application have written where the checkout also has files. With Compose, that
/// would lie in the checkout, and so outlast every release.
enum WrittenPaths {
  struct Entry: Hashable {
    let path: String
    let isFolder: Bool

    /// What to keep for it below a mount of the sources; nil for a file among the sources. Mounting that alone would
    /// break a program that saves by renaming, which SQLite does not.
    func keptPath(below target: String) -> String? {
      let parts: [Substring] = path.split(separator: "/")
      if isFolder { return path }
      let depth: Int = target.split(separator: "/").count
      let holdsData: Bool = parts.count > depth + 1 && WrittenPaths.dataFolders.contains(parts[parts.count - 2])
      if holdsData { return "/" + parts.dropLast().joined(separator: "/") }
      return ["sqlite", "sqlite3", "db", "db3"].contains(path.split(separator: ".").last) ? path : nil
    }

    /// Whether nobody would miss it.
    var isThrowAway: Bool {
      let endings: [String] = [
        ".log", ".pid", ".pyc", ".lock", "-lock.json", ".sock", ".tsbuildinfo", ".egg-info", "-shm",
      ]
      return endings.contains(where: path.hasSuffix) || ["log", "logs"].contains(path.split(separator: "/").last)
    }
  }

  private static let dataFolders: Set<Substring> = ["data", "uploads", "media", "storage", "files", "instance"]

  /// By service and target. A target is missing if no host could tell, as for a service that does not run.
  static func read(below sourceMounts: [String: [String]], _ running: RunningApplication, _ client: APIClient) throws
    -> [String: [String: [Entry]]]
  {
    var found: [String: [String: [Entry]]] = [:]
    for group in running.current?.taskGroups ?? [] {
      let targets: [String] =
        group.keptPaths.filter(\.isSent).map(\.path) + (sourceMounts[group.name] ?? [])
      let mounted: [String] =
        group.keptPaths.map(\.path) + running.mounts.filter { $0.service == group.name }.map(\.target)
      for instance in running.instances where instance.taskGroup == group.name && instance.clientStatus == "running" {
        for target in targets {
          let query: [Parameter] = [("path", target), ("written_by", group.name)]
          let response = try client.sendUnchecked("GET", "/v1/client/fs/ls/" + instance.id, query)
          guard response.status == 200 else { continue }
          let all: [Entry] = (try client.json(response).array ?? []).map {
            Entry(path: $0.text("Name"), isFolder: $0.flag("IsDir"))
          }
          // The engine adds the point of each mount inside to the container's own files.
          found[group.name, default: [:]][target, default: []] += all.filter { entry in
            (entry.path + "/").hasPrefix(target + "/") && !entry.isThrowAway
              && !mounted.contains { $0 != target && ($0 + "/").hasPrefix(entry.path + "/") }
          }
        }
      }
    }
    return found
  }

  /// For a command that makes new containers of these services, or of all: what they would lose among their sources.
  static func warnings(for job: JobView, services: [String] = [], _ client: APIClient) throws(ClientError) -> [String] {
    let origin: ReleaseOrigin? = ReleaseOrigin(stored: job.definition.releaseBlock?.inputs ?? "")
    let mounts: [String: [String]] = (origin?.sourceMounts ?? [:]).filter {
      services.isEmpty || services.contains($0.key)
    }
    guard !mounts.isEmpty else { return [] }
    let written: [String: [String: [Entry]]]
    do { written = try read(below: mounts, RunningApplication.read(job.id, withSecrets: false, client), client) } catch
    {
      throw error as? ClientError ?? ClientError(text: "\(error)")
    }
    return mounts.sorted { $0.key < $1.key }.compactMap { service, targets in
      let paths: [String] = targets.flatMap { written[service]?[$0] ?? [] }.map(\.path)
      let names: String = paths.prefix(5).joined(separator: ", ").withoutControls()
      return paths.isEmpty
        ? nil : "\(service) loses \(names), which is in no volume yet. Run 'nomad deploy' first, which keeps it."
    }
  }

  /// By service, the paths among its mounted sources that are in a volume.
  static func takenOver(in job: JobView) -> [String: [String]] {
    let origin: ReleaseOrigin? = ReleaseOrigin(stored: job.definition.releaseBlock?.inputs ?? "")
    var found: [String: [String]] = [:]
    for group in job.taskGroups {
      let targets: [String] = origin?.sourceMounts[group.name] ?? []
      for kept in group.keptPaths where !kept.isSent && targets.contains(where: { kept.path.hasPrefix($0 + "/") }) {
        found[group.name, default: []].append(kept.path)
      }
    }
    return found
  }

  /// By service, the value of `ComposeHost.keptFolders`. `declared` gives the `VOLUME`s of a task's image; nil if they
  /// are not known.
  static func keptFolders(of application: Application, _ running: RunningApplication, declared: (TaskView) -> [String]?)
    -> [String: [String]]
  {
    var folders: [String: [String]] = [:]
    for group in application.job.taskGroups {
      let targets: [String] = application.origin.sourceMounts[group.name] ?? []
      let former: [String] = running.ownFolders[group.name] ?? []
      let recorded: [String] = running.record.inputs.takenOver[group.name] ?? []
      let inSources: [String] = targets.flatMap { target in
        (former + recorded).filter { $0.hasPrefix(target + "/") }
          + (running.written[group.name]?[target] ?? []).compactMap { $0.keptPath(below: target) }
      }
      let ofImage: [String] =
        (group.service.flatMap(declared) ?? former) + running.imageVolumes(of: group.name).map(\.path)
      let all: [String] = Set(ofImage + inSources).sorted()
      if !all.isEmpty { folders[group.name] = all }
    }
    return folders
  }
}

extension RunningApplication {
  /// By service, the paths that the current version keeps for each replica.
  var ownFolders: [String: [String]] {
    let groups: [TaskGroupView] = current?.taskGroups ?? []
    return Dictionary(groups.map { ($0.name, $0.keptPaths.filter { !$0.isSent }.map(\.path)) }) { first, _ in first }
      .filter { !$0.value.isEmpty }
  }
}
