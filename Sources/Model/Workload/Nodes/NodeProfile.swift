import Base
import Wire

/// The scheduler's view of a node: attributes, resources and eligibility.
///
/// Derived from the record that a client registered. Nothing is written back: the record itself stays with its table.
public struct NodeProfile: Hashable, Sendable {
  /// A node's status, spelled as on the wire.
  public enum Status: String, Sendable {
    case initializing, ready, down, disconnected
    case unset = ""
  }

  /// The node's UUID.
  public var id: RecordID<NodeProfile>
  /// The node's display name; unlike its ID it need not be unique.
  public var name = ""
  /// Matched against the `datacenters` of jobs.
  public var datacenter = ""
  /// `default` for clients that predate node pools.
  public var pool = "default"
  /// The operator's `node_class`, for constraints; empty for none.
  public var nodeClass = ""
  public var status = Status.unset
  /// False if the node is closed to new allocations.
  public var isEligible = true
  /// Nil if the node is not draining.
  public var drain: DrainStrategy?
  /// The values of `${attr.NAME}`.
  public var attributes: NameMap<String> = [:]
  /// The values of `${meta.NAME}`.
  public var meta: NameMap<String> = [:]
  /// For each driver name, whether the driver is both detected and healthy.
  public var drivers: NameMap<Bool> = [:]
  /// By name: whether the volume is read-only.
  public var hostVolumes: NameMap<Bool> = [:]
  /// The IDs of the dynamic host volumes, by name.
  public var volumeIDs: NameMap<String> = [:]
  /// Which jobs may use each volume of `volumeIDs`. The node's record does not have this: `StateStore.profile` fills it
  /// in.
  public var dynamicVolumes: NameMap<VolumeAvailability> = [:]
  /// The node's total and reserved resources.
  public var resources = NodeResources()

  public init(id: RecordID<NodeProfile>, name: String) {
    self.id = id
    self.name = name
  }

  /// New allocations may be placed here.
  public var isSchedulable: Bool { status == .ready && isEligible && drain == nil }
}

extension NodeProfile {
  /// Nil if a part of the record cannot be decoded, or its status is unknown.
  public init?(_ node: Node) {
    guard let status = Status(rawValue: node.status) else { return nil }
    self.init(id: RecordID(high: node.id.high, low: node.id.low), name: node.name)
    datacenter = node.datacenter
    nodeClass = node.nodeClass
    self.status = status
    if !node.nodePool.isEmpty { pool = node.nodePool }
    do throws(WireError) {
      drain = try node.drainStrategy.decoded()
      attributes = try node.attributes.decoded() ?? [:]
      meta = try node.meta.decoded() ?? [:]
      drivers = try node.drivers.decoded()?.mapValues { $0.isDetected && $0.isHealthy } ?? [:]
      hostVolumes = try node.hostVolumes.decoded()?.mapValues(\.isReadOnly) ?? [:]
      volumeIDs = node.volumeIDs
      dynamicVolumes = volumeIDs.mapValues { _ in VolumeAvailability(nil) }
      resources = try NodeResources(
        node.capacity.decoded() ?? NodeCapacity(), node.reservation.decoded() ?? NodeReservation())
    } catch {
      return nil
    }
    isEligible = node.eligibility != Node.ineligible && attributes[Node.shutdownAttribute] == nil
    resources.allocationCountMax = node.allocationCountMax
  }
}
