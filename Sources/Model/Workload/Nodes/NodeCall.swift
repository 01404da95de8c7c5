import Base
import Wire

/// A call that the leader makes to a node on its own behalf. The leader sends it with `send`, and the node's I/O layer
/// answers it through `NodeHandlers`. It carries no token, because only servers can call a node.
///
///     extension NodeCall<TrimRequest, TrimReply> {
///       public static let trimDisk = Self("TrimDisk", patience: .seconds(30))
///     }
public struct NodeCall<Request: NodeCallRequest, Reply: Record & Sendable>: Sendable {
  /// Tells the call from all others.
  public let name: String
  public let method: RPCMethod
  /// How long the node may work on it; at most `NodeCallHeader.patienceMax`.
  public let patience: Interval

  /// A call that travels as `Host.Call`, and so needs no row in any table. Nomad's agents neither serve nor relay it.
  public init(_ name: String, patience: Interval) {
    self.name = name
    method = .hostCall
    self.patience = patience
  }

  /// A call that has a method of its own in the protocol, as Nomad's calls do.
  public init(method: RPCMethod, patience: Interval) {
    name = method.name
    self.method = method
    self.patience = patience
  }

  /// The encoded request. `index` is that of the last log entry in the state from which it was decided.
  public func body(_ request: Request, decidedAt index: UInt64) -> [UInt8] {
    var header = NodeCallHeader()
    if method == .hostCall { header.name = name }
    header.effect = request.effect
    if header.effect != nil { header.index = index }
    var bytes: [UInt8] = []
    request.pack(with: header, into: &bytes)
    return bytes
  }
}

/// The arguments of a `NodeCall`.
public protocol NodeCallRequest: Record, Sendable {
  /// Filled in when the call is sent. Declare it as `NodeID`, by which another server relays the call.
  var nodeID: String { get set }
  /// Nil if the request does no harm when it arrives late, and no late request can harm it.
  var effect: NodeCallHeader.Effect? { get }
}

/// The fields that a `NodeCall` has besides those of its request. Nodes that do not know them ignore them.
public struct NodeCallHeader: Record, Sendable {
  /// What a call does to data on the node. Calls can overtake each other, as when they come from two leaders, so a node
  /// refuses to remove anything if it has been told to keep something by a later decision.
  public enum Effect: String, WireEnum, Sendable {
    case keeps, removes
  }

  /// Only in `Host.Call`.
  public var name = ""
  public var effect: Effect?
  /// With an `effect`, the index of the state from which the call was decided.
  public var index: UInt64 = 0

  /// How long a server that relays a call lets the node work. A CSI controller has two minutes, including the transfer.
  public static let patienceMax = Interval.seconds(110)

  public init() {}

  public static var fieldOptions: FieldOptions { .sparse }

  public mutating func declare(_ field: inout Fields) {
    field("NomaddCall", &name)
    field("NomaddEffect", &effect)
    field("NomaddIndex", &index)
  }
}

/// Why a `NodeCall` has no reply.
public enum NodeFailure: Error, Hashable, Sendable {
  /// No server has a connection to the node, so the call was not made.
  case notConnected
  /// No answer has come. The node may have carried the call out, or may still do so.
  case silent(String)
  /// The node has answered with this error.
  case refused(String)

  /// The cause, for people.
  public var text: String {
    switch self {
    case .notConnected: RPCErrorCode.noPathToNode.rawValue
    case .silent(let text), .refused(let text): text
    }
  }
}
