import Wire

/// Which optional parts of a list stub the caller wants (`Fields` of `Node.List`).
public struct NodeStubFields: Record, Hashable, Sendable {
  /// `NodeResources` and `ReservedResources`.
  public var resources = false
  /// `Attributes` reduced to `os.name`, for newer callers.
  public var os = false

  public init(resources: Bool, os: Bool) {
    self.resources = resources
    self.os = os
  }

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("OS", &os, .sparse)
    field("Resources", &resources)
  }
}

/// A node in a list: the 17 fields of Nomad 1.1, and `Attributes` and `NodePool` where the record or the caller has
/// them, which older callers skip. This type is only encoded, never decoded.
public struct NodeStub: Record, Sendable {
  private var whole = Node()
  private var wanted = NodeStubFields()

  public init(_ node: Node, _ wanted: NodeStubFields) {
    whole = node
    self.wanted = wanted
  }

  public init() {}

  /// Appends the stub of a node without copying the node, which would take as long as the encoding.
  public static func pack(_ whole: Node, _ wanted: NodeStubFields, into out: inout [UInt8]) {
    Fields.write(into: &out) { declare(whole, wanted, &$0) }
  }

  public mutating func declare(_ field: inout Fields) { Self.declare(whole, wanted, &field) }

  private static func declare(_ whole: Node, _ wanted: NodeStubFields, _ field: inout Fields) {
    field.derived("Address", whole.address)
    field.derived("Attributes", wanted.os ? whole.attribute("os.name").map { ["os.name": $0] } : nil, .omitEmpty)
    field.derived("CreateIndex", whole.createIndex)
    field.derived("Datacenter", whole.datacenter)
    field.derived("Drain", whole.isDraining)
    field.derived("Drivers", whole.drivers)
    field.derived("HostVolumes", whole.hostVolumes, .neverNil)
    field.derived("ID", RecordID<NodeProfile>(high: whole.id.high, low: whole.id.low))
    field.derived("LastDrain", whole.lastDrain)
    field.derived("ModifyIndex", whole.modifyIndex)
    field.derived("Name", whole.name)
    field.derived("NodeClass", whole.nodeClass)
    field.derived("NodePool", whole.nodePool, .omitEmpty)
    field.derived("NodeResources", wanted.resources ? whole.capacity : Encoded(), .sparseInJSON)
    field.derived("NomaddVersion", whole.nomaddVersion, .omitEmpty)
    field.derived("ReservedResources", wanted.resources ? whole.reservation : Encoded(), .sparseInJSON)
    field.derived("SchedulingEligibility", whole.eligibility)
    field.derived("Status", whole.status)
    field.derived("StatusDescription", whole.statusDescription)
    field.derived("Version", whole.version)
  }
}
