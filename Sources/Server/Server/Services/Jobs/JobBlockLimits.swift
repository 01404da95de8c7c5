import Base
import JSON
import JobRules
import Patterns
import Workload

/// Limits the blocks of a submitted job whose costs multiply, before admission does that work.
enum JobBlockLimits {
  /// Validation compares these parts of a group with each other.
  private static let groupPartsMax = 4096

  static func check(_ job: JobDefinition) throws(JobRejection) {
    var devices: [RequestedDevice] = []
    for group in job.groups {
      try check(group: group)
      for task in group.tasks { devices += task.resources.devices }
      for service in group.services {
        if let sidecar = service.connect?.sidecarTask.object { devices += JobTask(sidecar).resources.devices }
      }
    }
    try checkPatterns(of: devices)
  }

  private static func check(group: JobGroup) throws(JobRejection) {
    var parts: Int = group.tasks.count + group.volumes.count
    for network in group.networks + group.tasks.flatMap({ $0.resources.networks }) { parts += 1 + network.ports.count }
    for service in group.allServices { parts += 1 + service.checks.count }
    guard parts > groupPartsMax else { return }
    throw JobRejection(
      "group \(group.name.quoted) has \(parts) tasks, volumes, networks, ports, services and checks; the limit is "
        + "\(groupPartsMax), so split it", status: 400)
  }

  /// The scheduler compiles these patterns to estimate their cost, so its work limit comes too late for them.
  private static func checkPatterns(of devices: [RequestedDevice]) throws(JobRejection) {
    var patterns: Set<String> = []
    for device in devices {
      let conditions: [Constraint] = device.constraints + device.affinities.map(\.condition)
      for condition in conditions where condition.operand == "regexp" { patterns.insert(condition.right) }
    }
    let errors = Pattern.errors(in: patterns.sorted(), of: "a job's devices", sizeMax: Pattern.sizePerJobMax)
    guard let first = errors.min(by: { $0.key < $1.key }) else { return }
    throw JobRejection("a device's regular expression \(first.key.quoted) is invalid: \(first.value)", status: 400)
  }
}
