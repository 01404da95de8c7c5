import Base
import JSON
import JobSchema

/// Finds entries such as `volumes = ["cache:/data"]`. Docker Compose reads that as a persistent named volume, but
/// the container drivers mount a directory of the allocation.
enum NamedVolumes {
  private static let warningsMax = 8

  /// One for each task with such an entry.
  static func risks(in job: JobDefinition) -> [JobRisk] {
    var risks: [JobRisk] = []
    for task in job.groups.flatMap({ $0.tasks }) where ["docker", "podman"].contains(task.driver) {
      guard risks.count < warningsMax, task.config["volume_driver"] == nil, let volumes = task.config["volumes"]?.array
      else { continue }
      let destinations = task.templates.map { $0.destination } + task.artifacts.map { $0.destination }
      let folders = destinations.compactMap { $0.split(separator: "/").first { $0 != "." } }
      let known = Set(folders + ["", "alloc", "local", "secrets", "tmp"])
      let sources = volumes.compactMap { $0.string?.prefix { $0 != ":" } }
      // A source looks like a volume name if it is not a path, a variable or a directory that the task is known to
      // have.
      guard let name = sources.first(where: { !known.contains($0) && !$0.contains { "/.$~".contains($0) } }) else {
        continue
      }
      let text =
        "task \(task.name.quoted) mounts \(String(name).quoted), which is no named volume but a folder of the "
        + "allocation, and is deleted with it; for data that must last, use a volume block and a volume_mount, "
        + "and otherwise write \("./\(name)".quoted)"
      risks.append(JobRisk(.namedVolume, of: "\(task.name):\(name)", text))
    }
    return risks
  }
}
