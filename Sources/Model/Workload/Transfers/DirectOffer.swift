import Base
import Wire

/// Lets one other node open one connection to this one, for the bytes of a volume or of an image. It travels through
/// the leader in the reply to a call, so only a node that the leader has authorised learns it.
public struct DirectOffer: Record, Hashable, Sendable {
  /// The node's address in the private network, whose tunnel encrypts the bytes.
  public var address = ""
  /// The caller sends this first.
  public var ticket: [UInt8] = []
  /// The answer, which shows that no task has taken the port.
  public var proof: [UInt8] = []

  /// The TCP port, which is open only while an offer stands.
  public static let port: UInt16 = 4649

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Address", &address)
    field("Ticket", &ticket)
    field("Proof", &proof)
  }
}
