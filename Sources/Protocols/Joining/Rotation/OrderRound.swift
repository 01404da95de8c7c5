import Base
import Crypto

/// An instruction from `nomadd rotate-ca` to one server, with what is needed to authenticate both sides.
public struct OrderRequest: Sendable {
  let address: SocketAddress
  /// The fingerprint of the key that the server must present before anything is sent; nil accepts any key.
  let serverKey: [UInt8]?
  /// The fingerprints of the CAs that may have issued the server's certificate.
  let pins: [[UInt8]]
  /// The private key of the CA that authenticates the order.
  let signer: PrivateKey
  let order: RotationOrder
}

/// The result of an `OrderRequest`. The texts go into error messages, and call the server "it".
public enum OrderAnswer: Sendable {
  /// The order was carried out. The `TLSPeer` is the server's identity from the handshake.
  case done(ServerReport, TLSPeer)
  /// Nothing answers at the address.
  case unreachable(String)
  /// The peer at the address has responded, but has not carried out the order.
  case refused(String)
  /// A later rotation has reached the server.
  case superseded
}

/// Sends orders to several servers at once, each over a connection of its own.
///
/// Calling order: `handleTimeout` at `deadline`, and the other `handle...` methods, until there are `answers`.
public struct OrderRound: Sendable {
  private enum Exchange {
    /// Connecting to the server. Next: `proving` or `ended`.
    case dialing
    /// The signature that proves that we hold the CA's key has been sent. Next: `ordering` or `ended`.
    case proving(JoinFrame, TLSPeer)
    /// The order has been sent. Next: `ended`.
    case ordering(JoinFrame, TLSPeer)
    case ended(OrderAnswer)
  }

  /// The timeout from the dial to the last reply. It includes the server's writes to its disk.
  static let exchangeTimeout = Interval.seconds(15)

  private let requests: [OrderRequest]
  private let start: Instant
  /// `connections` and `exchanges` are in the order of `requests`, and empty before `start`.
  private var connections: [ConnectionID] = []
  private var exchanges: [Exchange] = []

  /// The servers are dialed at `start`.
  public init(_ requests: [OrderRequest], startingAt start: Instant) {
    self.requests = requests
    self.start = start
  }

  /// The results in the order of the requests; nil until all exchanges have ended.
  public var answers: [OrderAnswer]? {
    let ended = exchanges.compactMap { if case .ended(let answer) = $0 { answer } else { nil } }
    return ended.count == requests.count ? ended : nil
  }

  /// When `handleTimeout` must be called next.
  public var deadline: Instant { exchanges.isEmpty ? start : start + Self.exchangeTimeout }

  /// Dials, or gives up on the servers that have not answered. Does nothing before `deadline`.
  public mutating func handleTimeout(at now: Instant, effects: inout Effects) {
    guard deadline <= now else { return }
    guard exchanges.isEmpty else {
      for position in exchanges.indices { end(position, .unreachable("it does not answer"), &effects) }
      return
    }
    for request in requests {
      let handshake = TLSHandshake.dialToJoin(pins: request.pins)
      connections.append(
        effects.outbox.connect(to: request.address, within: JoinDialer.dialTimeout, securing: handshake))
      exchanges.append(.dialing)
    }
  }

  /// Checks the server's key once the TLS handshake is complete, and sends the proof that we hold the CA's key.
  public mutating func handleSecured(_ id: ConnectionID, _ peer: TLSPeer, effects: inout Effects) {
    guard let position = connections.firstIndex(of: id), case .dialing = exchanges[position] else { return }
    let request = requests[position]
    // An attacker with the former CA's key can forge any certificate. Only the server's key identifies the host that
    // the operator saw on the list.
    if let wanted = request.serverKey, peer.keyFingerprint != wanted {
      let shown = peer.keyFingerprint.prefix(8).hexadecimal
      return end(
        position, .refused("it shows the key \(shown), not the one on the list, and was sent nothing"), &effects)
    }
    var proof = JoinRequest(authority: request.signer.publicKey.fingerprint)
    do throws(CryptoError) { proof.proof = try request.signer.sign(proof.challenge(in: peer.sessionSecret)) } catch {
      return end(position, .refused("no order can be signed for it: \(error)"), &effects)
    }
    effects.outbox.send(id, bytes: JoinFrame.wrapping(proof))
    exchanges[position] = .proving(JoinFrame(), peer)
  }

  /// Takes a chunk of a reply.
  public mutating func handleReceived(_ id: ConnectionID, _ bytes: RawSpan, effects: inout Effects) {
    guard let position = connections.firstIndex(of: id) else { return }
    do throws(JoinFailure) {
      switch exchanges[position] {
      case .dialing, .ended: break
      case .proving(var frame, let peer):
        guard let reply = try frame.add(bytes, of: OrderReply.self) else {
          exchanges[position] = .proving(frame, peer)
          return
        }
        if let refusal = Self.refusal(in: reply) { return end(position, refusal, &effects) }
        effects.outbox.send(id, bytes: JoinFrame.wrapping(requests[position].order))
        exchanges[position] = .ordering(JoinFrame(limit: OrderReply.bytesMax), peer)
      case .ordering(var frame, let peer):
        // This placeholder state releases the second reference to `frame`, so that appending does not copy its bytes.
        exchanges[position] = .dialing
        guard let reply = try frame.add(bytes, of: OrderReply.self) else {
          exchanges[position] = .ordering(frame, peer)
          return
        }
        let answer = Self.refusal(in: reply) ?? reply.report.map { .done($0, peer) }
        end(position, answer ?? .refused("its answer has no report"), &effects)
      }
    } catch {
      end(position, .refused(error.description), &effects)
    }
  }

  /// A connection has ended, or could not be made.
  public mutating func handleDisconnected(_ id: ConnectionID, _ end: StreamEnd) {
    guard let position = connections.firstIndex(of: id) else { return }
    if case .ended = exchanges[position] { return }
    let answer: OrderAnswer =
      switch end {
      case .tls(.hungUp, _), .tls(.notTLS, _):
        .refused("it does not have the CA's key: it is a Nomad server, or has a certificate of your own")
      case .tls(.untrusted, _):
        .refused(
          "its certificate is not valid for this CA: the host missed the last CA rotation, uses a different CA, "
            + "or has had a wrong clock")
      case .tls(.timedOut, _), .timedOut: .unreachable("it does not answer")
      case .tls(let failure, _): .refused("\(failure)")
      case .refused: .unreachable("nothing listens there")
      case .finished, .reset: .refused("it has hung up")
      case .unreachable, .local: .unreachable("it cannot be reached")
      }
    exchanges[position] = .ended(answer)
  }

  private static func refusal(in reply: OrderReply) -> OrderAnswer? {
    if reply.isSuperseded { return .superseded }
    return reply.refusal.isEmpty ? nil : .refused(JoinAcceptor.printable(reply.refusal, limit: 400))
  }

  private mutating func end(_ position: Int, _ answer: OrderAnswer, _ effects: inout Effects) {
    if case .ended = exchanges[position] { return }
    effects.outbox.abort(connections[position])
    exchanges[position] = .ended(answer)
  }
}
