import Base
import Crypto
import Glibc
import Reactor
import Workload

/// Makes and accepts `DirectOffer`s, so that volumes and images need not pass through the leader.
final class DirectLinks {
  /// This node's address in the private network; nil while it has none.
  var address: IPAddress?
  /// Whether an address is that of another node, and not of a task.
  var isPeer: (IPAddress) -> Bool = { _ in false }

  private let loop: Loop
  private var listener: PipeListener?
  private var offers: [(offer: DirectOffer, expiry: DelayedCall, opened: (DirectLink) -> Void)] = []
  private var greetingCount = 0
  private var failures: [IPAddress: Instant] = [:]

  private static let secretBytes = 16
  /// Of the offers that stand, and of the connections that have not shown a ticket yet.
  private static let countMax = 64
  private static let offerTime = Interval.minutes(2)
  private static let greetingTime = Interval.seconds(3)
  /// For so long a node that was not reached is not tried again. The later passes of a move must not wait for it,
  /// because tasks are down meanwhile.
  private static let failureTime = Interval.hours(1)

  init(on loop: Loop) { self.loop = loop }

  /// Nil if this node cannot be reached directly. `opened` is called at most once.
  func offer(opened: @escaping (DirectLink) -> Void) -> DirectOffer? {
    guard let address, offers.count < Self.countMax, let ticket = SecureRandom.bytes(Self.secretBytes),
      let proof = SecureRandom.bytes(Self.secretBytes)
    else { return nil }
    if listener == nil {
      listener = PipeListener(at: SocketAddress(address, port: DirectOffer.port), on: loop) { [unowned self] in
        accept($0)
      }
      listener?.admits = { [unowned self] in isPeer($0) && greetingCount < Self.countMax }
    }
    guard listener != nil else { return nil }
    var offer = DirectOffer()
    offer.address = "\(address)"
    offer.ticket = ticket
    offer.proof = proof
    let expiry = DelayedCall(on: loop, after: Self.offerTime) { [unowned self] in _ = takeOffer(for: ticket) }
    offers.append((offer, expiry, opened))
    return offer
  }

  /// Calls `completion` once, possibly at once, with nil if the other node was not reached.
  func open(_ offer: DirectOffer?, completion: @escaping (DirectLink?) -> Void) {
    guard let offer, let peer = IPAddress(offer.address), isPeer(peer),
      failures[peer].map({ loop.now >= $0 + Self.failureTime }) ?? true
    else { return completion(nil) }
    let link = DirectLink(on: loop, isTCP: true)
    awaitSecret(on: link) { [self] secret in
      guard secret?.isEqualInConstantTime(to: offer.proof) == true else {
        failures[peer] = loop.now
        link.close()
        return completion(nil)
      }
      completion(link)
    }
    link.send(offer.ticket)
    link.stream?.connect(to: SocketAddress(peer, port: DirectOffer.port)) {}
  }

  func close() {
    for entry in exchange(&offers, with: []) { entry.expiry.cancel() }
    listener.take()?.close()
  }

  private func accept(_ descriptor: Int32) {
    // The kernel would give up on a peer that reads nothing for a minute, as rsync may while it works.
    var never: Int32 = 0
    unsafe setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_USER_TIMEOUT, &never, 4)
    let link = DirectLink(on: loop, isTCP: false)
    guard link.stream?.adopt(descriptor) == true else { return link.close() }
    greetingCount += 1
    awaitSecret(on: link) { [self] ticket in
      greetingCount -= 1
      guard let (proof, opened) = ticket.flatMap(takeOffer) else { return link.close() }
      link.send(proof)
      opened(link)
    }
  }

  private func takeOffer(for ticket: [UInt8]) -> (proof: [UInt8], opened: (DirectLink) -> Void)? {
    guard let index = offers.firstIndex(where: { $0.offer.ticket.isEqualInConstantTime(to: ticket) }) else {
      return nil
    }
    let entry = offers.remove(at: index)
    entry.expiry.cancel()
    if offers.isEmpty { listener.take()?.close() }
    return (entry.offer.proof, entry.opened)
  }

  /// Calls `next` once, with nil if the secret does not come. What follows it goes to the receiver that `next` sets.
  private func awaitSecret(on link: DirectLink, next: @escaping ([UInt8]?) -> Void) {
    var bytes: [UInt8] = []
    let timer = DelayedCall(on: loop, after: Self.greetingTime) { next(nil) }
    link.ended = {
      timer.cancel()
      next(nil)
    }
    link.receive = { [unowned link] in
      bytes += $0
      guard bytes.count >= Self.secretBytes else { return }
      timer.cancel()
      link.ended = {}
      link.receive = { _ in }
      next(Array(bytes.prefix(Self.secretBytes)))
      if bytes.count > Self.secretBytes { link.receive(Array(bytes.dropFirst(Self.secretBytes))) }
    }
  }
}
