import Base
import CSystem
import Crypto
import Glibc

/// The I/O layer. Carries out an `Outbox` on real sockets: the listeners, datagrams and streams of one loop.
///
/// Contains no protocol logic. Events go to the delegate of the running loop. No method of this type calls the delegate
/// before it returns, so the owner may hold exclusive access to its state machines while calling.
@safe public final class NetworkShell {
  /// If more than this is queued for a stream, `LoopDelegate.drained` reports when its queue is empty again.
  public static let congestedBytes = 256 << 10
  /// How long a closed stream with nothing left to send waits to see the peer finish.
  var closeWithin = Interval.seconds(5)
  /// How long a closed stream may be unable to send any of its queue; then it is reset. A slow reader frees the
  /// kernel's buffer megabytes at a time.
  var stallWithin = Interval.seconds(60)
  /// The same for the reader of an HTTP response, which may pause.
  var pauseWithin: Interval = .minutes(15)
  /// How long such a reader's host may leave all packets unanswered.
  var silenceWithin: Interval = .seconds(60)
  var silenceTimer: LoopTimer?

  public let loop: Loop
  /// Running totals since the start.
  public internal(set) var counters = NetworkCounters()
  /// A stream is ended (`.local`) if its peer does not read and more than this is queued for it.
  public var queuedBytesMax = Outbox.queuedBytesMax
  /// Maximum queue for all peers together. Above it, the address that holds most loses its largest stream.
  public var totalQueuedBytesMax = 512 << 20
  /// Maximum number of streams, accepted and dialed together. When all are in use, streams of the address with the most
  /// are closed.
  public var streamsMax = 16_384
  /// Where connections to these addresses are made instead. Their callers do not notice.
  public var redirections: [SocketAddress: SocketAddress] = [:]
  /// Hosts that a flood of connections cannot lock out: they may use the reserved streams, and are never evicted.
  public var preferredHosts: Set<IPAddress> = []
  /// Streams reserved for dials and preferred hosts, unless that is more than a quarter.
  static let reservedStreams = 256
  /// How many streams are evicted at once, so that a full table is searched rarely.
  static let streamsEndedTogether = 64
  /// Local addresses for dials, at most one per family; without one, the system chooses.
  public var dialFrom: [IPAddress] = []
  /// Keeps the packets of dialed streams within 1,280 bytes in both directions, which every path carries. Some tunnels
  /// drop larger ones without a word. It costs a hundredth of a link.
  public var dialsWithSmallPackets = false

  /// Chooses the source address that the delegate is told for an accepted connection, from its two real ends.
  public var attributeSource: ((_ from: SocketAddress, _ to: () -> SocketAddress, ListenerTag) -> SocketAddress)?

  /// Certificates for the handshakes that begin from now on. Running streams keep theirs.
  public var tls: TLSContext?

  var reads = ReadQueue()
  var handshakes = HandshakeQueue()
  var areHandshakesScheduled = false
  /// Scratch space of all TLS streams; empty between calls.
  var plain: [UInt8] = []
  var ciphertext: [UInt8] = []

  let slab: ReceiveSlab
  var pool = SendBlockPool()
  var datagramEndpoints: [DatagramEndpoint] = []
  var listeners: [StreamListener] = []
  /// The streams in use by the owner, which is the loop's delegate with its state machines.
  var streams: [ConnectionID: StreamEndpoint] = [:]
  /// Streams closed by the owner that are still sending or waiting for the peer to finish.
  var closing: [ConnectionID: StreamEndpoint] = [:]
  private var deadlines = DeadlineQueue<ConnectionID>()
  private var deadlineTimer: LoopTimer?
  /// Number of accepted streams per address.
  private var streamsPerHost = PerAddressCounter()
  var totalQueuedBytes = 0
  /// Closed when descriptors run out, so that waiting peers can still be accepted and disconnected.
  private var spareDescriptor: Int32
  private var isClosed = false

  /// Payloads of the current outbox, linked per stream. Reused for its capacity.
  var chain: [(payload: Range<Int>, next: Int)] = []
  var streamsToFlush: [StreamEndpoint] = []
  var gather = GatherList()

  /// The I/O layer closes itself when the loop shuts down. Throws if its receive buffer cannot be set up.
  public init(loop: Loop) throws(LoopError) {
    self.loop = loop
    slab = try ReceiveSlab()
    spareDescriptor = csystem_open_reserve()
    deadlineTimer = unsafe LoopTimer(on: loop.raw) { [unowned self] in expire() }
    silenceTimer = unsafe LoopTimer(on: loop.raw) { [unowned self] in endSilentStreams() }
    // Not weak: one weak reference would put every retain of this object, several for each packet, on the slow path.
    loop.atShutDown(for: self) { [unowned self] in close() }
  }

  deinit {
    loop.removeShutDownHooks(of: ObjectIdentifier(self))
    close()
  }

  /// Streams known to the owner, including dials in progress.
  public var streamCount: Int { streams.count }
  /// Closed streams that are still sending their queue. To lose nothing, run the loop until this is 0 before calling
  /// `close`.
  public var closingCount: Int { closing.count }

  /// Bytes queued until the peer reads them; 0 for an unknown stream.
  public func queuedBytes(of id: ConnectionID) -> Int { streams[id]?.heldBytes ?? 0 }

  /// False once the stream has ended or was closed.
  public func isOpen(_ id: ConnectionID) -> Bool { streams[id] != nil }

  /// Ends everything at once, without events. `Loop.shutDown` calls this too.
  public func close() {
    guard !isClosed else { return }
    isClosed = true
    closeListeners()
    for stream in allStreams { stream.closeNow() }
    deadlineTimer?.close()
    silenceTimer?.close()
    if spareDescriptor >= 0 { Glibc.close(spareDescriptor) }
  }

  /// Stops listening, for streams and datagrams; existing streams continue.
  public func closeListeners() {
    for endpoint in datagramEndpoints { endpoint.close() }
    for listener in listeners { listener.close() }
    datagramEndpoints = []
    listeners = []
  }

  // MARK: Streams

  /// Includes the closed streams, which hold descriptors and queues but count against no limit of their protocol.
  var allStreams: [StreamEndpoint] { Array(streams.values) + Array(closing.values) }

  /// Registers a connection that a listener has accepted, or closes it if the stream limit does not allow it.
  func accepted(_ descriptor: Int32, from: SocketAddress, on tag: ListenerTag) {
    guard let delegate = loop.delegate, admitStream(for: from.host) else {
      counters.streamsShed += 1
      Glibc.close(descriptor)
      return
    }
    let stream = StreamEndpoint(delegate.makeConnectionID(), peer: from, acceptedOn: tag, shell: self)
    guard stream.adopt(descriptor) else {
      counters.streamsShed += 1
      Glibc.close(descriptor)
      return stream.closeNow()
    }
    counters.streamsAccepted += 1
    precondition(streams[stream.id] == nil, "connection IDs must not be reused")
    streams[stream.id] = stream
    streamsPerHost.add(1, to: from.host)
    allowPauses(of: stream)
    func localAddress() -> SocketAddress {
      var system = csystem_address()
      unsafe csystem_local_address(descriptor, &system)
      return SocketAddress(system)
    }
    delegate.accepted(stream.id, from: attributeSource?(from, localAddress, tag) ?? from, on: tag)
    if case .open = stream.state { stream.startReading() }
  }

  /// Whether a stream from `host` may be accepted. May evict streams of the busiest address.
  private func admitStream(for host: IPAddress) -> Bool {
    let isPreferred = preferredHosts.contains(host)
    let limit = streamsMax - (isPreferred ? 0 : min(Self.reservedStreams, streamsMax / 4))
    if streams.count + closing.count < limit { return true }
    // The share leaves dialed streams out, so that the busiest address is refused without a search of the table.
    let share = streamsPerHost.share(of: streamsPerHost.total, atLeast: 1)
    guard isPreferred || streamsPerHost[host] < share else { return false }
    let holdings = allStreams.compactMap { stream -> (id: ConnectionID, host: IPAddress, amount: Int)? in
      guard let peer = stream.acceptedFrom, !preferredHosts.contains(peer) else { return nil }
      return (stream.id, peer, 1)
    }
    guard let largestConsumer = PerAddressCounter.largestConsumer(of: holdings),
      let busiestHost = (streams[largestConsumer] ?? closing[largestConsumer])?.acceptedFrom,
      streamsPerHost[busiestHost] > streamsPerHost[host] + 1
    else { return false }
    // Close the heaviest address's newest streams, but no more than it has in excess of the new host.
    let count = min(Self.streamsEndedTogether, max(1, (streamsPerHost[busiestHost] - streamsPerHost[host]) / 2))
    let newest = holdings.filter { $0.host.network == busiestHost.network }.map(\.id).sorted(by: >).prefix(count)
    for id in newest {
      if let stream = streams[id] {
        ended(stream, .local)
      } else if let stream = closing[id] {
        stream.closeNow(reset: stream.heldBytes > 0)
      }
    }
    counters.streamsShed += newest.count
    return true
  }

  /// If the send queues together exceed their limit, ends the largest stream of the address that has most queued.
  func enforceQueueLimit() {
    guard totalQueuedBytes > totalQueuedBytesMax else { return }
    let holdings = allStreams.map {
      (id: $0.id, host: $0.acceptedFrom ?? .any4, amount: $0.acceptedFrom == nil ? 0 : $0.heldBytes)
    }
    guard let largestConsumer = PerAddressCounter.largestConsumer(of: holdings) else { return }
    counters.streamsOverflowed += 1
    streams[largestConsumer]?.endLater(.local)
    if let stream = closing[largestConsumer] { stream.closeNow(reset: true) }
  }

  func dial(_ id: ConnectionID, _ address: SocketAddress, within limit: Interval) {
    let stream = StreamEndpoint(id, peer: address, acceptedOn: nil, shell: self)
    precondition(streams[id] == nil, "connection IDs must not be reused")
    streams[id] = stream
    guard !isClosed, streams.count + closing.count <= streamsMax else { return stream.endLater(.local) }
    counters.streamsDialled += 1
    let target = redirections[address] ?? address
    let descriptor = dialSocket(for: target)
    guard descriptor >= 0 else { return stream.endLater(StreamEnd(code: descriptor)) }
    if dialsWithSmallPackets, !target.host.isLoopback {
      // What the headers of IPv6 and TCP leave. If the option is refused, the stream only has the usual segments.
      var segmentBytes: Int32 = 1220
      unsafe setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_MAXSEG, &segmentBytes, 4)
    }
    guard stream.adopt(descriptor) else {
      Glibc.close(descriptor)
      return stream.endLater(.local)
    }
    let code = stream.dial(target)
    guard code == 0 else { return stream.endLater(StreamEnd(code: code)) }
    setTimeout(id, within: limit)
  }

  private func dialSocket(for peer: SocketAddress) -> Int32 {
    var system = peer.system
    guard var local = localAddress(for: peer)?.system else { return unsafe csystem_tcp_dial_socket(&system, nil) }
    return unsafe csystem_tcp_dial_socket(&system, &local)
  }

  private func localAddress(for peer: SocketAddress) -> SocketAddress? {
    for host in dialFrom {
      let local = SocketAddress(host, port: 0)
      // A loopback address can only reach other loopback addresses, and vice versa.
      if local.isIPv6 == peer.isIPv6, host.isLoopback == peer.host.isLoopback { return local }
    }
    return nil
  }

  /// Begins a graceful close: the stream sends its queue, and then waits for the peer to finish.
  func finish(_ stream: StreamEndpoint) {
    streams[stream.id] = nil
    closing[stream.id] = stream
    stream.drain()
    if closing[stream.id] != nil { awaitEnd(of: stream) }
  }

  /// Sets the timeout of a closed stream. `expire` renews it as long as writes keep completing.
  private func awaitEnd(of stream: StreamEndpoint) {
    stream.hasSent = false
    setTimeout(stream.id, within: stream.heldBytes > 0 ? stallWithin : closeWithin)
  }

  /// A stream ended by itself: releases it, then reports that to the owner.
  func ended(_ stream: StreamEndpoint, _ end: StreamEnd) {
    var end = end
    if hasHungUp(stream, end), let tls = stream.tls {
      if case .dialServer(_, orPlain: true) = tls.handshake { return redial(stream, tls) }
      end = .tls(.hungUp, peer: stream.peer)
    }
    switch end {
    // A reset could overtake the alert that tells the peer why.
    case .finished, .tls: finish(stream)
    default: stream.closeNow()
    }
    loop.delegate?.disconnected(stream.id, end)
  }

  /// Called by a stream when it closes.
  func forget(_ stream: StreamEndpoint) {
    let isKnown = streams[stream.id] != nil || closing[stream.id] != nil
    if isKnown, let host = stream.acceptedFrom { streamsPerHost.add(-1, to: host) }
    if isKnown { forgetHandshake(of: stream) }
    streams[stream.id] = nil
    closing[stream.id] = nil
  }

  // MARK: Deadlines

  func setTimeout(_ id: ConnectionID, within limit: Interval) {
    // Count from now, not from the start of the turn. After a long turn, the stream would otherwise be reset before its
    // response is sent.
    deadlines.set(id, at: Loop.monotonicNow() + limit)
    deadlineTimer?.arm(deadlines.next)
  }

  private func expire() {
    let now = Loop.monotonicNow()
    while let id = deadlines.popDue(at: now) {
      if let stream = closing[id] {
        // Without a reset, the kernel still delivers the bytes in its send buffer.
        let waits: Bool = awaitsReader(of: stream, at: now) || stream.hasSent
        if waits { awaitEnd(of: stream) } else { stream.closeNow(reset: stream.heldBytes > 0) }
      } else if let stream = streams[id], case .connecting = stream.state {
        ended(stream, .timedOut)
      } else if let stream = streams[id], case .open = stream.state, stream.isHandshaking {
        ended(stream, .tls(.timedOut, peer: stream.peer))
      }
    }
    deadlineTimer?.arm(deadlines.next)
  }

  /// Runs `body` with one extra free descriptor.
  func withReserveReleased(_ body: () -> Void) {
    if spareDescriptor >= 0 { Glibc.close(spareDescriptor) }
    body()
    spareDescriptor = csystem_open_reserve()
  }
}
