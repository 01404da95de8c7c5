import ACL
import Base
import Wire

/// Why a request about nodes or settings is refused before anything is proposed. Peers match on `text`
/// (docs/internals/protocol/rpc.md), so each is exactly what Nomad answers.
public enum RequestError: Error, Hashable, Sendable {
  case undecodable(WireError)
  case missing(Missing)
  case invalidStatus
  case invalidEligibility(String)
  case invalidAlgorithm(String)
  case eventSet
  case nodeID(NodeIDError)
  case nodeNotFound
  /// Registration under a known ID with another secret.
  case secretMismatchOnRegistration
  /// Allocation query with another secret; clients register again when they receive this error.
  case secretMismatch
  case eligibleWhileDraining
  case noEvents
  case noEventsForNode(String)
  case noAllocations
  /// The region holds work that `StateStore` does not model.
  case unsupported
  /// The caller may not do this.
  case forbidden(Denial)
  /// A reason with the HTTP status that the caller's agent is to answer with.
  case coded(Int, String)
  /// Any other reason, as a message for the caller.
  case refused(String)

  /// The required part that a request lacks. There is a case for each of Nomad's wordings.
  public enum Missing: Hashable, Sendable {
    case node, registrationID, datacenter, name, attributes, secretID
    case statusID, drainID, eligibilityID, evaluationID, deregistrationID, deregistrationIDs
    case allocationsID, allocationsSecretID, id
  }

  /// The HTTP status that the error asks for; 500 if it names none.
  public var status: Int {
    switch self {
    case .coded(let status, _): status
    case .forbidden: 403
    case .unsupported: 501
    default: 500
    }
  }

  /// The error as the caller receives it.
  public var text: String {
    switch self {
    case .undecodable(let error): "msgpack decode error: \(error)"
    case .missing(let what): what.text
    case .refused(let text): text
    case .coded(let status, let message): CodedError(status, message).text
    case .forbidden(let denial): denial.text
    case .invalidStatus: "invalid status for node"
    case .invalidEligibility(let value): "invalid scheduling eligibility \"\(value)\""
    case .invalidAlgorithm(let value): "invalid scheduler algorithm: \(value)"
    case .eventSet: "node event must not be set"
    case .nodeID(let error): error.text
    case .nodeNotFound: "node not found"
    case .secretMismatchOnRegistration: "node secret ID does not match. Not registering node."
    case .secretMismatch: "node secret ID does not match"
    case .eligibleWhileDraining: ApplyError.eligibleWhileDraining.text
    case .noEvents: "no node events given"
    case .noEventsForNode(let id): "no node events given for node \"\(id)\""
    case .noAllocations: "must update at least one allocation"
    // Uses Nomad's coded error format, so that any forwarding agent returns 501. Clients keep their tasks and retry.
    case .unsupported:
      CodedError(
        status,
        "this region holds data that nomadd does not support, and its leader is a nomadd server; "
          + "let a Nomad server lead"
      ).text
    }
  }

  /// Rejects a part of a record that exceeds `limit`, since a few such parts would fill a reply.
  public static func checkSize(_ bytes: Int, of what: String, limit: Int = 64 << 10) throws(RequestError) {
    guard bytes > limit else { return }
    throw .coded(400, "\(what) has \(bytes) bytes, the limit is \(limit): make it shorter")
  }

  static func decoding<T>(_ body: () throws(WireError) -> T) throws(RequestError) -> T {
    do throws(WireError) { return try body() } catch { throw .undecodable(error) }
  }
}

extension RequestError.Missing {
  var text: String {
    switch self {
    case .node: "missing node for client registration"
    case .registrationID: "missing node ID for client registration"
    case .datacenter: "missing datacenter for client registration"
    case .name: "missing node name for client registration"
    case .attributes: "missing attributes for client registration"
    case .secretID: "missing node secret ID for client registration"
    case .statusID: "missing node ID for client status update"
    case .drainID: "missing node ID for drain update"
    case .eligibilityID: "missing node ID for setting scheduling eligibility"
    case .evaluationID: "missing node ID for evaluation"
    case .deregistrationID: "missing node ID for client deregistration"
    case .deregistrationIDs: "missing node IDs for client deregistration"
    case .allocationsID, .id: "missing node ID"
    case .allocationsSecretID: "missing node secret ID for client status update"
    }
  }
}

extension WireValue {
  /// Reads the body of a request.
  public init(request body: RawSpan) throws(RequestError) {
    do throws(WireError) { try self.init(decoding: body) } catch { throw .undecodable(error) }
  }
}
