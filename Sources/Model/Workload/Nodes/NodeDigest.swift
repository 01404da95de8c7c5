import Base
import Wire

/// A digest of a server's copy of the data that one client has written: its registration, its reports and its services.
///
/// The servers' state can roll back: a backup is restored, a cluster is recovered from a server that lacked the last
/// writes, or a data directory is put back from a copy. No server can know of all these cases, but in each of them its
/// state is loaded anew. A server therefore sends this digest with the allocation list whenever its `epoch` is not the
/// one that the client names, and the client resends the data that differs. Nomad's agents ignore both fields.
public struct NodeDigest: Record, Hashable, Sendable {
  /// An allocation of the node that has not ended, as far as the server knows.
  public struct Entry: Record, Hashable, Sendable {
    public var id = AllocationID.zero
    /// A checksum of the last report; equal to `AllocationReport.checksum` of that report.
    public var report: UInt64 = 0
    /// The IDs of its services in the catalog.
    public var services: [String] = []

    public init() {}

    /// The entry of a stored allocation.
    public init(_ allocation: Allocation, services: [String]) {
      id = allocation.id
      report = reportChecksum(
        allocation.clientStatus, allocation.health, allocation.failingChecks, tasks: allocation.encodedTaskStates.bytes)
      self.services = services
    }

    public mutating func declare(_ field: inout Fields) {
      field("ID", &id)
      field("Report", &report)
      field("Services", &services)
    }
  }

  /// The field of `Node.GetClientAllocs` in which a client names the last epoch that it has seen.
  public static var epochField: StaticString { "DigestEpoch" }
  /// The epoch that a client sends before it has seen any. Zero asks for no digest.
  public static let noEpoch: UInt64 = 1

  /// Identifies one server's current copy of the node's data. It differs between servers, and changes when a server
  /// loads its state or another agent registers as the node.
  public var epoch = Self.noEpoch
  /// `Node.agentChecksum`, or 0 if the server does not know the node.
  public var agent: UInt64 = 0
  /// `Node.registrationChecksum`, or 0 if the server does not know the node.
  public var registration: UInt64 = 0
  /// In no particular order.
  public var allocations: [Entry] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Agent", &agent)
    field("Allocs", &allocations)
    field("Epoch", &epoch)
    field("Registration", &registration)
  }
}

extension Node {
  /// A checksum of the name, HTTP address and boot ID, which distinguish two agents with the same node ID.
  public var agentChecksum: UInt64 {
    checksum(of: [name, httpAddress, attribute(NodeIDTaken.bootAttribute) ?? ""].packed)
  }

  /// A checksum of what a client changes by registering again: attributes, metadata and dynamic volumes.
  public var registrationChecksum: UInt64 {
    let maps =
      [attributes, meta].map { (try? $0.decoded()) ?? [:] } + [volumeIDs]
      + [plugins.controllers, plugins.nodes].map { $0.mapValues { $0.isHealthy ? $0.allocationID : "" } }
    return checksum(of: maps.packed + [datacenter, nodeClass].packed)
  }
}

extension AllocationReport {
  /// The value of `NodeDigest.Entry.report` once a server has stored this report.
  public var checksum: UInt64 { reportChecksum(status, health, failingChecks, tasks: tasks.packed) }
}

private func reportChecksum(
  _ status: ClientStatus, _ health: AllocationHealth?, _ checks: [FailingCheck], tasks: [UInt8]
) -> UInt64 {
  checksum(of: tasks + status.rawValue.utf8 + [health?.isHealthy == nil ? 0 : 1] + checks.flatMap(\.packed))
}

private func checksum(of bytes: [UInt8]) -> UInt64 { UInt64(CRC32.checksum(bytes.bytes)) }
