import Base
import Wire

/// The sender of a request: its address, its certificate role, the identity that its token proves, and its rights.
public struct Caller: Sendable {
  /// The identity that a token proves.
  public enum Identity: Hashable, Sendable {
    /// ACLs are off, and the token was not looked at.
    case unchecked
    /// No token.
    case anonymous
    /// An ACL token.
    case token(accessorID: String)
    /// A client agent, by its signed identity or else by its secret.
    case node(NodeID, isSigned: Bool)
    /// A task or a service of an allocation that has not ended.
    case workload(TaskScope)
    /// Admits new nodes to a pool; `name` is empty if they may have any name.
    case introduction(pool: String, name: String)
  }

  /// The objects of a request that a permission check needs.
  public struct Target: Sendable {
    /// `*` stands for "at least one".
    public var namespace: String
    /// The name of a node pool; `*` stands for "at least one".
    public var name: String
    /// Nil if the request is about no particular node.
    public var node: NodeID?

    public init(namespace: String = "default", name: String = "", node: NodeID? = nil) {
      self.namespace = namespace
      self.name = name
      self.node = node
    }
  }

  /// The other end of the connection.
  public var address: IPAddress
  /// The role that the connection's TLS certificate proves.
  public var certificate: CertificateRole
  public var identity: Identity
  /// Allows everything while ACLs are off.
  public var rights: Rights

  public init(address: IPAddress, certificate: CertificateRole = .unchecked, identity: Identity, rights: Rights) {
    self.address = address
    self.certificate = certificate
    self.identity = identity
    self.rights = rights
  }

  /// The prefix of the tokens that a server sends to a node in place of a caller's own.
  public static let delegationPrefix = "nomadd-delegation."

  /// Servers and clients refuse a longer token, so the audit log needs at most this many bytes to identify a caller.
  public static let tokenBytesMax = 16 << 10

  /// The node that the token belongs to; nil if the caller is not a client agent.
  public var node: NodeID? { if case .node(let id, _) = identity { id } else { nil } }

  /// Whether the caller has `permission`. While ACLs are off, only the certificate is checked.
  public func may(_ permission: Permission, on target: Target = Target()) -> Bool {
    switch permission {
    case .anyone, .filtered, .variables: true
    case .server: certificate == .server || certificate == .unchecked
    case .node: certificate != .other && (identity == .unchecked || node != nil)
    case .registration:
      switch identity {
      case .unchecked, .anonymous, .node, .introduction: certificate != .other
      case .token, .workload: false
      }
    case .ownNode: identity == .unchecked || node != nil && node == target.node
    case .signedIdentity:
      switch identity {
      case .unchecked, .node(_, isSigned: true): true
      case .workload(let task): !rights.isTenant || task.namespace == target.namespace
      case .anonymous, .token, .node, .introduction: false
      }
    case .allNamespaces: target.namespace == "*"
    case .management: rights.isManagement
    case .level(let level, let area): rights.allows(level, on: area)
    case .operation(let capability): rights.allows(operation: capability)
    case .namespace(let capabilities, _): rights.allows(anyOf: capabilities, in: target.namespace)
    case .nodePool(let capability, _):
      target.name == "*" ? rights.allowsSearchingNodePools : rights.allows(capability, nodePool: target.name)
    case .anyOf(let all): all.contains { may($0, on: target) }
    case .allOf(let all): !all.isEmpty && all.allSatisfy { may($0, on: target) }
    }
  }
}
