import Base
import Wire

/// A client's update for one allocation: an element of `Node.UpdateAlloc`.
public struct AllocationReport: Hashable, Sendable {
  public var id: AllocationID
  public var nodeID: String
  public var status = ClientStatus.pending
  public var description = ""
  public var tasks: NameMap<TaskState> = [:]
  /// Only for groups with a network of their own.
  public var address = ""
  public var interfaceName = ""
  public var health: AllocationHealth?

  public init(id: AllocationID, nodeID: String) {
    self.id = id
    self.nodeID = nodeID
  }

  public func pack(into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("ClientDescription", description)
      fields.add("ClientStatus", status)
      if let health { fields.add("DeploymentStatus") { health.pack(into: &$0) } }
      fields.add("ID", id)
      // Nomad clients always send it, and some CLI versions expect it.
      fields.add("NetworkStatus") { out in
        out.packMapHeader(3)
        out.pack("Address")
        out.pack(address)
        out.pack("DNS")
        out.packNil()
        out.pack("InterfaceName")
        out.pack(interfaceName)
      }
      fields.add("NodeID", nodeID)
      fields.add("TaskStates", tasks) { $1.pack(into: &$0) }
    }
  }
}

extension NameMap<TaskState> {
  /// Appends the map that `Allocation.encodedTaskStates` holds.
  public func pack(into out: inout [UInt8]) {
    out.packMapHeader(count)
    for pair in self {
      out.pack(pair.name)
      pair.value.pack(into: &out)
    }
  }

  public init(_ reader: inout MessagePackReader) throws(WireError) {
    self = try reader.readNamed { reader throws(WireError) in try TaskState(&reader) }
  }
}
