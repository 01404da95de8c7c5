import Base
import RPC
import Region
import State
import Wire
import Workload

/// A client speaks only for its own node. The server that it is connected to checks this, because only that one knows
/// what the connection has proved before.
extension ServerCore {
  /// Older clients may send no token with their reports.
  private static let firstWithTokens = BuildNumber("1.7.0")

  /// Why a report from an untrusted host is refused. `own` is the node that its connection belongs to.
  func refusal(ofReport request: borrowing Request, by own: NodeID?) -> String? {
    let denied = "Permission denied"
    // The other region would take it as coming from a server.
    guard request.options.region == configuration.region.name else { return denied }
    let token = request.options.authToken
    do throws(WireError) {
      for id in try subjects(of: request, besides: own) where !proves(token, node: id) { return denied }
      return nil
    } catch {
      return "msgpack decode error: \(error)"
    }
  }

  /// Keys may be repeated, so every occurrence counts.
  private func subjects(of request: borrowing Request, besides own: NodeID?) throws(WireError) -> Set<NodeID> {
    var ids: Set<NodeID> = []
    func add(_ id: NodeID?) { if let id, id != own { ids.insert(id) } }
    var reader = MessagePackReader(request.body)
    for _ in 0..<(try reader.readMapHeader()) {
      switch try reader.readRaw() {
      case "NodeID":
        let text = try reader.readString()
        add(try? NodeID(text))
      case "NodeEvents":
        for text in try FieldMap(try reader.skip()).names { add(try? NodeID(text)) }
      case "Services":
        for _ in 0..<(try reader.readArrayHeader()) {
          let text = try FieldMap(try reader.skip()).text("NodeID")
          add(try? NodeID(text))
        }
      case "Alloc":
        for _ in 0..<(try reader.readArrayHeader()) {
          add(replica.state.allocation(try Allocation(&reader).id)?.nodeID.map { NodeID($0) })
        }
      default: try reader.skip()
      }
    }
    return ids
  }

  /// What cannot be judged here passes: refusing heartbeats by mistake would take a node's tasks away.
  private func proves(_ token: String, node id: NodeID) -> Bool {
    guard let node = replica.state.node(id) else { return true }
    if let version = BuildNumber(node.version), let first = Self.firstWithTokens, version < first { return true }
    if replica.state.foreignTables.contains(.variables), WebToken(token) != nil { return true }
    return (try? replica.state.authenticate(token, as: id)) != nil
  }
}

extension RPCMethod {
  /// A client tells the servers about its node, its allocations or its services.
  var isReport: Bool {
    switch self {
    case .nodeUpdateStatus, .nodeUpdateAllocation, .nodeEmitEvents, .serviceRegistrationUpsert: true
    default: false
    }
  }
}
