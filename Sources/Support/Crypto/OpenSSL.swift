import COpenSSL

/// Why a key or certificate cannot be read, made or trusted: a clause that can follow the name of a file or a peer.
public struct CryptoError: Error, Hashable, Sendable, CustomStringConvertible {
  public let description: String

  public init(_ description: String) { self.description = description }
}

/// The conventions that OpenSSL's functions share.
enum OpenSSL {
  typealias Cursor = UnsafeMutablePointer<UnsafePointer<UInt8>?>?

  /// Adds the library's reason, and empties its queue of errors, which a TLS session on this thread would misread.
  static func failure(_ what: String) -> CryptoError {
    defer { ERR_clear_error() }
    guard let reason = unsafe ERR_reason_error_string(ERR_peek_last_error()) else { return CryptoError(what) }
    return unsafe CryptoError("\(what) (\(String(cString: reason)))")
  }

  /// Runs an `i2d` function. They allocate the buffer if they are given a pointer to nil.
  static func encode(_ write: (UnsafeMutablePointer<UnsafeMutablePointer<UInt8>?>?) -> Int32) -> [UInt8]? {
    var start: UnsafeMutablePointer<UInt8>?
    let count = unsafe write(&start)
    defer { unsafe copenssl_free(start) }
    guard count > 0, unsafe start != nil else { return nil }
    return unsafe Array(UnsafeBufferPointer(start: start, count: Int(count)))
  }

  /// Runs a `d2i` function. The caller frees the result.
  static func decode(_ bytes: [UInt8], _ read: (Cursor, Int) -> OpaquePointer?) -> OpaquePointer? {
    guard !bytes.isEmpty else { return nil }
    return unsafe bytes.withUnsafeBufferPointer { buffer in
      var start = buffer.baseAddress
      return unsafe read(&start, buffer.count)
    }
  }

  /// A stream in memory that holds a copy of the text. The caller frees it.
  static func stream(of text: String) -> OpaquePointer? {
    let stream = unsafe BIO_new(BIO_s_mem())
    unsafe BIO_write(stream, text, Int32(clamping: text.utf8.count))
    return unsafe stream
  }

  /// Returns the text that `write` prints to a memory `BIO`.
  static func text(_ write: (OpaquePointer?) -> Void) -> String {
    let stream = unsafe BIO_new(BIO_s_mem())
    defer { unsafe BIO_free(stream) }
    unsafe write(stream)
    var bytes = [UInt8](repeating: 0, count: unsafe BIO_ctrl_pending(stream))
    unsafe BIO_read(stream, &bytes, Int32(clamping: bytes.count))
    return String(decoding: bytes, as: UTF8.self)
  }

  /// The members of a `STACK_OF`, which still owns them.
  static func members(of stack: OpaquePointer?) -> [UnsafeMutableRawPointer] {
    unsafe (0..<max(0, OPENSSL_sk_num(stack))).compactMap { unsafe OPENSSL_sk_value(stack, $0) }
  }

  static func bytes(of string: UnsafePointer<ASN1_STRING>?) -> [UInt8] {
    guard let string = unsafe string else { return [] }
    return unsafe Array(UnsafeBufferPointer(start: string.pointee.data, count: Int(string.pointee.length)))
  }
}
