import Base

/// Why bytes from a peer were rejected. Deliberately trivial, so that throwing it allocates nothing; a counter for each
/// case shows what went wrong.
public enum WireError: Error, Hashable, Sendable {
  /// The message needs more bytes than are present; a stream decoder waits, a datagram decoder gives up.
  case truncated
  /// A value of the wrong type for the field (a string for a number, an array for a map).
  case typeMismatch
  /// A number that does not fit its field.
  case outOfRange
  /// Deeper nesting than `MessagePack.nestingMax`.
  case tooDeep
  /// A declared size above the caller's limit.
  case tooLarge
  /// A byte that starts no value, or a frame of unknown kind.
  case malformed
  /// There are bytes after the end of the message.
  case trailingBytes
}

extension WireError {
  /// Turns the error of a `ByteReader` into the decoder's own.
  @inlinable public init(_ error: ByteError) {
    switch error {
    case .truncated: self = .truncated
    }
  }
}
