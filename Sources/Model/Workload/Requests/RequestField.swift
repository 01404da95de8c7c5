import Wire

/// A field that several requests share, or the only field of a request. The sender, the permission check and the
/// handler all name the field through this type, so they cannot disagree.
public struct RequestField<Value: WireValue>: Sendable {
  /// The key on the wire.
  public let name: StaticString
}

extension RequestField<String> {
  /// The ID of a job in the request's namespace.
  public static let jobID = Self(name: "JobID")
  /// The UUID of the allocation that a request is about.
  public static let allocationID = Self(name: "AllocID")
  /// The UUID of the evaluation that a request is about.
  public static let evaluationID = Self(name: "EvalID")
  /// The UUID of the deployment that a request is about.
  public static let deploymentID = Self(name: "DeploymentID")
  /// The UUID of the node that a request is about.
  public static let nodeID = Self(name: "NodeID")
  /// The ID of a root key.
  public static let keyID = Self(name: "KeyID")
  /// The ID of a service registration, a volume or a scaling policy.
  public static let id = Self(name: "ID")
  /// The name of a namespace or a node pool.
  public static let name = Self(name: "Name")
  /// The path of a variable.
  public static let path = Self(name: "Path")
}

extension RequestField<[String]> {
  /// The namespaces to delete or to fetch.
  public static let namespaceNames = Self(name: "Namespaces")
  /// The node pools to delete.
  public static let poolNames = Self(name: "Names")
}

extension RequestField<[Namespace]> {
  /// The namespaces to store.
  public static let namespaces = Self(name: "Namespaces")
}

extension RequestField<[NodePool]> {
  /// The node pools to store.
  public static let pools = Self(name: "NodePools")
}

extension RequestField<[ServiceRegistration]> {
  /// The instances to register.
  public static let services = Self(name: "Services")
}

extension Fields {
  /// Declares a stored field under a shared name.
  public mutating func callAsFunction<Value>(_ key: RequestField<Value>, _ value: inout Value) {
    self(key.name, &value)
  }
}

extension EncodedFields {
  /// A request, or a log entry, that has only this field.
  public init<Value>(_ key: RequestField<Value>, _ value: Value) { self.init(key.name, value, .neverNil) }
}

extension RawSpan {
  /// One field of the encoded request that these bytes are; empty if it is absent.
  public func field<Value: RangeReplaceableCollection>(_ key: RequestField<Value>) throws(WireError) -> Value {
    try field(key.name, or: Value())
  }
}
