import ACL
import Base
import JSON
import Wire

/// One line of the audit log: who asked for which change, and with what outcome (docs/guide/access.md).
///
/// An entry holds names and IDs only. Contents, arguments and the texts of errors may quote secrets, and are left out.
public struct AuditEntry: Hashable, Sendable {
  /// How the request has reached this agent.
  public enum Channel: String, Hashable, Sendable {
    case http, rpc
    /// A task's `secrets/api.sock`.
    case taskSocket = "task-socket"
  }

  /// What became of a request.
  public enum Outcome: String, Hashable, Sendable {
    /// The request was carried out; for `exec`, the command has run or is running.
    case done
    /// Permission was denied.
    case refused
    /// The request failed with an error other than a denial.
    case failed
    /// The request may or may not have been carried out, because the response was lost.
    case unknown
    /// An `exec` session has had neither output nor an error so far.
    case open
  }

  /// When the request arrived.
  public let time: WallTime
  /// The name of an RPC, or else the verb and the pattern of an HTTP route.
  public let action: String
  /// The other end of the connection.
  public let address: IPAddress
  public let channel: Channel
  /// A server has forwarded the request, so `address` is not the caller's.
  public var isForwarded = false
  public var actor = AuditActor(.unknown)
  /// What the request is about, such as `job` and `namespace`.
  public private(set) var object = JSONObject()
  /// Stays `unknown` until one of the `setOutcome` methods is called.
  public internal(set) var outcome = Outcome.unknown
  /// The status code of the HTTP response.
  public internal(set) var status: Int?
  /// Why the request was refused or has failed, where that can be said without quoting the request; else empty.
  public internal(set) var reason = ""
  /// The secret that the caller has presented, by which `actor` is found. It is never written.
  public private(set) var token: String
  /// Nil for a request that the agent handles without an RPC.
  let method: RPCMethod?

  /// Longer names are truncated.
  private static let nameBytesMax = 200

  /// An entry without an object or an outcome. `method` is the RPC that carries the request out, if there is one.
  public init(
    action: String, method: RPCMethod?, token: String, from address: IPAddress, over channel: Channel, at time: WallTime
  ) {
    self.action = Self.prefix(of: action, bytes: Self.nameBytesMax)
    self.method = method
    // One byte more than the limit is kept, so that truncation cannot turn an overlong token into a valid one.
    self.token = Self.prefix(of: token, bytes: Caller.tokenBytesMax + 1)
    self.address = address
    self.channel = channel
    self.time = time
  }

  /// Drops a token that could not be resolved, so that `actor` stays as it is.
  public mutating func forgetToken() { token = "" }

  /// Sets one member of `object`, unless `text` is empty.
  public mutating func setObjectField(_ label: String, _ text: String) {
    if !text.isEmpty { setObjectField(label, values: [.string(text)]) }
  }

  mutating func setObjectField(_ label: String, values: [JSONValue]) {
    let shown = values.map { value in value.string.map { JSONValue.string(printable($0)) } ?? value }
    if !shown.isEmpty { object[label] = shown.count == 1 ? shown[0] : .array(shown) }
  }

  /// Truncates `text` and redacts the caller's token in it, since people paste tokens where a name belongs.
  func printable(_ text: String) -> String {
    // Twice the limit is kept at first, so that a token that straddles the limit is still found.
    var text = Self.prefix(of: text, bytes: 2 * Self.nameBytesMax)
    if token.utf8.count >= 16 { text = text.replacing(token.prefix(Self.nameBytesMax), with: "REDACTED") }
    return Self.prefix(of: text, bytes: Self.nameBytesMax)
  }

  private static func prefix(of text: String, bytes: Int) -> String {
    text.utf8.count <= bytes ? text : String(decoding: text.utf8.prefix(bytes), as: UTF8.self)
  }

  /// Removes a field of `object` that the request has named, but that has no effect on it.
  public mutating func removeObjectField(_ label: String) { object.members.removeAll { $0.name == label } }

  /// Selects the memory and disk quota that the line counts against.
  public var priority: AuditPriority {
    if outcome == .done { return .change }
    // A request that may have run counts as a change, or a caller could hide an `exec` by disconnecting early.
    if outcome == .open || outcome == .unknown, actor.isIdentified || actor.kind == .unchecked { return .change }
    return actor.isIdentified ? .attempt : .unauthenticatedAttempt
  }

  /// One JSON object and a newline.
  public var line: [UInt8] {
    var members: JSONObject = [
      "time": .string(GoTime(time).text ?? ""), "action": .string(action), "object": .object(shownObject),
      "outcome": .string(outcome.rawValue),
    ]
    if !reason.isEmpty { members["reason"] = .string(reason) }
    if let status { members["status"] = .integer(Int64(status)) }
    members["caller"] = .string(actor.kind.rawValue)
    members["name"] = .string(actor.name)
    members["accessor"] = .string(actor.accessorID)
    members["address"] = .string(channel == .taskSocket ? "" : "\(address)")
    members["via"] = .string(channel.rawValue)
    if isForwarded { members["forwarded"] = true }
    return Array(JSONValue.object(members).text().utf8) + [0x0A]
  }

  /// `object` as it is logged. Accessor IDs are shortened unless the request succeeded, because the caller may have
  /// sent a token's secret in place of one.
  private var shownObject: JSONObject {
    guard outcome != .done, let accessors = object[Self.accessorLabel] else { return object }
    var shown = object
    let beginnings = (accessors.array ?? [accessors]).map { ($0.string ?? "").prefix(8) + "..." }
    shown[Self.accessorLabel] = .string(beginnings.joined(separator: ", "))
    return shown
  }

  /// The member of `object` that holds the accessors of tokens.
  public static let accessorLabel = "accessor"
}

/// The holder of a request's token.
public struct AuditActor: Hashable, Sendable {
  /// The kind of credential that the caller sent.
  public enum Kind: String, Hashable, Sendable {
    case token, task, node
    /// No token was sent.
    case anonymous
    /// The token is not valid, or this agent could not find out.
    case unknown
    /// ACLs are off.
    case unchecked
  }

  public let kind: Kind
  /// The name of a token, `namespace/job/task` of a task, or the ID of a node; else empty.
  public let name: String
  /// Empty unless `kind` is `token`.
  public let accessorID: String

  public init(_ kind: Kind, name: String = "", accessorID: String = "") {
    self.kind = kind
    self.name = name
    self.accessorID = accessorID
  }

  /// The holder of `identity`. `tokenName` is used only for an ACL token.
  public init(_ identity: Caller.Identity, tokenName: String) {
    switch identity {
    case .unchecked: self.init(.unchecked)
    case .anonymous: self.init(.anonymous)
    case .introduction: self.init(.unknown)
    case .token(let accessorID): self.init(.token, name: tokenName, accessorID: accessorID)
    case .node(let id, _): self.init(.node, name: "\(id)")
    case .workload(let scope): self.init(.task, name: "\(scope.namespace)/\(scope.job)/\(scope.task)")
    }
  }

  /// Whether the caller is authenticated.
  public var isIdentified: Bool { kind == .token || kind == .task || kind == .node }
}

/// Each priority has its own quota, so that no flood of attempts displaces the record of a change.
public enum AuditPriority: Int, CaseIterable, Hashable, Sendable {
  /// A request that was carried out.
  case change
  /// Any other request of a caller with a valid token.
  case attempt
  /// Any other request of an unauthenticated caller.
  case unauthenticatedAttempt
}
