import ACL
import Base
import JSON
import Testing
import Wire

@testable import Server

/// A server with ACLs.
extension LoneServer {
  static let management = "aaaaaaaa-2222-4333-8444-555555555555"

  /// Calls that name no token present the management token.
  static func withACLs(adjust: (inout ServerConfiguration) -> Void = { _ in }) throws -> LoneServer {
    let server = try LoneServer {
      ($0.acl.isEnabled, $0.acl.authoritativeRegion) = (true, "global")
      adjust(&$0)
    }
    _ = try server.call(.aclBootstrap, ["BootstrapSecret": .string(management)])
    server.defaultToken = management
    return server
  }

  /// The name of a new policy.
  func policy(_ rules: String, job: JSONValue = nil) throws -> String {
    let name = "p\(state.lastIndex)"
    _ = try call(.aclUpsertPolicies, ["Policies": [["Name": .string(name), "Rules": .string(rules), "JobACL": job]]])
    return name
  }

  /// The secret of a new token.
  func token(policies: [String], lifetime: Interval = .zero) throws -> String {
    let token: JSONValue = [
      "Type": "client", "Policies": .array(policies.map(JSONValue.string)),
      "ExpirationTTL": .integer(lifetime.nanoseconds),
    ]
    return try #require(call(.aclUpsertTokens, ["Tokens": [token]])["Tokens"]?.array?.first?["SecretID"]?.string)
  }

  func token(_ rules: String) throws -> String { try token(policies: [policy(rules)]) }

  func call(_ method: RPCMethod, _ fields: JSONObject = [:], as token: String) throws -> JSONObject {
    var fields = fields
    fields["AuthToken"] = .string(token)
    return try call(method, fields)
  }

  /// Whether the caller is turned away, whatever else may be wrong with its request.
  func denies(_ method: RPCMethod, _ fields: JSONObject = [:], as token: String) throws -> Bool {
    var text = ""
    if case .stream = method.row {
      let (id, start) = open(method, fields, as: token)
      text = String(decoding: streamed[start...], as: UTF8.self)
      drive { $0.closeStream(id, at: $1, effects: &$2) }
    } else {
      do { _ = try call(method, fields, as: token) } catch let error as RPCErrorMessage {
        text = error.text
      } catch is WireError {
        // The reply is not a map, as that of `Status.Leader`.
      }
    }
    return text.contains(Permission.denied) || text.hasPrefix("Unknown allocation")
  }

  /// What the stream sends follows `start` in `streamed`.
  @discardableResult
  func open(_ method: RPCMethod, _ fields: JSONObject, as token: String) -> (stream: LocalStreamID, start: Int) {
    var fields = fields
    fields["AuthToken"] = .string(token)
    let (id, start, request) = (LocalStreamID(number: 1), streamed.count, encode(fields))
    drive { $0.openStream(id, method, request: request, at: $1, effects: &$2) }
    return (id, start)
  }
}
