import Base
import Wire

/// One end of a yamux session: streams, their windows, pings and the end of the session. A value that does no I/O:
/// received bytes go in chunk by chunk and come out as events; frames to send are appended to `output`.
///
/// For each chunk, call `receive` until it returns nil. Call `open`, `beginData`/`endData`, `finish`, `reset` and
/// `consume` at any time, and `handleTimeout` when `deadline` has passed. After a thrown failure the session is over:
/// the output already contains the go-away, and the caller must close the connection.
public struct YamuxSession: Sendable {
  /// Bytes that each side may send on a new stream. Both ends use this value; nothing is negotiated
  /// (docs/internals/protocol/rpc.md, "yamux").
  public static let initialWindow = 262_144
  /// By how much the windows of one session's streams together may exceed `initialWindow`. It fills a link of
  /// 1 Gbit/s with a round trip of 100 ms.
  public static let windowGrowthMax = 16 << 20
  /// Maximum number of our streams that the peer has not acknowledged; the same as in Go.
  public static let unacknowledgedMax = 256
  /// A ping is sent after this long without receiving anything.
  public static let keepaliveInterval = Interval.seconds(30)
  /// The session fails if a ping is not answered within this time.
  public static let keepaliveTimeout = Interval.seconds(10)
  /// Streams that may exist at once in one session, opened by either side. Further ones from the peer are reset.
  public let streamsMax: Int

  /// Sorted by ID while `positions` is empty, so that a lookup is a short binary search.
  private var streams: [YamuxStream] = []
  /// The index of each stream, once there have been more than `sortedMax`. Keeping so many sorted would let a peer
  /// have all of them moved with each frame.
  private var positions: [UInt32: Int] = [:]
  private static let sortedMax = 256
  private var nextStream: UInt32
  private var unacknowledged = 0
  /// Bytes of all streams waiting for the peer's windows.
  public private(set) var pendingCount = 0
  private var peerRefusesStreams = false
  /// By how much the windows of all streams exceed `initialWindow`; see `ReceiveWindow`.
  public private(set) var windowGrowth = 0

  private var partialHeader = InlineArray<12, UInt8>(repeating: 0)
  private var partialCount = 0
  /// Remaining payload bytes of the current data frame, and the stream they belong to.
  private var payloadBytesLeft = 0
  private var payloadStream: UInt32 = 0
  private var discardsPayload = false
  private var finishesAfterPayload = false

  /// The value for the next ping; the outstanding ping carries one less.
  private var pingValue: UInt32 = 0
  private var pingDeadline: Instant?
  private var keepaliveAt: Instant
  private var lastReceived: Instant
  /// What `measureRoundTrip` has found.
  private var roundTrip: Interval?
  private var measuringSince: Instant?
  private var bytesSinceMeasuring: Int = 0
  /// The pings of the keepalive count from 0, and would need four thousand years to get here.
  private static let measuringPingValue = UInt32.max

  /// `isDialer` means that our side dialed the connection and therefore uses odd stream IDs.
  public init(isDialer: Bool, streamsMax: Int = 4096, at now: Instant) {
    nextStream = isDialer ? 1 : 2
    self.streamsMax = streamsMax
    keepaliveAt = now + Self.keepaliveInterval
    lastReceived = now
  }

  /// The number of streams that the session keeps track of now.
  public var streamCount: Int { streams.count }
  /// When to call `handleTimeout`.
  public var deadline: Instant { pingDeadline ?? keepaliveAt }
  /// False while too many of our streams are unacknowledged, and permanently after the peer's go-away.
  public var canOpen: Bool {
    !peerRefusesStreams && unacknowledged < Self.unacknowledgedMax && streams.count < streamsMax
      && nextStream < UInt32.max - 2
  }
  /// The peer accepts no more streams in this session.
  public var isDraining: Bool { peerRefusesStreams || nextStream >= UInt32.max - 2 }

  // MARK: Receiving

  /// Reads bytes from `offset` on and returns the next event, or nil at the end of the chunk. Ranges in events are
  /// offsets into `bytes`.
  public mutating func receive(
    _ bytes: RawSpan, at offset: inout Int, now: Instant, output: inout [UInt8]
  ) throws(YamuxFailure) -> YamuxEvent? {
    lastReceived = now
    while true {
      if payloadBytesLeft > 0 {
        let count = min(payloadBytesLeft, bytes.byteCount - offset)
        guard count > 0 else { return nil }
        let range = offset..<(offset + count)
        offset += count
        payloadBytesLeft -= count
        if !discardsPayload, let index = find(payloadStream) { return .data(streams[index].tag, range) }
        continue
      }
      if finishesAfterPayload {
        finishesAfterPayload = false
        if let index = find(payloadStream) {
          streams[index].isRemotelyFinished = true
          let tag = streams[index].tag
          removeIfOver(at: index)
          return .finished(tag)
        }
      }
      guard let header = try nextHeader(bytes, at: &offset, output: &output) else { return nil }
      if let event = try handle(header, now: now, output: &output) { return event }
    }
  }

  private mutating func nextHeader(
    _ bytes: RawSpan, at offset: inout Int, output: inout [UInt8]
  ) throws(YamuxFailure) -> YamuxHeader? {
    let available = bytes.byteCount - offset
    do throws(WireError) {
      if partialCount == 0, available >= YamuxHeader.byteCount {
        let header = try YamuxHeader(bytes.extracting(offset..<(offset + YamuxHeader.byteCount)))
        offset += YamuxHeader.byteCount
        return header
      }
      let count = min(YamuxHeader.byteCount - partialCount, available)
      for index in 0..<count { partialHeader[partialCount + index] = bytes.byte(at: offset + index) }
      partialCount += count
      offset += count
      guard partialCount == YamuxHeader.byteCount else { return nil }
      partialCount = 0
      return try YamuxHeader(Self.bytes(of: partialHeader).bytes)
    } catch {
      throw fail(.badHeader, output: &output)
    }
  }

  private static func bytes(of header: InlineArray<12, UInt8>) -> [UInt8] {
    header.indices.map { header[$0] }
  }

  private mutating func handle(
    _ header: YamuxHeader, now: Instant, output: inout [UInt8]
  ) throws(YamuxFailure) -> YamuxEvent? {
    switch header.kind {
    case .ping:
      if header.flags.contains(.synchronize) {
        YamuxHeader(.ping, flags: .acknowledge, length: header.length).encode(into: &output)
      } else if header.length == Self.measuringPingValue, let start = measuringSince.take() {
        // An answer that came behind bulk data has waited in a queue. Any other shows the route as it is now.
        roundTrip = bytesSinceMeasuring < Self.initialWindow ? now - start : min(roundTrip ?? now - start, now - start)
      } else if pingDeadline != nil, header.length == pingValue &- 1 {
        pingDeadline = nil
        keepaliveAt = now + Self.keepaliveInterval
      }
      return nil
    case .goAway:
      guard header.length == 0 else { throw .refused(code: header.length) }
      peerRefusesStreams = true
      return .goAway
    case .data, .windowUpdate:
      return try handleStreamFrame(header, output: &output)
    }
  }

  private mutating func handleStreamFrame(
    _ header: YamuxHeader, output: inout [UInt8]
  ) throws(YamuxFailure) -> YamuxEvent? {
    payloadStream = header.stream
    payloadBytesLeft = header.kind == .data ? Int(header.length) : 0
    if measuringSince != nil { bytesSinceMeasuring = min(bytesSinceMeasuring + payloadBytesLeft, Self.initialWindow) }
    discardsPayload = false
    var event: YamuxEvent?
    if header.flags.contains(.synchronize) {
      guard find(header.stream) == nil else { throw fail(.duplicateStream, output: &output) }
      guard streams.count < streamsMax else {
        YamuxHeader(.windowUpdate, flags: .reset, stream: header.stream).encode(into: &output)
        discardsPayload = true
        return nil
      }
      insert(YamuxStream(id: header.stream, isAcknowledged: true))
      YamuxHeader(.windowUpdate, flags: .acknowledge, stream: header.stream).encode(into: &output)
      event = .opened(header.stream)
    }
    // Frames for streams that have ended are normal after a reset; their payload is dropped.
    guard let index = find(header.stream) else {
      discardsPayload = true
      return nil
    }
    if header.flags.contains(.reset) {
      discardsPayload = true
      let tag = streams[index].tag
      remove(at: index)
      // A stream that one frame both opens and resets is never reported.
      return event == nil ? .reset(tag) : nil
    }
    // Any frame from the peer proves that it accepted the stream: older Go peers may answer and finish without an ACK.
    if !streams[index].isAcknowledged {
      streams[index].isAcknowledged = true
      unacknowledged -= 1
    }
    if header.flags.contains(.finish) {
      guard !streams[index].isRemotelyFinished else { throw fail(.duplicateFinish, output: &output) }
      finishesAfterPayload = true
    }
    if header.kind == .data {
      guard Int(header.length) <= streams[index].receiveWindow.open else { throw fail(.windowOverrun, output: &output) }
      streams[index].receiveWindow.open -= Int(header.length)
      if streams[index].isRemotelyFinished { discardsPayload = true }
    } else if header.length > 0 {
      let before = streams[index].pendingCount
      let drained = streams[index].widenSendWindow(by: Int(header.length), output: &output)
      pendingCount -= before - streams[index].pendingCount
      if drained, event == nil {
        let tag = streams[index].tag
        if !finishesAfterPayload { removeIfOver(at: index) }
        return .drained(tag)
      }
    }
    return event
  }

  // MARK: Streams

  /// Opens a stream and appends its SYN. Returns nil if `canOpen` is false. The stream's events will carry the tag.
  public mutating func open(tag: Int, output: inout [UInt8]) -> UInt32? {
    guard canOpen else { return nil }
    // The peer may have used one of our IDs by mistake.
    while find(nextStream) != nil {
      guard nextStream < UInt32.max - 4 else { return nil }
      nextStream += 2
    }
    let id = nextStream
    nextStream += 2
    insert(YamuxStream(id: id, tag: Int32(tag), isAcknowledged: false))
    unacknowledged += 1
    YamuxHeader(.windowUpdate, flags: .synchronize, stream: id).encode(into: &output)
    return id
  }

  /// Sets the owner's tag for a stream that the peer opened. Call it at the `opened` event.
  public mutating func setTag(_ tag: Int, of stream: UInt32) {
    if let index = find(stream) { streams[index].tag = Int32(tag) }
  }

  /// Reserves space for a frame header. Append the payload next, then call `endData` with the returned position.
  public func beginData(_ output: inout [UInt8]) -> Int {
    let start = output.count
    YamuxHeader(.data).encode(into: &output)
    return start
  }

  /// Completes the data frame that begins at `start`. Bytes beyond the peer's window are removed from `output` and kept
  /// until the peer widens it; the `drained` event reports when all of them have been sent.
  public mutating func endData(_ start: Int, of stream: UInt32, output: inout [UInt8]) {
    guard let index = find(stream), !streams[index].isLocallyFinished else { return output.removeSubrange(start...) }
    let body = start + YamuxHeader.byteCount
    let allowed = streams[index].pendingCount > 0 ? 0 : min(output.count - body, streams[index].sendWindow)
    if body + allowed < output.count {
      pendingCount += output.count - body - allowed
      streams[index].pending.append(contentsOf: output[(body + allowed)...])
      output.removeSubrange((allowed == 0 ? start : body + allowed)...)
    }
    guard allowed > 0 else { return output.removeSubrange(min(start, output.count)...) }
    streams[index].sendWindow -= allowed
    // Fill in the stream ID and the length of the header that `beginData` reserved.
    output.store(bigEndian: stream, at: start + 4)
    output.store(bigEndian: UInt32(allowed), at: start + 8)
  }

  /// Bytes of a stream waiting for the peer's window.
  public func pendingCount(of stream: UInt32) -> Int {
    guard let index = find(stream) else { return 0 }
    return streams[index].pendingCount
  }

  /// Ends our direction after all pending bytes. The stream is gone once the peer has ended its own; returns true if it
  /// already is.
  public mutating func finish(_ stream: UInt32, output: inout [UInt8]) -> Bool {
    guard let index = find(stream) else { return true }
    streams[index].finish(output: &output)
    removeIfOver(at: index)
    return find(stream) == nil
  }

  /// Whether the session still tracks a stream with this ID.
  public func contains(_ stream: UInt32) -> Bool { find(stream) != nil }

  /// The owner's tag of the stream at a position in `0 ..< streamCount`.
  public func tag(at position: Int) -> Int { Int(streams[position].tag) }

  /// Ends both directions at once and forgets the stream.
  public mutating func reset(_ stream: UInt32, output: inout [UInt8]) {
    guard let index = find(stream) else { return }
    YamuxHeader(.windowUpdate, flags: .reset, stream: stream).encode(into: &output)
    remove(at: index)
  }

  /// Reports that `count` received bytes of a stream were used, and lets the peer send more. The stream's window grows
  /// by at most `spare` bytes.
  public mutating func consume(_ count: Int, of stream: UInt32, spare: Int = .max, output: inout [UInt8]) {
    guard let index = find(stream), !streams[index].isRemotelyFinished else { return }
    let before = streams[index].receiveWindow.growth
    // A stream that is being consumed also receives, so the last arrival serves as the clock.
    let granted = streams[index].receiveWindow.consume(
      count, roundTrip: roundTrip, spare: min(spare, Self.windowGrowthMax - windowGrowth), at: lastReceived)
    windowGrowth += streams[index].receiveWindow.growth - before
    if granted > 0 { YamuxHeader(.windowUpdate, stream: stream, length: UInt32(granted)).encode(into: &output) }
  }

  /// Sends a ping whose answer tells how far windows may grow. Call it when bulk data may follow, but is not yet in the
  /// answer's way.
  public mutating func measureRoundTrip(at now: Instant, output: inout [UInt8]) {
    guard measuringSince == nil else { return }
    measuringSince = now
    bytesSinceMeasuring = 0
    YamuxHeader(.ping, flags: .synchronize, length: Self.measuringPingValue).encode(into: &output)
  }

  // MARK: Keepalive and shutdown

  /// Pings if nothing was received for the keepalive interval. Throws if a ping stays unanswered for too long.
  public mutating func handleTimeout(at now: Instant, output: inout [UInt8]) throws(YamuxFailure) {
    if let due = pingDeadline {
      if now >= due { throw .keepaliveTimeout }
      return
    }
    guard now >= keepaliveAt else { return }
    // Any received data proves that the peer is alive, just like an answer.
    if lastReceived + Self.keepaliveInterval > now {
      keepaliveAt = lastReceived + Self.keepaliveInterval
      return
    }
    YamuxHeader(.ping, flags: .synchronize, length: pingValue).encode(into: &output)
    pingValue &+= 1
    pingDeadline = now + Self.keepaliveTimeout
  }

  /// Tells the peer to open no more streams.
  public func goAway(code: UInt32, output: inout [UInt8]) {
    YamuxHeader(.goAway, length: code).encode(into: &output)
  }

  private func fail(_ failure: YamuxFailure, output: inout [UInt8]) -> YamuxFailure {
    // Code 1 is yamux's "protocol error".
    goAway(code: 1, output: &output)
    return failure
  }

  // MARK: Table

  private func find(_ id: UInt32) -> Int? {
    guard positions.isEmpty else { return positions[id] }
    let index = lowerBound(id)
    return index < streams.count && streams[index].id == id ? index : nil
  }

  private func lowerBound(_ id: UInt32) -> Int {
    firstPosition(of: streams.count) { streams[$0].id >= id }
  }

  private mutating func insert(_ stream: YamuxStream) {
    if positions.isEmpty {
      guard streams.count >= Self.sortedMax else { return streams.insert(stream, at: lowerBound(stream.id)) }
      for index in streams.indices { positions[streams[index].id] = index }
    }
    positions[stream.id] = streams.count
    streams.append(stream)
  }

  private mutating func remove(at index: Int) {
    if !streams[index].isAcknowledged { unacknowledged -= 1 }
    pendingCount -= streams[index].pendingCount
    windowGrowth -= streams[index].receiveWindow.growth
    if positions.isEmpty {
      streams.remove(at: index)
    } else {
      streams.swapAt(index, streams.count - 1)
      positions[streams[index].id] = index
      let removed = streams.removeLast()
      positions[removed.id] = nil
    }
    // Assigning a new array frees the old one's capacity.
    if streams.isEmpty {
      streams = []
      positions = [:]
    }
  }

  private mutating func removeIfOver(at index: Int) {
    if streams[index].isLocallyFinished, streams[index].isRemotelyFinished { remove(at: index) }
  }
}

/// Events from `YamuxSession.receive`. Each `Int32` is the tag set by the stream's owner.
public enum YamuxEvent: Hashable, Sendable {
  /// The peer opened a stream with this ID; the owner must call `setTag` at once.
  case opened(UInt32)
  case data(Int32, Range<Int>)
  /// The peer sends no more on this stream.
  case finished(Int32)
  /// The stream has ended.
  case reset(Int32)
  /// Everything that waited for the peer's window has been sent.
  case drained(Int32)
  /// The peer accepts no more streams.
  case goAway
}

/// Why a session ended.
public enum YamuxFailure: Error, Hashable, Sendable {
  case badHeader, duplicateStream, duplicateFinish, windowOverrun, keepaliveTimeout
  /// The peer ended the session with this go-away code.
  case refused(code: UInt32)
}
