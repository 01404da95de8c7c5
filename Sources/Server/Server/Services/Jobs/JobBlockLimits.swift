import Base
import JSON
import JobRules
import Patterns
import Workload

/// Limits the blocks of a submitted job whose costs multiply, before admission does that work.
enum JobBlockLimits {
  /// Validation compares these parts of a group with each other.
  private static let groupPartsMax = 4096
  /// Admission rewrites a list of the group for each sidecar, exposed check and partition.
  private static let consulPartsMax = 128
  /// Each secret provider adds a constraint to every group of the job.
  private static let providersMax = 32
  private static let providerBytesMax = 8 << 20
  private static let constraintOverheadBytes = 128

  static func check(_ job: JobDefinition) throws(JobRejection) {
    let groups = job.groups
    var providers: Set<String> = []
    var devices: [RequestedDevice] = []
    for group in groups {
      try check(group: group)
      for task in group.tasks {
        for secret in task.secrets { providers.insert(secret.provider) }
        devices += task.resources.devices
      }
      for service in group.services {
        if let sidecar = service.connect?.sidecarTask.object { devices += JobTask(sidecar).resources.devices }
      }
    }
    try limit(providers.count, "secret providers", to: providersMax, in: "the job")
    var bytes = 0
    for name in providers { bytes += (constraintOverheadBytes + name.utf8.count) * groups.count }
    try limit(bytes, "bytes of constraints for secret providers", to: providerBytesMax, in: "the job")
    try checkPatterns(of: devices)
  }

  private static func check(group: JobGroup) throws(JobRejection) {
    var parts: Int = group.tasks.count + group.volumes.count
    var networks = group.networks
    var partitions: Set<String> = []
    for task in group.tasks {
      networks += task.resources.networks
      if let name = task.consul?.partition, !name.isEmpty { partitions.insert(name) }
    }
    for network in networks { parts += 1 + network.ports.count }
    var consulParts = partitions.count
    for service in group.allServices {
      parts += 1 + service.checks.count
      if service.has(\.connect) { consulParts += 1 }
      for check in service.checks where check.isExposed { consulParts += 1 }
    }
    let place = "group \(group.name.quoted)"
    try limit(parts, "tasks, volumes, networks, ports, services and checks", to: groupPartsMax, in: place)
    try limit(consulParts, "Connect services, exposed checks and partitions", to: consulPartsMax, in: place)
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

  private static func limit(_ amount: Int, _ unit: String, to most: Int, in place: String) throws(JobRejection) {
    guard amount > most else { return }
    throw JobRejection("\(place) has \(amount) \(unit); the limit is \(most), so split it", status: 400)
  }
}
