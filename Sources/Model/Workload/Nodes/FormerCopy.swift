import Base
import Wire

/// The data of a host volume that a move, a restore or a deletion has set aside on a node.
public struct FormerCopy: Hashable, Sendable {
  /// Why a copy was set aside.
  public enum Reason: String, Sendable {
    /// Its volume was deleted. Only such a copy is erased by itself.
    case deleted
    /// A restore or a move has put other data in its place.
    case replaced
    /// Its volume has gone to another node.
    case left
    /// It was a mirror's second copy, and was still being filled. Its file system may be unusable.
    case incomplete
  }

  /// `ID.former-N`, its directory in `host_volumes_dir`.
  public let name: String
  /// The volume of which it is a copy.
  public var volumeID: String { String(name.prefix(36)) }
  /// Nil if it is not known, as for a copy that 0.2.0 has made.
  public var reason: Reason?
  /// By the node's clock; nil until the node has looked.
  public var since: WallTime?
  /// The space that it takes; nil until the node has looked.
  public var bytes: Int64?

  /// How long the copies of a deleted volume stay.
  public static let lifetime: Interval = .hours(7 * 24)
  /// The node attribute with the `entry` of up to `listedMax` copies, separated by commas.
  public static let attribute = "unique.nomadd.former_copies"
  /// Further copies appear once these are deleted.
  public static let listedMax = 64

  /// Nil for any other name, so that a copy never stands for a volume in use or for a path elsewhere.
  public init?(name: String) {
    let rest = name.dropFirst(36)
    guard AllocationID(String(name.prefix(36))) != nil, rest.hasPrefix(".former-"), UInt32(rest.dropFirst(8)) != nil
    else { return nil }
    self.name = name
  }

  /// Reads an `entry`, or a name alone.
  public init?(entry: some StringProtocol) {
    let parts: [String] = entry.split(separator: ":", omittingEmptySubsequences: false).map { String($0) }
    self.init(name: parts.first ?? "")
    guard parts.count == 4 else { return }
    reason = Reason(rawValue: parts[1])
    since = UInt32(parts[2]).map { WallTime(unixNanoseconds: Int64($0) * 1_000_000_000) }
    bytes = Int64(parts[3]).map { min(max(0, $0), 1 << 50) }
  }

  /// All that is known of it, as one word.
  public var entry: String {
    [name, reason?.rawValue, since.map { "\($0.unixSeconds)" }, bytes.map { "\($0)" }].map { $0 ?? "" }
      .joined(separator: ":")
  }

  /// When it is erased; nil if it stays until somebody deletes it.
  public var expiry: WallTime? { reason == .deleted ? since.map { $0 + Self.lifetime } : nil }

  /// Reads the value of `attribute`.
  public static func all(in text: String?) -> [Self] {
    (text ?? "").split(separator: ",").prefix(listedMax).compactMap { Self(entry: $0) }
  }

  /// Asks a node to delete one copy, in place of the garbage that `Allocations.GarbageCollectAll` otherwise collects.
  public struct Removal: Record, Sendable {
    public var nodeID = ""
    public var name = ""

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field(.nodeID, &nodeID)
      field("NomaddFormerCopy", &name)
    }
  }
}

extension Node {
  /// Those that it has reported.
  public var formerCopies: [FormerCopy] { FormerCopy.all(in: attribute(FormerCopy.attribute)) }
}
