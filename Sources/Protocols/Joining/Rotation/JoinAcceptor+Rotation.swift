import Base
import Crypto
import Records

/// A server's side of `nomadd rotate-ca`. All persistent state is in its `ClusterAuthority`; the rest comes with each
/// order, so a server may restart at any moment.
extension JoinAcceptor {
  /// What a server remembers of the rotation that is under way.
  struct Rotation: Sendable {
    /// The last order (an instruction to take one step) that was carried out, without `authorityKey` and `prompted`.
    fileprivate var order = RotationOrder()
    /// The fingerprint of that order's CA.
    fileprivate var pin: [UInt8] = []
    /// The key fingerprints of the clients that the order includes in the rotation.
    fileprivate var clientKeys: Set<[UInt8]> = []
    /// The status that each client has reported after `Client.CheckCertificate`, by the fingerprint of its key.
    fileprivate var checkIns: [[UInt8]: ServerReport.CheckIn] = [:]
    /// The order whose `adopt` event has not been answered yet, with the fingerprint of its CA.
    fileprivate var adopting: (order: RotationOrder, pin: [UInt8])?

    /// Whether the holder of the signing CA's key has put this client on the rotation's host list. The holder of any
    /// trusted CA's key can send a `trust` order, so the keys in such an order approve nobody.
    func approves(_ key: PublicKey, for authority: ClusterAuthority) -> Bool {
      order.step == .issue && pin == authority.pin && clientKeys.contains(key.fingerprint)
    }

    /// The servers whose connections a client keeps when it drops the former CA.
    func serverKeys(for authority: ClusterAuthority) -> [[UInt8]] {
      // The list is capped, because the response to the client must fit into one small message.
      order.step == .drop && pin == authority.pin ? Array(order.serverKeys.prefix(64)) : []
    }

    /// Records the check-in of a prompted client. A client with a certificate of the former CA must be listed in the
    /// order, because that CA's key can forge any number of clients.
    mutating func record(_ request: JoinRequest, of certificate: Certificate, issuer: Certificate) {
      guard !request.trusted.isEmpty, issuer.pin == pin || clientKeys.contains(certificate.pin) else { return }
      checkIns[certificate.pin] = ServerReport.CheckIn(
        key: certificate.pin, issuer: issuer.pin, trusted: request.trusted,
        failure: JoinAcceptor.printable(request.failure, limit: 400))
    }
  }

  /// The timeout from the proof to the end of the order, and again from there to the reply.
  private static let orderTimeout = Interval.seconds(20)

  // MARK: Inputs

  /// Takes the result of every update that the I/O layer was given to store, whether an order or a renewal caused it.
  /// `failure` is nil if the update is on disk and in use.
  public mutating func handleStored(_ update: CertificateUpdate, failure: String?, effects: inout Effects) {
    if failure == nil, let stored = update.authority { use(stored, &effects) }
    guard update.isOrdered else { return }
    finishAdopting(failure: failure, effects: &effects)
  }

  /// Completes the order that waits for its `adopt` event. If adopting fails before there is an update to store, the
  /// agent calls this with the `failure` instead of calling `handleStored`.
  public mutating func finishAdopting(failure: String?, effects: inout Effects) {
    guard let adopted = rotation.adopting.take() else { return }
    if failure == nil {
      if rotation.pin != adopted.pin { rotation.checkIns = [:] }
      rotation.order = adopted.order
      rotation.pin = adopted.pin
      rotation.clientKeys = Set(adopted.order.clientKeys)
      effects.log.log(
        .info, "join", "carried out a step of `nomadd rotate-ca`",
        ["step": adopted.order.step.rawValue, "new_ca_key": adopted.pin.prefix(8).hexadecimal])
    }
    for id in connections.keys.sorted() {
      guard case .adopting(let order) = connections[id]?.state else { continue }
      if let failure { decline(id, failure, &effects) } else { report(on: id, for: order) }
    }
  }

  /// Takes the result of a `report` event, and sends the report.
  public mutating func handleReport(_ id: ConnectionID, _ region: ServerReport, effects: inout Effects) {
    guard case .reporting = connections[id]?.state else { return }
    var report = region
    report.trusted = authority.trusted.map(\.pin)
    report.checkIns = rotation.checkIns.values.sorted { $0.key.lexicographicallyPrecedes($1.key) }
    finish(id, OrderReply(report: report), &effects)
  }

  // MARK: Decisions

  /// Checks that the peer holds the key of a trusted CA, and then waits for its order.
  mutating func authenticate(
    _ request: JoinRequest, on id: ConnectionID, _ connection: Connection, at now: Instant, _ effects: inout Effects
  ) {
    guard let signer = authority.trusted.first(where: { $0.pin == request.authority }),
      signer.publicKey.verifySignature(request.challenge(in: connection.sessionSecret), with: request.proof)
    else {
      effects.log.logRateLimited(
        .warn, "join", "refused an order to replace the CA from a peer without its key",
        ["from": "\(connection.from)"], at: now)
      return decline(id, Self.untrusted, &effects)
    }
    effects.outbox.send(id, bytes: JoinFrame.wrapping(OrderReply()))
    connections[id]?.state = .awaitingOrder(JoinFrame(limit: RotationOrder.bytesMax), from: signer.pin)
    connections[id]?.deadline = now + Self.orderTimeout
  }

  mutating func receiveOrder(_ id: ConnectionID, _ bytes: RawSpan, at now: Moment, _ effects: inout Effects) {
    guard case .awaitingOrder(var frame, let sender) = connections[id]?.state else { return }
    // This placeholder state releases the second reference to `frame`, so that appending does not copy its bytes.
    connections[id]?.state = .reporting
    do throws(JoinFailure) {
      guard let order = try frame.add(bytes, of: RotationOrder.self) else {
        connections[id]?.state = .awaitingOrder(frame, from: sender)
        return
      }
      connections[id]?.deadline = now.instant + Self.orderTimeout
      try carryOut(order, from: sender, on: id, at: now.wall, &effects)
    } catch {
      decline(id, error.description, &effects)
    }
  }

  private mutating func carryOut(
    _ order: RotationOrder, from sender: [UInt8], on id: ConnectionID, at now: WallTime, _ effects: inout Effects
  ) throws(JoinFailure) {
    // The sender's CA may have been dropped since the proof.
    guard authority.trusted.contains(where: { $0.pin == sender }) else { throw JoinFailure(Self.untrusted) }
    guard order.step != .survey else { return report(on: id, for: order) }
    guard rotation.adopting == nil else { throw JoinFailure("it is carrying out another order") }
    guard let next = try? Certificate(der: order.authority), next.isAcceptableAuthority else {
      throw JoinFailure("the order names no CA of a cluster")
    }
    // Only orders for the newest CA are carried out, so two rotations cannot leave the servers with different CAs.
    let isKnown = authority.trusted.contains { $0.pin == next.pin }
    guard next.pin == authority.newestPin || (order.step == .trust && !isKnown) else {
      return finish(id, OrderReply(refusal: "another CA is newer", isSuperseded: true), &effects)
    }
    var strippedOrder = order
    strippedOrder.authorityKey = ""
    strippedOrder.prompted = []
    guard order.step == .trust || sender == next.pin else { throw JoinFailure("the order is not from the new CA") }
    guard strippedOrder != rotation.order else { return report(on: id, for: order) }
    let changed = try nextAuthority(after: order, towards: next, at: now)
    rotation.adopting = (strippedOrder, next.pin)
    connections[id]?.state = .adopting(order)
    events.append(.adopt(changed, keptKeys: order.step == .drop ? Set(order.serverKeys + order.clientKeys) : nil))
  }

  private func nextAuthority(after order: RotationOrder, towards next: Certificate, at now: WallTime)
    throws(JoinFailure)
    -> ClusterAuthority
  {
    var changed = authority
    switch order.step {
    case .survey: break
    case .trust:
      changed.trust(next)
      changed.makeRoom(keeping: order.issuers)
      guard changed == authority || next.isCurrent(at: now) else {
        throw JoinFailure("by its clock the new CA is not valid now; compare the clocks")
      }
      guard changed.trusted.count <= ClusterAuthority.trustedMax else {
        throw JoinFailure(
          "too many rotations are unfinished; finish the last on the server where it was begun, or exclude hosts")
      }
    case .issue:
      do throws(CryptoError) {
        changed.sign(with: try CertificateAuthority(certificate: next, key: PrivateKey(pem: order.authorityKey)))
      } catch {
        throw JoinFailure("the new CA cannot be used: \(error)")
      }
    case .drop:
      guard authority.pin == next.pin else { throw JoinFailure("it does not sign with the new CA yet") }
      changed.dropOthers()
    }
    return changed
  }

  /// Switches to the stored authority. If the CA has changed, hosts whose token use is still being recorded are
  /// rejected, because an attacker with the former CA's key can make such tokens.
  private mutating func use(_ stored: ClusterAuthority, _ effects: inout Effects) {
    let isReplaced = stored.pin != authority.pin
    authority = stored
    guard isReplaced else { return }
    for id in connections.keys.sorted() {
      guard case .recording = connections[id]?.state else { continue }
      finish(
        id, JoinReply(refusal: "the CA has just been replaced, which revokes all join tokens; get a new one"), &effects)
    }
  }

  // MARK: Answers

  private static let untrusted = "it does not trust this server's CA; it belongs to another cluster, or was away"

  private mutating func report(on id: ConnectionID, for order: RotationOrder) {
    connections[id]?.state = .reporting
    let query = ServerReport.Query(
      wantsNodes: order.step == .survey, listed: Set(order.serverKeys + order.clientKeys), prompted: Set(order.prompted)
    )
    events.append(.report(id, query))
  }

  private mutating func decline(_ id: ConnectionID, _ reason: String, _ effects: inout Effects) {
    finish(id, OrderReply(refusal: reason), &effects)
  }
}
