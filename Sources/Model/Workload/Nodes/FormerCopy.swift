import Base
import Wire

/// The data of a host volume that a move or a restore has set aside on a node.
public struct FormerCopy: Hashable, Sendable {
  /// `ID.former-N`, its directory in `host_volumes_dir`.
  public let name: String
  /// The volume of which it is a copy.
  public var volumeID: String { String(name.prefix(36)) }

  /// The node attribute with the names of up to `listedMax` copies, separated by commas.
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

  /// Reads the value of `attribute`.
  public static func all(in text: String?) -> [Self] {
    (text ?? "").split(separator: ",").prefix(listedMax).compactMap { Self(name: String($0)) }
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
