import JSON
import Wire

/// A rolling restart writes the number of the version that it makes into the `meta` of the job, or of some groups.
/// Nomad's servers store that too, and also replace the allocations when it changes.
extension JobDefinition {
  /// Makes the scheduler replace the allocations of the groups with these names, or of all if there are no names.
  public mutating func markRestart(of names: Set<String>, as version: UInt64) {
    if names.isEmpty { setRestartMark(String(version), in: \.meta) }
    changeEach(\.groups) { if names.contains($0.name) { $0.setRestartMark(String(version), in: \.meta) } }
  }

  /// Takes the marks of restarts from another version, so that they make no difference. Nil removes them.
  public mutating func copyRestartMarks(from other: JobDefinition?) {
    setRestartMark(other?.restartMark(in: \.meta), in: \.meta)
    var marks: [String: String] = [:]
    for group in other?.groups ?? [] { marks[group.name] = group.restartMark(in: \.meta) }
    changeEach(\.groups) { $0.setRestartMark(marks[$0.name], in: \.meta) }
  }

  /// The versions that the job's marks name.
  var restartVersions: [UInt64] {
    let marks = [restartMark(in: \.meta)] + self.groups.map { $0.restartMark(in: \.meta) }
    return marks.compactMap { $0.flatMap { UInt64($0) } }
  }
}

extension JobBlock {
  static var restartKey: String { "nomadd_restart" }

  @inline(__always) fileprivate func restartMark<Meta>(in field: KeyPath<Declared, JobField<Meta>>) -> String? {
    self[json: field].object?[Self.restartKey]?.string
  }

  mutating func setRestartMark<Meta>(_ mark: String?, in field: KeyPath<Declared, JobField<Meta>>) {
    guard mark != restartMark(in: field) else { return }
    var meta = self[json: field].object ?? JSONObject()
    meta.members.removeAll { $0.name == Self.restartKey }
    if let mark { meta.members.append(JSONObject.Member(name: Self.restartKey, value: .string(mark))) }
    self[json: field] = meta.members.isEmpty ? .null : .object(meta.sorted)
  }
}

extension Job {
  /// Whether a rolling restart created this version, in which case its tasks are the same as in the previous version.
  public var isRestart: Bool { specification.restartVersions.contains(version) }
}
