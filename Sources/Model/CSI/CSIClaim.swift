import Base
import Wire
import Workload

/// An allocation's hold on a volume. It lasts from before the volume is attached until after it is detached. Nomad's
/// `CSIVolumeClaim`.
public struct CSIClaim: Record, Hashable, Sendable {
  /// How far the release has come, by Nomad's numbers.
  public enum State: Int, Sendable {
    case taken = 0
    /// The node has given the volume up, but may still have it mounted.
    case unmounting = 4
    case unmounted = 1
    case detached = 2
    case free = 3
  }

  public var allocationID = "", nodeID = "", accessMode = "", attachmentMode = ""
  /// The storage system's name for the node, which is kept so that a lost node can be detached.
  public var externalNodeID = ""
  public var writes = false
  public var state = State.taken

  /// In the order of their numbers in the CSI specification, which begin with 1.
  public static let accessModes = [
    "single-node-writer", "single-node-reader-only", "multi-node-reader-only", "multi-node-single-writer",
    "multi-node-multi-writer",
  ]

  public init() {}

  /// The claim that a job's `volume` block needs, without allocation and node.
  public init(_ request: VolumeRequest) {
    accessMode = request.accessMode
    attachmentMode = request.attachmentMode
    writes = !request.isReadOnly && !accessMode.hasSuffix("reader-only")
  }

  public mutating func declare(_ field: inout Fields) { declare(&field, mode: "Mode") }

  fileprivate mutating func declare(_ field: inout Fields, mode: StaticString) {
    field("AccessMode", &accessMode)
    field("AllocationID", &allocationID)
    field("AttachmentMode", &attachmentMode)
    field("ExternalNodeID", &externalNodeID)
    field.converted(mode, writes ? 1 : 0) { writes = $0 == 1 }
    field("NodeID", &nodeID)
    field.converted("State", state.rawValue) { state = State(rawValue: $0) ?? .unmounting }
  }

  /// The claim's two modes.
  public var capability: HostVolume.Capability {
    var capability = HostVolume.Capability()
    capability.accessMode = accessMode
    capability.attachmentMode = attachmentMode
    return capability
  }

  /// Whether the node has yet to confirm that the volume is unmounted.
  public var mayBeMounted: Bool { state == .taken || state == .unmounting }

  /// Whether this claim's access mode keeps the other claim off the volume.
  public func excludes(_ other: CSIClaim) -> Bool {
    accessMode.hasPrefix("single-node") || (accessMode == "multi-node-single-writer" && writes && other.writes)
  }

  /// Whether either claim excludes the other.
  public func conflicts(with other: CSIClaim) -> Bool { excludes(other) || other.excludes(self) }
}

/// The request of `CSIVolume.Claim`, and the log entry of type 37.
public struct CSIClaimChange: Record, Hashable, Sendable {
  public var volume = ScopedName("", in: "")
  public var claim = CSIClaim()

  public init() {}

  public init(_ claim: CSIClaim, on volume: ScopedName) {
    self.claim = claim
    self.volume = volume
  }

  public mutating func declare(_ field: inout Fields) {
    claim.declare(&field, mode: "Claim")
    field("Namespace", &volume.namespace)
    field("VolumeID", &volume.name)
  }
}

extension JobGroup {
  /// The `volume` blocks for CSI by volume ID, for the allocation with this name index. Of two blocks for one volume,
  /// the one that writes counts.
  public func csiRequests(forIndex index: Int) -> NameMap<VolumeRequest> {
    var requests: NameMap<VolumeRequest> = [:]
    for request in self.volumes.values where request.type == "csi" {
      let id = request.sourceName(forIndex: index)
      if requests[id].map({ CSIClaim($0).writes }) != true { requests[id] = request }
    }
    return requests
  }
}

extension Allocation {
  /// The claims that the allocation needs, by volume ID.
  public var csiClaims: NameMap<CSIClaim> {
    (group?.csiRequests(forIndex: index ?? 0) ?? [:]).mapValues { request in
      var claim = CSIClaim(request)
      claim.allocationID = "\(id)"
      claim.nodeID = nodeID?.description ?? ""
      return claim
    }
  }

  /// The IDs of the plugins for which the allocation mounts volumes.
  public var nodePluginIDs: [String] {
    (group?.tasks ?? []).compactMap { $0.storagePlugin }.filter { $0.type != "controller" }.map { $0.id }
  }
}
