import JSON
import Wire

extension JobDefinition {
  static var restartKey: String { "nomadd_restart" }

  /// The number of the version that the last rolling restart has made; nil before the first. It is kept in `meta`,
  /// because Nomad's servers store that too, and also replace every allocation when it changes.
  public var lastRestart: String? {
    get { self[json: \.meta].object?[Self.restartKey]?.string }
    set {
      guard newValue != lastRestart else { return }
      var meta = self[json: \.meta].object ?? JSONObject()
      meta.members.removeAll { $0.name == Self.restartKey }
      if let newValue { meta.members.append(JSONObject.Member(name: Self.restartKey, value: .string(newValue))) }
      self[json: \.meta] = meta.members.isEmpty ? .null : .object(meta.sorted)
    }
  }
}

extension Job {
  /// Whether a rolling restart created this version, in which case its tasks are the same as in the previous version.
  public var isRestart: Bool { specification.definition.lastRestart.flatMap { UInt64($0) } == version }
}
