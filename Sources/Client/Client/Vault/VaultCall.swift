import Base
import JSON

/// The agent's `vault` block, as far as a client needs it.
public struct VaultSettings: Hashable, Sendable {
  /// False: the client never calls Vault, and gets no tasks with a `vault` block.
  public var isEnabled = false
  /// A URL that `VaultAddress` accepts.
  public var address = "https://vault.service.consul:8200"
  /// A namespace of Vault Enterprise or OpenBao; empty for none.
  public var namespace = ""
  /// Where the JWT auth method is mounted.
  public var authPath = "jwt-nomad"
  /// For tasks that name none; empty for the auth method's default.
  public var role = ""
  /// Paths of PEM files: the CAs to trust, or a directory of them. Without either, those of the system.
  public var caFile = "", caDirectory = ""
  /// Paths of the certificate and the key to show to Vault; empty for none.
  public var certFile = "", keyFile = ""
  /// The name that Vault's certificate must have; empty for the host of `address`.
  public var serverName = ""
  /// Whether Vault's certificate is checked.
  public var verifiesCertificate = true
  /// How often Vault may refuse a secret before a task that waits for it fails: for about five minutes. 0: for ever.
  public var attempts = 35
  /// The first and the longest pause after a failed call.
  public var backoffMin = Interval.milliseconds(250), backoffMax = Interval.seconds(10)

  public init() {}
}

/// Where a Vault listens: `http://` or `https://` with a host, perhaps a port and a path; or `unix://` with a path.
public struct VaultAddress: Hashable, Sendable {
  /// A name or an IP address without brackets, or the path of a socket.
  public let host: String
  /// Nil for a socket.
  public let port: UInt16?
  /// For the header `Host`.
  public let authority: String
  /// What follows the authority, without a slash at its end.
  public let path: String
  /// True for `https://`.
  public let usesTLS: Bool

  /// Nil if the text is no such URL.
  public init?(_ text: String) {
    guard text.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F }) else { return nil }
    usesTLS = text.hasPrefix("https://")
    if text.hasPrefix("unix:///") {
      (host, port, authority, path) = (String(text.dropFirst("unix://".count)), nil, "localhost", "")
      return
    }
    guard usesTLS || text.hasPrefix("http://") else { return nil }
    let rest = text.drop { $0 != "/" }.dropFirst(2)
    let place = rest.prefix { $0 != "/" }
    let colon = place.hasSuffix("]") ? nil : place.lastIndex(of: ":")
    authority = String(place)
    host = String(place[..<(colon ?? place.endIndex)].filter { $0 != "[" && $0 != "]" })
    port = if let colon { UInt16(place[colon...].dropFirst()) } else { usesTLS ? 443 : 80 }
    path = String(rest.dropFirst(place.count).dropLast(rest.hasSuffix("/") ? 1 : 0))
    if host.isEmpty || port == nil { return nil }
  }
}

/// One request to Vault's HTTP API.
public struct VaultCall: Hashable, Sendable {
  /// Comes back with the reply.
  public var number: UInt64 = 0
  /// What follows `/v1/`, with its query, percent-encoded.
  public let path: String
  /// Empty for none.
  public let token: String
  /// With one the method is PUT, otherwise GET.
  public let body: JSONValue?

  public init(_ path: String, token: String = "", body: JSONValue? = .none) {
    (self.path, self.token, self.body) = (path, token, body)
  }
}

/// What has become of a `VaultCall`.
public struct VaultReply: Hashable, Sendable {
  /// HTTP's; 0 if Vault has not answered.
  public let status: Int
  /// Null if it was empty or not JSON.
  public let body: JSONValue

  public init(status: Int, body: JSONValue) { (self.status, self.body) = (status, body) }

  /// There is no answer, for this reason.
  public init(failure: String) { self.init(status: 0, body: ["errors": [.string(failure)]]) }

  /// An answer with the expected content, or none.
  public var isSuccess: Bool { status == 204 || (status == 200 && body.object != nil) }

  /// Vault works, and says no. Anything else that is no success may pass by itself.
  var isRefusal: Bool { (400..<500).contains(status) && ![408, 412, 429].contains(status) }

  /// Vault's errors on one line, or the status.
  public var problem: String {
    let errors = (body["errors"]?.array ?? []).compactMap(\.string).joined(separator: "; ")
    let text = errors.prefix(300).split(whereSeparator: \.isWhitespace).joined(separator: " ")
    return status == 0 ? text : text.isEmpty ? "status \(status)" : "\(text), status \(status)"
  }
}
