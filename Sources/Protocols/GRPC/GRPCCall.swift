import Base
import CNghttp2
import HTTP

/// Why a gRPC call has failed.
public struct GRPCFailure: Error, Hashable, Sendable {
  /// The server's `grpc-status`; nil if it has sent none.
  public let status: Int?
  public let text: String

  public init(_ text: String, status: Int? = nil) {
    self.text = text
    self.status = status
  }
}

/// One unary gRPC call, on an HTTP/2 connection of its own. Does no I/O.
///
/// Calling order: `exchange` without input, and then with all that arrives, until there is an `outcome`.
@safe public final class GRPCCall {
  /// Nil until the call has ended.
  public private(set) var outcome: Result<Protobuf, GRPCFailure>?
  private var session: OpaquePointer?
  private var unsent: ArraySlice<UInt8>
  private var body: [UInt8] = []
  private var status: Int?
  private var message = ""
  private var receivedBytes = 0

  private static let receivedBytesMax = 64 << 10
  /// A message follows a flag for compression and its length.
  private static let prefixBytes = 5

  /// `path` is `/PACKAGE.SERVICE/METHOD`.
  public init(_ path: String, _ request: Protobuf, authority: String = "localhost", usesTLS: Bool = false) {
    var prefix: [UInt8] = [0]
    prefix.append(bigEndian: UInt32(clamping: request.bytes.count))
    unsent = (prefix + request.bytes)[...]
    let headers = [
      (":method", "POST"), (":scheme", usesTLS ? "https" : "http"), (":path", path), (":authority", authority),
      ("content-type", "application/grpc"), ("te", "trailers"),
    ]
    if !openSession() || !submit(headers) { fail("cannot begin an HTTP/2 session") }
  }

  deinit { unsafe nghttp2_session_del(session) }

  /// Takes bytes from the server, and returns those to send to it.
  public func exchange(_ input: [UInt8] = []) -> [UInt8] {
    receivedBytes += input.count
    if receivedBytes > Self.receivedBytesMax { fail("the answer is larger than \(Self.receivedBytesMax) bytes") }
    guard outcome == nil else { return [] }
    let isValid = unsafe nghttp2_session_mem_recv(session, input, input.count) >= 0
    var output: [UInt8] = []
    var chunk: UnsafePointer<UInt8>?
    while isValid, case let count = unsafe nghttp2_session_mem_send(session, &chunk), count > 0 {
      unsafe output.append(contentsOf: UnsafeBufferPointer(start: chunk, count: count))
    }
    if unsafe !isValid || nghttp2_session_want_read(session) == 0 { fail("the answer is not valid HTTP/2") }
    return output
  }

  private func openSession() -> Bool {
    var callbacks: OpaquePointer?
    guard unsafe nghttp2_session_callbacks_new(&callbacks) == 0 else { return false }
    defer { unsafe nghttp2_session_callbacks_del(callbacks) }
    unsafe nghttp2_session_callbacks_set_on_header_callback(callbacks) { _, _, name, _, value, _, _, owner in
      // The library ends both with a NUL.
      guard let name = unsafe name, let value = unsafe value, let call = unsafe GRPCCall.of(owner) else { return 0 }
      if unsafe String(cString: name) == "grpc-status" { call.status = unsafe Int(String(cString: value)) }
      if unsafe String(cString: name) == "grpc-message" { call.message = unsafe String(cString: value) }
      return 0
    }
    unsafe nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks) { _, _, _, data, count, owner in
      unsafe GRPCCall.of(owner)?.body.append(contentsOf: UnsafeBufferPointer(start: data, count: count))
      return 0
    }
    unsafe nghttp2_session_callbacks_set_on_stream_close_callback(callbacks) { _, _, _, owner in
      unsafe GRPCCall.of(owner)?.finish()
      return 0
    }
    var noPush = nghttp2_settings_entry(settings_id: Int32(NGHTTP2_SETTINGS_ENABLE_PUSH.rawValue), value: 0)
    return unsafe nghttp2_session_client_new(&session, callbacks, Unmanaged.passUnretained(self).toOpaque()) == 0
      && nghttp2_submit_settings(session, 0, &noPush, 1) == 0
  }

  private func submit(_ headers: [(String, String)]) -> Bool {
    var provider = unsafe nghttp2_data_provider()
    unsafe provider.read_callback = { _, _, buffer, room, flags, _, owner in
      guard let call = unsafe GRPCCall.of(owner) else { return 0 }
      let piece = Array(call.unsent.prefix(room))
      unsafe buffer?.update(from: piece, count: piece.count)
      call.unsent.removeFirst(piece.count)
      if call.unsent.isEmpty { unsafe flags?.pointee |= NGHTTP2_DATA_FLAG_EOF.rawValue }
      return piece.count
    }
    var texts = headers.flatMap { Array($0.utf8) + $1.utf8 }
    return unsafe texts.withUnsafeMutableBufferPointer { texts in
      guard var next = texts.baseAddress else { return false }
      let pairs = unsafe headers.map { name, value in
        defer { unsafe next += name.utf8.count + value.utf8.count }
        return unsafe nghttp2_nv(
          name: next, value: next + name.utf8.count, namelen: name.utf8.count, valuelen: value.utf8.count, flags: 0)
      }
      return unsafe nghttp2_submit_request(session, nil, pairs, pairs.count, &provider, nil) > 0
    }
  }

  private func finish() {
    guard let status else { return fail("the answer has no gRPC status") }
    guard status == 0 else {
      return fail("\(percentDecoded(message[...], plusIsSpace: false) ?? message) (gRPC status \(status))")
    }
    let body = body
    guard body.count >= Self.prefixBytes, body[0] == 0, body.bytes.uint32(at: 1) == body.count - Self.prefixBytes,
      let reply = Protobuf(bytes: Array(body[Self.prefixBytes...]))
    else { return fail("the answer is not one protobuf message") }
    outcome = .success(reply)
  }

  private func fail(_ text: String) { outcome = outcome ?? .failure(GRPCFailure(text, status: status)) }

  private static func of(_ owner: UnsafeMutableRawPointer?) -> GRPCCall? {
    unsafe owner.map { unsafe Unmanaged<GRPCCall>.fromOpaque($0).takeUnretainedValue() }
  }
}
