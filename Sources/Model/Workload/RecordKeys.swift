// Records are made of its types, so whoever uses them needs it too.
@_exported import Records

public typealias AllocationID = RecordID<Allocation>
public typealias EvaluationID = RecordID<Evaluation>
public typealias DeploymentID = RecordID<Deployment>

/// Identifies a job: IDs are unique within a namespace.
public struct JobKey: Record, Hashable, Comparable, Sendable {
  public var namespace: String
  public var id: String

  public init(namespace: String = "default", id: String) {
    self.namespace = namespace
    self.id = id
  }

  public init() { self.init(id: "") }

  public mutating func declare(_ field: inout Fields) {
    field("ID", &id)
    field("Namespace", &namespace)
  }

  public static func < (a: JobKey, b: JobKey) -> Bool {
    a.namespace != b.namespace ? a.namespace < b.namespace : a.id < b.id
  }
}
