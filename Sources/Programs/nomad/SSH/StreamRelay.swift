import Base
import Glibc

/// Carries many connections over one pair of descriptors. One runs at each end of an SSH session.
///
/// A frame is its kind in one byte, the stream's number and the payload's length in four each, and the payload. Each
/// stream has its own window, so one that is not read holds up no other.
final class StreamRelay {
  private enum Kind: UInt8 {
    /// Has `SECONDS URL`. The far end connects, and begins the stream with a line that is empty or has the error.
    case open
    case data
    /// Has the number of bytes that were delivered, and may be sent anew.
    case credit
    case close
  }

  private final class Stream {
    let socket: Int32
    var credit = StreamRelay.windowBytes
    var undelivered: [UInt8] = []
    var isClosedByPeer = false

    init(_ socket: Int32) { self.socket = socket }
    deinit { close(socket) }
  }

  static let windowBytes = 2 << 20
  private static let payloadBytesMax = 64 << 10
  private static let headerBytes = 9
  private static let streamsMax = 256

  private let input: Int32
  private let output: Int32
  private let requests: SocketChannel?
  private var streams: [UInt32: Stream] = [:]
  private var lastID: UInt32 = 0
  private var received: [UInt8] = []
  private var unsent: [UInt8] = []

  /// The near end gets its connections from `requests`. Only the far end, which has none, connects for its peer.
  init(input: Int32, output: Int32, requests: SocketChannel?) {
    self.input = input
    self.output = output
    self.requests = requests
    _ = fcntl(output, F_SETFL, fcntl(output, F_GETFL) | O_NONBLOCK)
  }

  /// Returns when the peer or `requests` has ended, or the peer breaks the protocol.
  func run() {
    while turn() {}
  }

  /// Waits for any descriptor, by default without a limit, and serves those that are ready. False at the end.
  func turn(withinMilliseconds limit: Int32 = -1) -> Bool {
    let current = Array(streams)
    let hasRoom = unsent.count < 4 * Self.payloadBytesMax
    // The near end always reads, so the far end can wait for it without a deadlock.
    let mayRead = requests != nil || unsent.count < Self.windowBytes
    var wanted = [
      (input, mayRead ? POLLIN : 0), (output, unsent.isEmpty ? 0 : POLLOUT), (requests?.socket ?? -1, POLLIN),
    ]
    for (_, stream) in current {
      let reads = stream.isClosedByPeer || hasRoom && stream.credit > 0
      wanted.append((stream.socket, (reads ? POLLIN : 0) | (stream.undelivered.isEmpty ? 0 : POLLOUT)))
    }
    let ready = awaitDescriptors(wanted, withinMilliseconds: limit)
    for (position, (id, stream)) in current.enumerated() where ready[3 + position] {
      if !stream.undelivered.isEmpty { deliver(to: stream, id) }
      if wanted[3 + position].1 & POLLIN != 0 { collect(from: stream, id) }
    }
    if ready[2] {
      guard let (target, socket) = requests?.receive() else { return false }
      if let socket { send(.open, adopt(socket, as: lastID &+ 1), Array(target.utf8)) }
    }
    if ready[0] {
      guard let bytes = readSome(from: input) else { return false }
      received += bytes
      guard handleFrames() else { return false }
    }
    streams = streams.filter { !$0.value.isClosedByPeer || !$0.value.undelivered.isEmpty }
    guard !unsent.isEmpty else { return true }
    let count = unsafe write(output, unsent, unsent.count)
    guard count >= 0 else { return errno == EAGAIN || errno == EINTR }
    unsent.removeFirst(count)
    return true
  }

  private func deliver(to stream: Stream, _ id: UInt32) {
    var count = unsafe Glibc.send(stream.socket, stream.undelivered, stream.undelivered.count, Int32(MSG_NOSIGNAL))
    if count < 0 {
      guard errno != EAGAIN, errno != EINTR else { return }
      // An agent that refuses an upload stops reading, but its response must still get through.
      count = stream.undelivered.count
    }
    stream.undelivered.removeFirst(count)
    var payload: [UInt8] = []
    payload.append(bigEndian: UInt32(count))
    send(.credit, id, payload)
  }

  private func collect(from stream: Stream, _ id: UInt32) {
    let limit = stream.isClosedByPeer ? Self.payloadBytesMax : min(stream.credit, Self.payloadBytesMax)
    guard let bytes = readSome(from: stream.socket, limit: limit) else {
      streams[id] = nil
      return send(.close, id)
    }
    if !stream.isClosedByPeer, !bytes.isEmpty { send(.data, id, bytes) }
  }

  private func handleFrames() -> Bool {
    while received.count >= Self.headerBytes {
      let id = received.bytes.uint32(at: 1)
      let size = Int(received.bytes.uint32(at: 5))
      guard let kind = Kind(rawValue: received[0]), size <= Self.payloadBytesMax else { return false }
      guard received.count >= Self.headerBytes + size else { break }
      let payload = Array(received[Self.headerBytes..<Self.headerBytes + size])
      received.removeFirst(Self.headerBytes + size)
      switch kind {
      case .open:
        guard requests == nil else { return false }
        open(String(decoding: payload, as: UTF8.self), as: id)
      case .data:
        streams[id]?.undelivered += payload
        guard streams[id]?.undelivered.count ?? 0 <= Self.windowBytes else { return false }
      case .credit:
        guard size == 4 else { return false }
        streams[id]?.credit += Int(payload.bytes.uint32(at: 0))
        guard streams[id]?.credit ?? 0 <= Self.windowBytes else { return false }
      case .close: streams[id]?.isClosedByPeer = true
      }
    }
    return true
  }

  /// Other streams wait meanwhile. That costs little, because those of one command go to the same agent.
  private func open(_ target: String, as id: UInt32) {
    let words = target.split(separator: " ", maxSplits: 1)
    do throws(TransportError) {
      guard streams.count < Self.streamsMax else { throw TransportError(text: "too many connections") }
      guard words.count == 2, let seconds = UInt16(words[0]), let address = try? Address(String(words[1])),
        !address.isSocket
      else { throw TransportError(text: "not a TCP address") }
      let socket = try dial(address, withinSeconds: Int32(seconds))
      sendWithoutDelay(on: socket)
      send(.data, adopt(socket, as: id), Array("\n".utf8))
    } catch {
      send(.data, id, Array((error.text + "\n").utf8))
      send(.close, id)
    }
  }

  private func adopt(_ socket: Int32, as id: UInt32) -> UInt32 {
    _ = fcntl(socket, F_SETFL, O_NONBLOCK)
    streams[id] = Stream(socket)
    lastID = id
    return id
  }

  private func send(_ kind: Kind, _ id: UInt32, _ payload: [UInt8] = []) {
    if kind == .data { streams[id]?.credit -= payload.count }
    unsent.append(kind.rawValue)
    unsent.append(bigEndian: id)
    unsent.append(bigEndian: UInt32(payload.count))
    unsent += payload
  }
}
