import ACL
import API
import Base
import Client
import HTTP
import RPC
import Region
import Server

/// Requests that wait for the client to resolve their tokens with a server.
struct RequestsAwaitingToken {
  typealias Waiting = (id: HTTPRequestID, request: HTTPRequest, sender: Sender)

  private var byToken: [String: [Waiting]] = [:]
  private var bytes = PerAddressCounter()
  /// The number of pending tokens per address. A token counts against the address that sent it first.
  private var tokens = PerAddressCounter()

  private static let byteCountMax = 64 << 20
  /// One address may use an eighth of a client's concurrent token lookups.
  private static let tokensPerAddressMax = 32

  /// Whether `host` may have one more token looked up.
  func allowsLookup(for token: String, from host: IPAddress) -> Bool {
    byToken[token] != nil || tokens[host] < Self.tokensPerAddressMax
  }

  /// Returns false if the byte limit would be exceeded. Beyond its first request, one address may use a quarter of it.
  mutating func add(_ waiting: Waiting) -> Bool {
    let host = waiting.request.remote.host
    let size = waiting.request.heldBytes
    guard bytes.total + size <= Self.byteCountMax, bytes[host] == 0 || bytes[host] + size <= Self.byteCountMax / 4
    else { return false }
    bytes.add(size, to: host)
    if byToken[waiting.sender.token] == nil { tokens.add(1, to: host) }
    byToken[waiting.sender.token, default: []].append(waiting)
    return true
  }

  mutating func take(_ token: String) -> [Waiting] {
    let taken = byToken.removeValue(forKey: token) ?? []
    for waiting in taken { bytes.add(-waiting.request.heldBytes, to: waiting.request.remote.host) }
    if let first = taken.first { tokens.add(-1, to: first.request.remote.host) }
    return taken
  }
}

/// Authentication of HTTP API requests.
extension AgentMachine {
  mutating func sender(of request: HTTPRequest, handshake token: String? = nil) -> Sender {
    let host = request.remote.host
    var sender = Sender(request, handshake: token)
    sender.isServer =
      server?.inPlace { $0.knowsServer(at: host) }
      ?? client?.status.servers.contains { $0.host == host } ?? false
    sender.isTask = request.remote.isTaskSocket
    sender.ownNode = client?.persisted.nodeID
    sender.isLeaderless = server?.inPlace { $0.knowsLeader } == false
    return sender
  }

  /// Resolves a request's token, and then routes the request again or rejects it. A server resolves tokens from its own
  /// state, with or without a leader. A client asks its servers. Requests from tasks always go through the client, and
  /// need a valid token even without ACLs.
  mutating func identify(_ sender: Sender, of request: HTTPRequest, _ id: HTTPRequestID) {
    var sender = sender
    if hasServer, !sender.isTask {
      sender.caller = server?.caller(presenting: sender.token, from: request.remote.host, at: now)
      guard sender.caller != nil else {
        let denial = server?.inPlace { $0.denial(ofToken: sender.token) } ?? .invalidToken
        return refuse(id, request, sender, denial.text)
      }
    } else {
      // Tasks are exempt from the per-address limit: they all count as one address, but each has its own token.
      guard sender.isTask || requestsAwaitingToken.allowsLookup(for: sender.token, from: request.remote.host) else {
        return refuse(id, request, sender, Self.tooManyUnidentified)
      }
      sender.caller = client?.caller(presenting: sender.token, at: now.instant, effects: &effects)
    }
    guard sender.caller == nil else { return route(id, request, sender) }
    if !requestsAwaitingToken.add((id, request, sender)) { refuse(id, request, sender, Self.tooManyUnidentified) }
  }

  /// Exempts large bodies with a valid token from the buffer limit for unauthenticated callers. A client cannot check
  /// tokens locally, so on a client all callers share that limit.
  mutating func exemptAuthenticatedUploads() {
    for (connection, head) in http.takeLargeHeads() {
      let caller = server?.caller(presenting: Sender(head).token, from: head.remote.host, at: now)
      if let caller, caller.identity != .anonymous { http.markAuthenticated(for: connection) }
    }
  }

  private static let tooManyUnidentified = RPCErrorText.coded(
    429, "too many requests wait for their tokens to be checked; try again")

  /// Resumes the requests and audit entries that waited for the client's lookup of `token`.
  mutating func handleTokenResolved(_ token: String, error: String?) {
    resumeAuditEntries(token)
    for (id, request, sender) in requestsAwaitingToken.take(token) where http.isOpen(id.connection) {
      if let error { refuse(id, request, sender, error) } else { identify(sender, of: request, id) }
    }
  }

  private mutating func refuse(_ id: HTTPRequestID, _ request: HTTPRequest, _ sender: Sender, _ error: String) {
    beginAudit(id, request, sender, looksUpToken: false)
    let isForbidden = sender.isTask && Denial.isDenial(error)
    respond(id, .plain, .failure(isForbidden ? APIFailure("Forbidden", status: 403) : APIFailure(rpcError: error)))
  }
}

extension SocketAddress {
  /// A synthetic address for the peers of the `number`th `secrets/api.sock`, so that the limits per address hold for
  /// each task. No TCP peer has port 0.
  public static func taskSocket(_ number: UInt64) -> SocketAddress {
    SocketAddress(IPAddress(high: IPAddress.taskSocketPrefix, low: number, zone: 0), port: 0)
  }

  fileprivate var isTaskSocket: Bool { port == 0 && host.isTaskSocket }
}

extension HTTPRequest {
  /// The approximate memory that the request occupies.
  var heldBytes: Int {
    let overheadBytes = 1024
    return overheadBytes + decodedHeadBytes + body.count
  }
}
