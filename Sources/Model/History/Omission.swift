import Base
import Wire
import Workload

/// A part of history that an answer lacks, and why. Every answer about history lists these, so that a part is never
/// taken for the whole.
public struct Omission: Record, Hashable, Sendable {
  /// Why something could not be read.
  public enum Cause: String, WireEnum, Sendable {
    /// The node is down, or no server has a connection to it.
    case down
    /// The node has not answered in time.
    case silent
    /// The node runs Nomad, which keeps no history.
    case unsupported
    /// Reading has failed.
    case failed
    /// It was deleted, for its age or to make room.
    case expired
    /// The request has reached a bound on its time or size.
    case limit
  }

  public var cause = Cause.failed
  /// Empty unless it concerns one node.
  public var nodeID = ""
  public var nodeName = ""
  /// Nil if it concerns the whole period that was asked for.
  public var period: Period?
  /// A full sentence for people, which names the node.
  public var text = ""

  public init() {}

  public init(_ cause: Cause, _ text: String, nodeID: String = "", nodeName: String = "", period: Period? = nil) {
    self.cause = cause
    self.text = text
    self.nodeID = nodeID
    self.nodeName = nodeName
    self.period = period
  }

  public mutating func declare(_ field: inout Fields) {
    field("Cause", &cause)
    field("NodeID", &nodeID)
    field("NodeName", &nodeName)
    field("Period", &period)
    field("Text", &text)
  }
}

extension NodeAttribute {
  /// Marks a client that keeps history, and serves the calls that read it.
  public static let keepsHistory = NodeAttribute("nomadd.history", "1")
}
