import Base
import HTTP
import Workload

/// What the running containers of an application have written where the checkout also has files.
struct WrittenPaths {
  /// The answer of one instance about one mount. It names only the first paths.
  struct Answer {
    let service: String
    let node: String
    let target: String
    let paths: [String]
  }

  private(set) var answers: [Answer] = []

  init() {}

  /// Asks about the kept mounts of the running version, and about the sources that `job` mounts.
  init(of running: RunningApplication, for job: JobView, _ client: APIClient) throws {
    for group in running.current?.taskGroups ?? [] {
      let wanted: [String] = job.taskGroups.first { $0.name == group.name }?.trees.map(\.path) ?? []
      let targets: Set<String> = Set(group.keptPaths.filter { $0.isSent || $0.isTree }.map(\.path) + wanted)
      let mounted: [String] =
        group.keptPaths.map(\.path) + running.mounts.filter { $0.service == group.name }.map(\.target)
      let instances: [AllocationView] = running.instances.filter {
        $0.taskGroup == group.name && $0.clientStatus == "running"
      }
      for target in targets.sorted() {
        // All replicas share a kept mount.
        for instance in mounted.contains(target) ? instances.prefix(1) : instances[...] {
          let query: [Parameter] = [("path", target), ("written_by", group.name)]
          let response = try client.sendUnchecked("GET", "/v1/client/fs/ls/" + instance.id, query)
          guard response.status == 200 else { continue }
          // The engine adds the point of each mount inside to the container's own files.
          let paths: [String] = (try client.json(response).array ?? []).map { $0.text("Name") }.filter { path in
            (path + "/").hasPrefix(target + "/") && (path == target || !mounted.contains(path))
          }
          answers.append(Answer(service: group.name, node: instance.nodeID, target: target, paths: paths))
        }
      }
    }
  }

  /// Nil if no host could tell, as for a service that does not run.
  func paths(of service: String, at target: String) -> [String]? {
    let own: [Answer] = answers.filter { $0.service == service && $0.target == target }
    return own.isEmpty ? nil : own.flatMap(\.paths)
  }
}
