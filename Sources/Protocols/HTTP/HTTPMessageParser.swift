import Base
import CHTTPParser

/// A value-type wrapper around the C parser: it takes bytes and stops after each complete message. This is the only
/// file in the module that uses the C library; all pointers are valid for one call only.
@safe struct HTTPMessageParser {
  /// The part of the current message read so far.
  var message = HTTPMessage()
  private var parser = unsafe http_parser()

  /// Maximum size of a request line with its headers. They are examined on the event loop before the sender is known,
  /// so this is less than Go's 1 MiB. The longest filter and token fit.
  static let headBytesMax = 128 << 10
  static let headersMax = 1024

  enum Step: Hashable {
    /// All bytes were used, and the message is not complete.
    case needMore
    /// A message is complete; the bytes after it were not used.
    case complete
    case failed(HTTPParseError)
  }

  init(response: Bool, limits: HTTPBodyLimits) {
    // Reading this lazy static sets the C library's global limit, once per process.
    _ = Self.headLimitIsSet
    message.limits = limits
    unsafe http_parser_init(&parser, response ? HTTP_RESPONSE : HTTP_REQUEST)
  }

  /// Parses `bytes` from `offset`, which moves past the used ones. After `.complete`, take the message with
  /// `takeMessage()` and call this again. After `.failed`, do not call it again.
  mutating func parse(_ bytes: RawSpan, from offset: inout Int) -> Step {
    // An empty input means "end of stream" to the C parser.
    guard offset < bytes.byteCount else { return .needMore }
    let part = bytes.extracting(offset..<bytes.byteCount)
    let used = execute(part)
    offset += min(used, part.byteCount)
    return outcome()
  }

  /// The peer ended the stream, which completes a response without a length.
  mutating func finish() -> Step {
    let empty: [UInt8] = []
    _ = execute(empty.bytes)
    return outcome()
  }

  /// The digits of the last status line, as far as they have been read; 0 before the first.
  var status: Int { unsafe Int(parser.status_code) }

  mutating func takeMessage() -> HTTPMessage {
    defer {
      let limits = message.limits
      message = HTTPMessage()
      message.limits = limits
    }
    return message
  }

  private mutating func outcome() -> Step {
    let code = unsafe parser.http_errno
    if code == HPE_OK.rawValue { return message.isComplete ? .complete : .needMore }
    if code == HPE_PAUSED.rawValue, message.isComplete {
      unsafe http_parser_pause(&parser, 0)
      return .complete
    }
    if let error = message.error { return .failed(error) }
    if code == HPE_HEADER_OVERFLOW.rawValue { return .failed(.headTooLarge) }
    return .failed(.malformed)
  }

  private mutating func execute(_ bytes: RawSpan) -> Int {
    // The callbacks write to `message` while the parser runs, so the parser works on a copy of its own state.
    var running = unsafe parser
    defer {
      unsafe running.data = nil
      unsafe parser = running
    }
    return unsafe withUnsafeMutablePointer(to: &message) { message in
      unsafe running.data = UnsafeMutableRawPointer(message)
      return unsafe withUnsafePointer(to: Self.settings) { settings in
        unsafe bytes.withUnsafeBytes { raw in
          unsafe http_parser_execute(
            &running, settings, raw.assumingMemoryBound(to: CChar.self).baseAddress, raw.count)
        }
      }
    }
  }

  private static let headLimitIsSet: Bool = {
    http_parser_set_max_header_size(UInt32(headBytesMax))
    return true
  }()

  private static let settings: http_parser_settings = {
    var settings = http_parser_settings()
    unsafe settings.on_url = { parser, at, count in
      unsafe withMessage(parser) { unsafe $0.url.append(contentsOf: bytes(at, count)) }
    }
    unsafe settings.on_status = { parser, at, count in
      unsafe withMessage(parser) { unsafe $0.reason.append(contentsOf: bytes(at, count)) }
    }
    unsafe settings.on_header_field = { parser, at, count in
      unsafe withMessage(parser) { unsafe $0.appendHeaderName(bytes(at, count)) }
    }
    unsafe settings.on_header_value = { parser, at, count in
      unsafe withMessage(parser) { unsafe $0.appendHeaderValue(bytes(at, count)) }
    }
    unsafe settings.on_headers_complete = { parser in
      guard let parser = unsafe parser else { return 0 }
      // The parser treats an upgrade request as an ordinary message, as RFC 9110 section 7.8 allows. The owner can
      // still call `HTTPMachine.upgrade`.
      unsafe parser.pointee.upgrade = 0
      let length =
        unsafe parser.pointee.flags & UInt32(F_CONTENTLENGTH.rawValue) != 0 ? parser.pointee.content_length : 0
      return unsafe withMessage(parser) { message in
        message.methodName = unsafe String(cString: http_method_str(http_method(parser.pointee.method)))
        message.status = unsafe Int(parser.pointee.status_code)
        message.majorVersion = unsafe Int(parser.pointee.http_major)
        message.minorVersion = unsafe Int(parser.pointee.http_minor)
        message.keepAlive = unsafe http_should_keep_alive(parser) != 0
        message.completeHead(contentLength: length)
      }
    }
    unsafe settings.on_body = { parser, at, count in
      unsafe withMessage(parser) { unsafe $0.appendBody(bytes(at, count)) }
    }
    unsafe settings.on_message_complete = { parser in
      guard let parser = unsafe parser else { return 0 }
      unsafe http_parser_pause(parser, 1)
      return unsafe withMessage(parser) { $0.isComplete = true }
    }
    return settings
  }()
}

/// Runs `body` on the message that the parser points to; a non-zero result stops the parser.
private func withMessage(_ parser: UnsafeMutablePointer<http_parser>?, _ body: (inout HTTPMessage) -> Void) -> CInt {
  guard let message = unsafe parser?.pointee.data?.assumingMemoryBound(to: HTTPMessage.self) else { return 1 }
  unsafe body(&message.pointee)
  // 3 signals an error, because 1 and 2 from `on_headers_complete` mean that the message has no body.
  return unsafe message.pointee.error == nil ? 0 : 3
}

private func bytes(_ start: UnsafePointer<CChar>?, _ count: Int) -> UnsafeBufferPointer<UInt8> {
  unsafe UnsafeBufferPointer(
    start: UnsafeRawPointer(start)?.assumingMemoryBound(to: UInt8.self), count: start == nil ? 0 : count)
}
