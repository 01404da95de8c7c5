import JSON
import JobSchema

/// Limits what admission will add to a job, before any of it is built. Each copy is small, but the caller chooses both
/// its size and the number of blocks that get one.
struct ExpansionLimits {
  /// Admission compares each implied constraint, proxy and exposed path with all earlier ones of its group.
  private static let impliedMax = 100
  /// The approximate size of an implied constraint, besides the name in it.
  private static let constraintBytes = 64

  private var copiedBytes = 0

  /// Throws if admission would make the job too large, or take too long. The job's names must be limited already.
  static func check(_ job: JobDefinition) throws(JobShapeError) {
    let groups = job.groups
    let providers = Set(groups.flatMap { $0.tasks }.flatMap { $0.secrets }.map { $0.provider })
    try limit(providers.count, "secret providers", in: "the job")
    let inherited: [JSONValue] = [job[json: \.update], job[json: \.migrate], job[json: \.reschedule]]
    var limits = ExpansionLimits()
    for block in inherited { try limits.add(block.encodedByteCount, times: groups.count) }
    for provider in providers { try limits.add(constraintBytes + provider.utf8.count, times: groups.count) }
    let name: String = job.name.isEmpty ? job.id : job.name
    let keyBytes = job.id.utf8.count + job.namespace.utf8.count
    for group in groups { try limits.add(group, jobName: name, keyBytes: keyBytes) }
  }

  /// `keyBytes` is the size of the job's ID and namespace, which the target of each scaling policy repeats.
  private mutating func add(_ group: JobGroup, jobName: String, keyBytes: Int) throws(JobShapeError) {
    let tasks = group.tasks
    let proxied = group.services.filter { $0.connect?.has(\.sidecarService) == true || IngressGateway($0) != nil }
    let exposed = proxied.flatMap { $0.checks }.filter { $0.isExposed }
    let partitions = Set(tasks.compactMap { $0.consul?.partition })
    try Self.limit(proxied.count, "Connect sidecars", in: "a group")
    try Self.limit(group.services.count { $0.connect?.isNative == true }, "native Connect services", in: "a group")
    try Self.limit(exposed.count, "exposed checks", in: "a group")
    try Self.limit(partitions.count, "Consul partitions", in: "a group")
    try add(group[json: \.restartPolicy].encodedByteCount, times: tasks.count + proxied.count)

    var names = NameParts(job: jobName, group: group.name)
    let targetBytes = keyBytes + names.group.utf8.count
    if group.has(\.scaling) { try add(targetBytes, times: 1) }
    for service in group.services { try add(service, names: names) }
    for task in tasks {
      names.task = task.name
      try add(targetBytes + names.task.utf8.count, times: task.scalingPolicies.count)
      for service in task.services { try add(service, names: names) }
    }
  }

  private mutating func add(_ service: ServiceBlock, names: NameParts) throws(JobShapeError) {
    let given: String = service.name.isEmpty ? "\(names.job)-\(names.group)-\(names.task)" : service.name
    let checkCount = service.checks.count
    try add(names.filled(into: given).utf8.count + names.task.utf8.count, times: 1 + checkCount)
    try add(service.task.utf8.count + service.onUpdate.utf8.count, times: checkCount)
    try add(service[json: \.checkRestart].encodedByteCount, times: checkCount)
  }

  private mutating func add(_ bytes: Int, times count: Int) throws(JobShapeError) {
    copiedBytes += bytes * count
    guard copiedBytes > Admission.jobBytesMax else { return }
    throw JobShapeError(
      text: "the names and settings that the job's inner blocks inherit take \(copiedBytes) or more bytes; "
        + "the limit is \(Admission.jobBytesMax), so shorten them or split the job")
  }

  private static func limit(_ count: Int, _ noun: String, in place: String) throws(JobShapeError) {
    guard count > impliedMax else { return }
    throw JobShapeError(text: "\(place) has \(count) \(noun); the limit is \(impliedMax), so split it")
  }
}
