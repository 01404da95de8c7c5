import Base
import HTTP
import Workload

/// What the running containers of an application have written to their mounts.
struct WrittenPaths {
  /// See `WrittenFiles` in the module `Runner`.
  struct File {
    let path: String
    let isFolder: Bool
    /// Whether it costs a service its canary.
    let isData: Bool
    let isDatabase: Bool
    /// Nil if the host does not tell.
    let sourceHash: String?, ownHash: String?

    init(_ json: JSONValue) {
      let facts = json.text("ContentType").split(separator: " ").map(String.init)
      path = json.text("Name")
      isFolder = json.flag("IsDir")
      isData = facts.first != KeptContent.transient.rawValue
      isDatabase = facts.first == "database"
      sourceHash = facts.count == 3 ? facts[1] : nil
      ownHash = facts.count == 3 ? facts[2] : nil
    }
  }

  /// The answer of one instance about one mount. It names only the first files.
  struct Answer {
    let instance: AllocationView
    let target: String
    let files: [File]

    var service: String { instance.taskGroup }
    var node: String { instance.nodeID }
    var paths: [String] { files.map(\.path) }
  }

  private(set) var answers: [Answer] = []

  init() {}

  /// Asks about the kept paths of the running version, and about the trees that `job` mounts.
  init(of running: RunningApplication, for job: JobView, _ client: APIClient) throws {
    for group in running.current?.taskGroups ?? [] {
      let wanted = job.taskGroups.first { $0.name == group.name }?.keptPaths ?? []
      // A replica's own folder matters only if it goes.
      let own = group.keptPaths.filter { kept in !kept.isSent && !kept.isTree }.map(\.path)
      let targets = Set(group.keptPaths.map(\.path) + wanted.filter(\.isTree).map(\.path))
        .subtracting(wanted.map(\.path).filter(own.contains))
      let mounted = group.keptPaths.map(\.path) + running.mounts.filter { $0.service == group.name }.map(\.target)
      let instances = running.instances.filter { $0.taskGroup == group.name && $0.clientStatus == "running" }
      for target in targets.sorted() {
        // All replicas share a kept mount.
        for instance in mounted.contains(target) && !own.contains(target) ? instances.prefix(1) : instances[...] {
          // The engine adds the point of each mount inside to the container's own files.
          let files = try Self.list(target, in: instance, client)?.filter { file in
            (file.path + "/").hasPrefix(target + "/") && (file.path == target || !mounted.contains(file.path))
          }
          if let files { answers.append(Answer(instance: instance, target: target, files: files)) }
        }
      }
    }
  }

  /// Nil if the host cannot tell.
  static func list(_ path: String, in instance: AllocationView, _ client: APIClient) throws -> [File]? {
    let query: [Parameter] = [("path", path), ("written_by", instance.taskGroup)]
    let response = try client.sendUnchecked("GET", "/v1/client/fs/ls/" + instance.id, query)
    return response.status == 200 ? (try client.json(response).array ?? []).map(File.init) : nil
  }

  /// Nil if no host could tell, as for a service that does not run.
  func files(of service: String, at target: String) -> [File]? {
    let own = answers.filter { $0.service == service && $0.target == target }
    return own.isEmpty ? nil : own.flatMap(\.files)
  }

  func paths(of service: String, at target: String) -> [String]? { files(of: service, at: target)?.map(\.path) }
}
