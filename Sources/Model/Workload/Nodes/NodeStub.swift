import Wire

/// Which optional parts of a list stub the caller wants (`Fields` of `Node.List`).
public struct NodeStubFields: Record, Hashable, Sendable {
  /// `NodeResources` and `ReservedResources`.
  public var resources = false
  /// `Attributes` reduced to `os.name`, for newer callers.
  public var os = false

  public init(resources: Bool, os: Bool) { (self.resources, self.os) = (resources, os) }

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("OS", &os, .sparse)
    field("Resources", &resources)
  }
}

/// What lists show of a node: the 17 fields of Nomad 1.1, and `Attributes` and `NodePool` where the record or the
/// caller has them, which older callers skip.
public struct NodeStub: Record, Sendable {
  private var whole = Node()
  private var wanted = NodeStubFields()

  public init(_ node: Node, _ wanted: NodeStubFields) { (whole, self.wanted) = (node, wanted) }

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field.derived("Address", whole.address)
    field.derived("Attributes", wanted.os ? whole.attribute("os.name").map { ["os.name": $0] } : nil, .omitEmpty)
    field("CreateIndex", &whole.createIndex)
    field("Datacenter", &whole.datacenter)
    field.derived("Drain", whole.isDraining)
    field("Drivers", &whole.drivers)
    field("HostVolumes", &whole.hostVolumes, .neverNil)
    field.derived("ID", whole.id.description)
    field("LastDrain", &whole.lastDrain)
    field("ModifyIndex", &whole.modifyIndex)
    field("Name", &whole.name)
    field("NodeClass", &whole.nodeClass)
    field("NodePool", &whole.nodePool, .omitEmpty)
    field.derived("NodeResources", wanted.resources ? whole.capacity : Encoded(), .sparseInJSON)
    field.derived("ReservedResources", wanted.resources ? whole.reservation : Encoded(), .sparseInJSON)
    field("SchedulingEligibility", &whole.eligibility)
    field("Status", &whole.status)
    field("StatusDescription", &whole.statusDescription)
    field.derived("Version", whole.version)
  }
}
