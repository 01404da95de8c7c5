import Base
import Wire

/// Why a request is denied, naming the right that the caller lacks.
///
/// The text ends in `Permission denied`, because Nomad's agents choose the status 403 by that ending. A reason names
/// only what the caller has sent or may read, and so never says where an object is or whether it exists.
public struct Denial: Hashable, Sendable {
  /// A clause without a full stop; empty if there is nothing to add. It must begin with one of `openings`.
  public let reason: String

  public init(reason: String) { self.reason = reason }

  /// A denial without a reason, for endpoints that only agents call.
  public static let unexplained = Denial(reason: "")
  /// The token is unknown or has expired. A deleted token cannot be told from one that never existed.
  public static let invalidToken = Denial(reason: "the token is unknown or has expired")
  /// For an endpoint that any token may use.
  public static let missingToken = Denial(reason: "no token was sent")
  /// Ends a stream that was allowed when it began.
  public static let revoked = Denial(reason: "the token is no longer valid, or no longer allows this")

  /// The error as the caller receives it.
  public var text: String { reason.isEmpty ? Permission.denied : "\(reason): \(Permission.denied)" }

  /// Whether an error that has come from another agent, or from another state machine of this agent, is a denial.
  public static func isDenial(_ errorText: String) -> Bool {
    RPCErrorCode(parsingDenial: errorText) == .permissionDenied
  }

  /// Whether the text also begins as a denial does. Another error can end like one by repeating a caller's words.
  public static func isEntireDenial(_ errorText: String) -> Bool {
    isDenial(errorText) && openings.contains { errorText.hasPrefix($0) }
  }

  /// How the reasons of denials begin. The audit log records a denial with another beginning as a failure.
  private static let openings: [String] = [
    Permission.denied, "no token was sent", "the token lacks ", invalidToken.reason, revoked.reason,
    "the node's identity lacks ", "the task's identity lacks ", "the one-time token is ", "the key of this client is ",
    "this node has disable_remote_exec", "the agent does not have enable_debug",
    "global tokens and logins are suspended",
  ]

  /// `name` in quotes, for a reason. Peers search errors for phrases such as "No cluster leader", so a name is only
  /// repeated if it is one short word.
  public static func quote(_ name: String) -> String {
    let isWord = name.utf8.count <= 128 && name.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7F }
    return isWord ? name.quoted : "(with an unusual name)"
  }
}

extension Caller {
  /// The denial for a caller that lacks `right`, such as `read on the variable "a/b"`.
  public func denial(lacking right: String) -> Denial {
    switch identity {
    case .anonymous: Denial(reason: "no token was sent, and this needs \(right)")
    case .unchecked, .token, .introduction: Denial(reason: "the token lacks \(right)")
    case .node: Denial(reason: "the node's identity lacks \(right)")
    case .workload: Denial(reason: "the task's identity lacks \(right)")
    }
  }

  /// The denial for a caller that lacks `permission`. `named` must hold only what the caller itself has named.
  public func denial(lacking permission: Permission, on named: Target = Target()) -> Denial {
    guard let right = permission.right(on: named, missingFrom: self) else {
      return identity == .anonymous ? .missingToken : .unexplained
    }
    return denial(lacking: right)
  }
}

extension Permission {
  /// The right that a token needs for this permission, as policies spell it; nil if no token can have it.
  fileprivate func right(on named: Caller.Target, missingFrom caller: Caller) -> String? {
    switch self {
    case .anyone, .filtered, .variables, .server, .node, .registration, .ownNode, .signedIdentity, .allNamespaces:
      return nil
    case .management: return "management rights"
    case .level, .operation: return description
    case .namespace(let capabilities, let object):
      return "\(capabilities == .all ? "a capability" : description) in \(Self.place(of: object, named))"
    case .nodePool:
      return "\(description) on " + (named.name.isEmpty ? "a node pool" : "the node pool \(Denial.quote(named.name))")
    case .anyOf(let all): return all.lazy.compactMap { $0.right(on: named, missingFrom: caller) }.first
    case .allOf(let all):
      var target = named
      if target.namespace.isEmpty { target.namespace = "default" }
      let missing = all.filter { !caller.may($0, on: target) }
      // No single permission is missing if the name itself was rejected for containing non-ASCII characters.
      return (missing.isEmpty ? all : missing).compactMap { $0.right(on: named, missingFrom: caller) }
        .joined(separator: ", and ")
    }
  }

  private static func place(of object: Object, _ named: Caller.Target) -> String {
    switch object {
    case .allocation: "the allocation's namespace"
    case .evaluation: "the evaluation's namespace"
    case .deployment: "the deployment's namespace"
    case .request, .node, .service, .namespace, .nodePool, .content:
      named.namespace == "*"
        ? "some namespace" : "the namespace \(Denial.quote(named.namespace.isEmpty ? "default" : named.namespace))"
    }
  }
}
