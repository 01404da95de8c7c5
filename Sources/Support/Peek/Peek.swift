import CPeek

/// Up to eight of the next bytes of a file, pipe or socket, which stay there for the next reader. Empty if none come
/// within the time, or if the descriptor cannot be read in this way.
public func peek(at descriptor: Int32, withinMilliseconds limit: Int32) -> [UInt8] {
  let peeked = nomadd_peek(descriptor, limit)
  let bytes = UInt64(littleEndian: peeked.bytes)
  return (0..<max(0, peeked.count)).map { UInt8(truncatingIfNeeded: bytes >> (8 * $0)) }
}
