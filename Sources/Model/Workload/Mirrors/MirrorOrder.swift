import Base
import Wire

/// What a node is to do with its copy of one mirrored volume. The leader repeats it every second, and the node stores
/// the last one that it has obeyed.
public struct MirrorOrder: Record, Hashable, Sendable {
  /// The state to reach.
  public enum Role: String, WireEnum, Sendable {
    /// The primary serves the volume, and acknowledges writes whether or not the mirror has them.
    case alone
    /// The primary freezes all writes when it loses the mirror.
    case guarded
    /// The primary ends the volume's tasks, and stops serving it.
    case release
    /// The node follows the primary.
    case mirror
    /// The mirror no longer lets the primary connect, which therefore acknowledges nothing more.
    case isolate
    /// The primary serves the volume without DRBD.
    case plain
    /// The node gives its copy up.
    case discard

    /// Whether the node offers the volume to tasks, once that is mounted.
    public var serves: Bool { self == .alone || self == .guarded || self == .plain }
  }

  public var role: Role = .mirror
  /// The node that the volume's record names.
  public var primaryID: String = ""
  public var mirror: VolumeMirror = VolumeMirror()
  /// Nil while the volume has no second node.
  public var link: MirrorLink?

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Role", &role)
    field("PrimaryID", &primaryID)
    field("Mirror", &mirror)
    field("Link", &link)
  }
}

/// The connection between the two copies, as one of the nodes sees it.
public struct MirrorLink: Record, Hashable, Sendable {
  /// Each as `HOST:PORT`.
  public var local: String = ""
  public var peer: String = ""
  /// Only the two nodes know it. It changes with their roles, so that a deposed primary cannot connect.
  public var secret: String = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Local", &local)
    field("Peer", &peer)
    field("Secret", &secret)
  }
}

/// What a node has of one mirrored volume.
public struct MirrorCopy: Record, Hashable, Sendable {
  /// Where the copy lies.
  public enum Place: String, WireEnum, Sendable {
    case nowhere
    /// Where tasks find it.
    case volume
    /// Under another name.
    case hidden
  }

  /// What DRBD says of the copy.
  public enum Disk: String, WireEnum, Sendable {
    /// DRBD does not run on it.
    case detached
    case failed
    /// It is being brought up to date, or is known to be behind.
    case behind
    case sound
  }

  /// The state of the link.
  public enum Connection: String, WireEnum, Sendable {
    case none, waiting, connected
  }

  public var place: Place = .nowhere
  /// See `VolumeMirror.lineage`. It is empty for a volume that has not been put on DRBD yet.
  public var lineage: String = ""
  public var disk: Disk = .detached
  public var connection: Connection = .none
  public var isPrimary: Bool = false
  public var isFrozen: Bool = false
  public var isMounted: Bool = false
  /// It is connected, and the other copy is complete.
  public var isPeerCurrent: Bool = false
  /// See `VolumeMirror.percent`.
  public var percent: Int = 0
  /// The directory that tasks get while this node serves the volume.
  public var path: String = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Place", &place)
    field("Lineage", &lineage)
    field("Disk", &disk)
    field("Connection", &connection)
    field("IsPrimary", &isPrimary)
    field("IsFrozen", &isFrozen)
    field("IsMounted", &isMounted)
    field("IsPeerCurrent", &isPeerCurrent)
    field("Percent", &percent)
    field("Path", &path)
  }
}

/// A node's answer to the orders for an application's volumes. Without `copies` or `laterOrders`, it is still at work.
public struct MirrorReport: Record, Hashable, Sendable {
  /// One for each order, after it was obeyed.
  public var copies: [MirrorCopy] = []
  /// What the node has stored, if one of those is later than the order. The servers' state has then gone back.
  public var laterOrders: [MirrorOrder] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Copies", &copies)
    field("LaterOrders", &laterOrders)
  }
}

/// What a node that could keep a mirror has found.
public struct MirrorInspection: Record, Hashable, Sendable {
  /// How much of its disk volumes may take.
  public var freeBytes: Int64 = 0
  /// To the address in the order, if that has one.
  public var roundTrip: Interval = .zero

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("FreeBytes", &freeBytes)
    field("RoundTrip", &roundTrip)
  }
}
