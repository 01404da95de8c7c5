import Base
import RPC
import Wire

/// A client's connection to a server's RPC port. `RPCMachine` keeps one for each server, and a fleet needs thousands.
final class FleetSession: BenchConnection {
  private final class Stream {
    var id: UInt32 = 0
    var isInbound = false
    var buffer: [UInt8] = []
    var handler: ReplyHandler?
    var partHandler: PartHandler?
  }

  typealias PartHandler = ([UInt8]) -> Void

  /// The first byte of a session whose streams choose their mode, and of a stream for calls.
  private static let sessionByte: UInt8 = 6
  private static let streamByte: UInt8 = 1

  /// Why the session has ended; nil while it is usable.
  private(set) var failure: BenchFailure?
  private(set) var isOpen = false
  /// Called once, when the handshake has succeeded or failed.
  var onDialed: (() -> Void)?
  private let loop: BenchLoop
  private let address: SocketAddress
  private var id = ConnectionID(number: 0)
  private var yamux = YamuxSession(isDialer: true, at: .start)
  private var output: [UInt8] = []
  /// By tag.
  private var streams: [Int32: Stream] = [:]
  private var nextTag: Int32 = 0
  private var idle: [Stream] = []
  private var unsent: [(request: [UInt8], handler: ReplyHandler, partHandler: PartHandler?)] = []

  init(to address: SocketAddress, securing handshake: TLSHandshake?, on loop: BenchLoop) {
    self.loop = loop
    self.address = address
    id = loop.dial(address, securing: handshake, for: self)
  }

  /// Calls a method. The whole session ends if the answer takes longer than `limit`.
  func call(
    _ method: RPCMethod, _ body: [UInt8], within limit: Interval?, forEachPart partHandler: PartHandler? = nil,
    then done: @escaping ReplyHandler
  ) {
    if let failure { return done(.failure(failure)) }
    var request: [UInt8] = []
    RPCRequestHeader.encode(method: method.name, sequence: 1, into: &request)
    var isAnswered = false
    let handler: ReplyHandler = { result in
      isAnswered = true
      done(result)
    }
    unsent.append((request + body, handler, partHandler))
    flush()
    guard let limit else { return }
    loop.timeout(limit) { [self] in
      if !isAnswered { end(BenchFailure("\(address) did not answer within \(GoDuration.text(limit))")) }
    }
  }

  func end(_ failure: BenchFailure) {
    guard self.failure == nil else { return }
    self.failure = failure
    loop.close(id)
    let handlers = streams.values.compactMap(\.handler) + unsent.map(\.handler)
    streams = [:]
    unsent = []
    for handler in handlers { handler(.failure(failure)) }
    finishDialing()
  }

  func connected() {
    isOpen = true
    yamux = YamuxSession(isDialer: true, at: loop.now)
    output.append(Self.sessionByte)
    keepAlive()
    finishDialing()
  }

  private func finishDialing() {
    let done = onDialed.take()
    done?()
  }

  func received(_ bytes: RawSpan) {
    var offset = 0
    do {
      while failure == nil, let event = try yamux.receive(bytes, at: &offset, now: loop.now, output: &output) {
        switch event {
        case .opened(let id):
          yamux.setTag(Int(nextTag), of: id)
          addStream(id).isInbound = true
        case .data(let tag, let range):
          guard let stream = streams[tag] else { continue }
          yamux.consume(range.count, of: stream.id, output: &output)
          stream.buffer.append(contentsOf: bytes.extracting(range))
          try read(stream)
        case .finished(let tag), .reset(let tag):
          guard let stream = streams.removeValue(forKey: tag) else { continue }
          idle.removeAll { $0 === stream }
          _ = yamux.finish(stream.id, output: &output)
          stream.handler?(.failure(BenchFailure("\(address) closed a stream")))
        case .goAway: end(BenchFailure(.finished, of: address))
        case .drained: break
        }
      }
      flush()
    } catch {
      end(BenchFailure("\(address) does not speak Nomad's RPC protocol (\(error))"))
    }
  }

  /// Handles the stream's message if it is complete. A call from the server gets an empty answer.
  private func read(_ stream: Stream) throws(WireError) {
    if stream.isInbound, stream.buffer.first == Self.streamByte { stream.buffer.removeFirst() }
    let message = stream.buffer
    // Any other mode is a streaming RPC, such as somebody's request for the logs of a task that does not exist.
    if stream.isInbound, let mode = message.first, mode < 0x80 { return yamux.reset(stream.id, output: &output) }
    var reader = MessagePackReader(message.bytes)
    do throws(WireError) {
      // The header of a request has the same fields, except for the error.
      let header = try RPCResponseHeader(&reader)
      let body = try reader.skip().copy()
      stream.buffer = header.isPart ? Array(message[reader.offset...]) : []
      if header.isPart {
        stream.partHandler?(body)
        return stream.buffer.isEmpty ? () : try read(stream)
      }
      if stream.isInbound {
        var answer: [UInt8] = []
        RPCResponseHeader.encode(method: Array(message[header.method]), sequence: header.sequence, into: &answer)
        answer.packMapHeader(0)
        return write(answer, to: stream)
      }
      guard let handler = stream.handler.take() else { throw WireError.malformed }
      idle.append(stream)
      handler(header.error.isEmpty ? .success(body) : .failure(BenchFailure(message.bytes(header.error).text())))
    } catch {
      if error != .truncated { throw error }
    }
  }

  private func addStream(_ id: UInt32) -> Stream {
    let stream = Stream()
    stream.id = id
    streams[nextTag] = stream
    nextTag += 1
    return stream
  }

  private func openStream() -> Stream? {
    guard let id = yamux.open(tag: Int(nextTag), output: &output) else { return nil }
    let stream = addStream(id)
    write([Self.streamByte], to: stream)
    return stream
  }

  private func write(_ bytes: [UInt8], to stream: Stream) {
    let start = yamux.beginData(&output)
    output += bytes
    yamux.endData(start, of: stream.id, output: &output)
  }

  private func flush() {
    guard isOpen, failure == nil else { return }
    while !unsent.isEmpty, let stream = idle.popLast() ?? openStream() {
      let call = unsent.removeFirst()
      stream.handler = call.handler
      stream.partHandler = call.partHandler
      write(call.request, to: stream)
    }
    if !output.isEmpty { loop.send(output, over: id) }
    output = []
  }

  private func keepAlive() {
    guard failure == nil else { return }
    do { try yamux.handleTimeout(at: loop.now, output: &output) } catch {
      return end(BenchFailure("\(address) did not answer a keepalive"))
    }
    flush()
    loop.at(yamux.deadline) { [self] in keepAlive() }
  }
}
