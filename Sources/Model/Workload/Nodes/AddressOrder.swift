import Base
import Wire

extension NodeCall<AddressOrder, EncodedFields> {
  /// Has a node hold the ingress's floating address, or give it up. The leader repeats it every second.
  public static let holdAddress: Self = Self("HoldAddress", patience: .seconds(5))
}

/// The request of `NodeCall.holdAddress`.
public struct AddressOrder: NodeCallRequest, Hashable {
  public var nodeID: String = ""
  /// Empty if the node is to hold none.
  public var address: String = ""
  /// A hook has the provider route the address to the node, so it need not belong to one of the node's networks.
  public var isRouted: Bool = false
  /// No node has held the address yet, so any machine that answers for it is somebody else's.
  public var mustBeFree: Bool = false

  /// The node attribute with the address that a node holds.
  public static let attribute: String = "unique.nomadd.floating_ip"

  public init() {}

  /// A node that obeys a late order finds the real holder on its link, and gives way.
  public var effect: NodeCallHeader.Effect? { nil }

  public mutating func declare(_ field: inout Fields) {
    field("NodeID", &nodeID)
    field("Address", &address)
    field("IsRouted", &isRouted)
    field("MustBeFree", &mustBeFree)
  }
}
