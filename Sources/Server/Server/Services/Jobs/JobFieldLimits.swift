import JSON
import JobRules
import Workload

/// Limits the size of each field of a submitted job, because servers and clients process fields on their event loops.
/// Stored jobs are not checked again, so they can still be scaled and reverted.
enum JobFieldLimits {
  private static let textBytesMax = 16 << 10
  private static let keyBytesMax = 4 << 10
  private static let elementsMax = 4096
  /// Each byte of a pattern may be compared with each byte of a node's datacenter whenever that node changes.
  private static let wildcardBytesMax = 1024
  /// The fields whose strings may hold whole files. Clients meter the work on these.
  private static let largeFields: Set<String> = [
    "Args", "Body", "CanaryMeta", "Config", "EmbeddedTmpl", "Env", "Meta", "Payload",
  ]

  static func check(_ job: JobDefinition) throws(JobRejection) {
    try check(block: job.tree, JobFields.schema, at: "Job")
    var bytes = 0
    for name in job.datacenters where name.utf8.contains(UInt8(ascii: "*")) { bytes += name.utf8.count }
    try limit(bytes, "bytes in names with a wildcard", to: wildcardBytesMax, at: "Job.Datacenters")
  }

  private static func check(block: JSONObject, _ schema: BlockSchema, at path: String) throws(JobRejection) {
    for member in block.members where member.value.hasSize {
      guard let field = schema.field(member.name) else { continue }
      guard let inner = field.kind.schema else {
        try check(value: member.value, isLarge: largeFields.contains(field.name), at: "\(path).\(field.name)")
        continue
      }
      let place = "\(path).\(field.name)"
      var values: [JSONValue] = member.value.array ?? [member.value]
      if case .labelledBlocks = field.kind, let labelled = member.value.object {
        try checkKeys(of: labelled, at: place)
        values = labelled.members.map(\.value)
      }
      for case .object(let object) in values { try check(block: object, inner, at: place) }
    }
  }

  /// Recursion depth is bounded by the parser's nesting limit.
  private static func check(value: JSONValue, isLarge: Bool, at path: @autoclosure () -> String) throws(JobRejection) {
    if let elements = value.array {
      try limit(elements.count, "elements in a list", to: elementsMax, at: path())
      for element in elements { try check(value: element, isLarge: isLarge, at: path()) }
    } else if let object = value.object {
      try checkKeys(of: object, at: path())
      for member in object.members { try check(value: member.value, isLarge: isLarge, at: path()) }
    } else if !isLarge, let text = value.string {
      try limit(text.utf8.count, "bytes in a string", to: textBytesMax, at: path())
    }
  }

  private static func checkKeys(of object: JSONObject, at path: @autoclosure () -> String) throws(JobRejection) {
    for member in object.members { try limit(member.name.utf8.count, "bytes in a key", to: keyBytesMax, at: path()) }
  }

  private static func limit(
    _ amount: Int, _ unit: String, to most: Int, at path: @autoclosure () -> String
  ) throws(JobRejection) {
    guard amount > most else { return }
    throw JobRejection("\(path()) has \(amount) \(unit); the limit is \(most), so shorten it", status: 400)
  }
}
