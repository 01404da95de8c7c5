import JSON
import JobSchema

/// Limits on the memory and CPU time that a job can cost servers and clients.
extension Admission {
  /// Small enough that a log entry can hold a job, an older version and an allocation, and a reply can hold all
  /// versions.
  static let jobBytesMax = 8 << 20
  /// The approximate size that a port or a task adds to each allocation.
  private static let portOrTaskBytes = 256
  /// The approximate memory that the planner needs for a constraint, affinity or spread, besides its text.
  private static let ruleOverheadBytes = 128
  private static let datacenterOverheadBytes = 16

  /// The limits that a stored job exceeds. Call this after changing the counts or size of a job that has passed
  /// `validationResult(on:in:)`.
  public func exceededLimits(of job: JobDefinition) -> [String] {
    let bytes = job.byteCount
    var (count, canaries, total): (Int128, Int128, Int128) = (0, 0, 0)
    let isSystem = job.typeName == "system"
    for group in job.groups {
      let wanted = Int128(max(0, group[exact: \.count]))
      // A system job's `canary` is a percentage of its nodes, and adds no allocations.
      let extra = isSystem ? 0 : Int128(max(0, group.update?[exact: \.canary] ?? 0))
      let ports = group.networks.flatMap(\.ports)
      count += wanted
      canaries += extra
      // Snapshots and clients get the whole job with each allocation.
      total += (wanted + extra) * Int128(bytes + Self.portOrTaskBytes * (ports.count + group.tasks.count))
    }
    var errors: [String] = []
    if bytes > Self.jobBytesMax {
      errors.append("the job has \(bytes) bytes, the limit is \(Self.jobBytesMax): fetch large files as artifacts")
    }
    // The scheduler processes the job-level placement rules once for each group, so their cost multiplies.
    let conditions = job.constraints + job.affinities.map(\.condition)
    var ruleBytes = 0
    for rule in conditions { ruleBytes += Self.ruleOverheadBytes + rule.left.utf8.count + rule.right.utf8.count }
    for spread in job.spreads { ruleBytes += Self.ruleOverheadBytes + spread.byteCount }
    for name in job.datacenters { ruleBytes += Self.datacenterOverheadBytes + name.utf8.count }
    if ruleBytes * job.groups.count > 2 * Self.jobBytesMax {
      errors.append(
        "the job's constraints, affinities, spreads and datacenters take \(ruleBytes) bytes for each of "
          + "\(job.groups.count) groups, the limit is \(2 * Self.jobBytesMax) in all: have fewer, or split the job")
    }
    for (noun, number) in [("count", count), ("canary count", canaries)]
    where settings.countMax > 0 && number > Int128(settings.countMax) {
      errors.append("total \(noun) was greater than configured job_max_count: \(number) > \(settings.countMax)")
    }
    if errors.isEmpty, settings.totalBytesMax > 0, total > Int128(settings.totalBytesMax) {
      errors.append(
        "the job's \(count + canaries) allocations would take \(total) bytes, more than job_max_total_size "
          + "(\(settings.totalBytesMax)): lower the count, make the job smaller, or raise that setting on the servers")
    }
    return errors
  }

  /// The different regular expressions in the constraints and affinities of a stored job, in their order.
  public static func regularExpressions(in job: JobDefinition) -> [String] {
    let groups = job.groups
    var conditions = job.constraints + job.affinities.map(\.condition)
    for group in groups { conditions += group.constraints + group.affinities.map(\.condition) }
    for task in groups.flatMap({ $0.tasks }) { conditions += task.constraints + task.affinities.map(\.condition) }
    var seen: Set<String> = []
    return conditions.filter { $0.operand == "regexp" }.map { $0.right }.filter { seen.insert($0).inserted }
  }

  /// Checks an untrusted job: the type of each field, and the limits that must hold before names and outer blocks are
  /// copied into inner ones. Names may be in any case. Null fields count as unset.
  public static func read(_ posted: JSONObject) throws(JobShapeError) -> JobDefinition {
    let job = try JobFields.schema.read(posted)
    var shape = ShapeLimits()
    try shape.check(job, JobFields.schema, at: "Job")
    let definition = JobDefinition(job)
    try ExpansionLimits.check(definition)
    return definition
  }
}

/// Limits the number of blocks in a job, and the size of the names and blocks that admission copies into inner blocks.
/// Without it, a small job could grow huge when it is merged.
private struct ShapeLimits {
  private static let nameBytesMax = 1024
  private static let names: Set<String> = ["ID", "Label", "Name", "Namespace", "NodePool", "OnUpdate", "TaskName"]
  private static let inheritedBytesMax = 2048
  private static let inheritedFieldsMax = 24
  private static let inherited: Set<String> = ["CheckRestart", "Migrate", "Reschedule", "RestartPolicy", "Update"]
  private static let fieldsMax = 256
  private static let blocksMax = 20_000
  private static let valuesMax = 150_000

  /// Groups, tasks, ports, services and everything else that may be repeated.
  private var blocks = 0
  /// The entries of maps and lists, such as `env` and `config`.
  private var values = 0
  /// The size of their paths. A diff names each value by its whole path, and so repeats the keys above it.
  private var pathBytes = 0

  mutating func check(_ object: JSONObject, _ schema: BlockSchema, at path: String) throws(JobShapeError) {
    for member in object.members where member.value.hasSize {
      guard let field = schema.field(member.name) else { continue }
      var inner: (schema: BlockSchema, values: [JSONValue])?
      switch field.isPassthrough ? .any : field.kind {
      case .text where Self.names.contains(field.name):
        let bytes = member.value.string?.utf8.count ?? 0
        try Self.limit(bytes, "bytes", to: Self.nameBytesMax, in: "\(path).\(field.name)")
      case .block(let schema), .defaultedBlock(let schema):
        inner = (schema, [member.value])
        guard Self.inherited.contains(field.name) else { break }
        try Self.limit(member.value.encodedByteCount, "bytes", to: Self.inheritedBytesMax, in: "\(path).\(field.name)")
        let fieldCount = member.value.object?.members.count ?? 0
        try Self.limit(fieldCount, "fields", to: Self.inheritedFieldsMax, in: "\(path).\(field.name)")
      case .blocks(let schema):
        inner = (schema, member.value.array ?? [])
        blocks += inner?.values.count ?? 0
      case .labelledBlocks(let schema):
        inner = (schema, member.value.object?.members.map(\.value) ?? [])
        blocks += inner?.values.count ?? 0
      default: try countEntries(of: member.value, below: 0)
      }
      guard let inner else { continue }
      try Self.limit(blocks, "or more blocks, such as tasks and ports", to: Self.blocksMax, in: "the job")
      let place = "\(path).\(field.name)"
      for case .object(let block) in inner.values {
        try Self.limit(block.members.count, "fields", to: Self.fieldsMax, in: place)
        try check(block, inner.schema, at: place)
      }
    }
  }

  /// Recursion depth is bounded by the parser's nesting limit.
  private mutating func countEntries(of value: JSONValue, below prefixBytes: Int) throws(JobShapeError) {
    for element in value.array ?? [] { try count(element, pathBytes: prefixBytes + "[]".utf8.count) }
    for member in value.object?.members ?? [] {
      try count(member.value, pathBytes: prefixBytes + member.name.utf8.count)
    }
  }

  private mutating func count(_ value: JSONValue, pathBytes bytes: Int) throws(JobShapeError) {
    values += 1
    pathBytes += bytes
    try Self.limit(values, "or more entries in maps and lists", to: Self.valuesMax, in: "the job")
    try Self.limit(
      pathBytes, "or more bytes of keys, counted once for each value below them", to: Admission.jobBytesMax,
      in: "the job")
    try countEntries(of: value, below: bytes)
  }

  private static func limit(
    _ amount: Int, _ unit: String, to limit: Int, in place: @autoclosure () -> String
  ) throws(JobShapeError) {
    if amount > limit { throw JobShapeError(text: "\(place()) has \(amount) \(unit); the limit is \(limit)") }
  }
}

extension JSONValue {
  /// Whether this is a text or a collection that is not empty. Most fields of a job are not, and so meet every limit.
  public var hasSize: Bool {
    switch self {
    case .string(let text): !text.isEmpty
    case .array(let elements): !elements.isEmpty
    case .object(let object): !object.members.isEmpty
    default: false
    }
  }
}
