import Base

/// One TCP connection of the virtual network. Bytes in each direction arrive in order, in arbitrary chunks.
final class VirtualStream {
  /// Initial retransmission timeout; doubles on each retry.
  static let retransmission = Interval.milliseconds(200)
  static let retransmissionDoublingsMax = 6

  enum Side { case dialer, acceptor }

  struct Handle {
    let stream: VirtualStream
    let side: Side
  }

  enum Item {
    case bytes([UInt8])
    /// The handshake has succeeded.
    case secured(TLSPeer)
    case end(StreamEnd)
  }

  /// One end, and the data in flight to it.
  struct Half {
    let agent: Int
    let life: Int
    var id: ConnectionID?
    var state = State.open
    /// What the handshake has proved to this end.
    var peer: TLSPeer?
    var queue: [Item] = []
    var head = 0
    /// Nothing sent later arrives before this.
    var lastDue = Instant.start
    /// A segment was not acknowledged: the sender retransmits at this time, and nothing passes until then.
    var retryAt: Instant?
    var retries = 0
    var isPaused = false
    /// Arrivals that wait for reading to continue.
    var held = 0

    enum State {
      case open
      /// The owner is done with it: what arrives is read and thrown away.
      case closed
      /// Gone: what arrives is answered with a reset.
      case reset
    }

    var next: Item? { head < queue.count ? queue[head] : nil }

    /// When unacknowledged data is retransmitted.
    mutating func retransmit(at now: Instant) -> Instant {
      if let retryAt, retryAt > now { return retryAt }
      let due = now + VirtualStream.retransmission * (1 << min(retries, VirtualStream.retransmissionDoublingsMax))
      retries += 1
      retryAt = due
      return due
    }

    mutating func removeNext() {
      head += 1
      if head == queue.count {
        queue.removeAll(keepingCapacity: true)
        head = 0
      }
    }
  }

  let source: SocketAddress
  let target: SocketAddress
  let dialUntil: Instant
  var dialAttempts = 0
  /// Until the dialer knows the result of its dial.
  var isDialing = true
  /// What the dialer has asked for, until it has succeeded.
  var handshake: TLSHandshake?
  var isForJoining = false
  /// Sent before the dial succeeded.
  var early: [Item] = []
  var dialer: Half
  var acceptor: Half?

  init(
    from agent: VirtualAgent, _ id: ConnectionID, source: SocketAddress, to target: SocketAddress, until: Instant
  ) {
    self.source = source
    self.target = target
    dialUntil = until
    dialer = Half(agent: agent.number, life: agent.life, id: id)
  }

  subscript(_ side: Side) -> Half {
    get { side == .dialer ? dialer : acceptor ?? dialer }
    set { if side == .dialer { dialer = newValue } else { acceptor = newValue } }
    _modify {
      if side == .dialer {
        yield &dialer
      } else if acceptor != nil {
        yield &acceptor!
      } else {
        var nobody = dialer
        yield &nobody
      }
    }
  }
}

extension VirtualStream.Side {
  var other: VirtualStream.Side { self == .dialer ? .acceptor : .dialer }
}

extension VirtualAgent {
  /// When the host's link has sent the item, after all that it was given before. `rate` is in bytes a second.
  func departure(of item: VirtualStream.Item, at now: Instant, rate: Int?) -> Instant {
    guard let rate, case .bytes(let bytes) = item else { return now }
    linkFreeAt = max(linkFreeAt, now) + Interval(nanoseconds: Int64(bytes.count * 1_000_000_000 / rate))
    return linkFreeAt
  }
}
