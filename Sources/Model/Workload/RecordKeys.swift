// Re-exported, because the records of this module are built from the types of `Records`.
@_exported import Records

/// The UUID of an allocation, which cannot be mixed up with that of another kind of record.
public typealias AllocationID = RecordID<Allocation>
/// The UUID of an evaluation, which cannot be mixed up with that of another kind of record.
public typealias EvaluationID = RecordID<Evaluation>
/// The UUID of a deployment, which cannot be mixed up with that of another kind of record.
public typealias DeploymentID = RecordID<Deployment>

/// Identifies a job: IDs are unique within a namespace.
public struct JobKey: Record, Hashable, Comparable, Sendable {
  /// The namespace's name, such as `default`.
  public var namespace: String
  /// The job's ID, which may differ from its name.
  public var id: String

  public init(namespace: String = "default", id: String) {
    self.namespace = namespace
    self.id = id
  }

  /// The empty ID in the namespace `default`.
  public init() { self.init(id: "") }

  public mutating func declare(_ field: inout Fields) {
    field("ID", &id)
    field("Namespace", &namespace)
  }

  public static func < (a: JobKey, b: JobKey) -> Bool {
    a.namespace != b.namespace ? a.namespace < b.namespace : a.id < b.id
  }
}
