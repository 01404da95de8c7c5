import CPeek

/// Up to `count` of the next bytes of a file, pipe or socket, which stay there for the next reader. Empty if none come
/// within the time, or if the descriptor cannot be read in this way.
public func peek(at descriptor: Int32, count: Int, withinMilliseconds limit: Int32) -> [UInt8] {
  var bytes = [UInt8](repeating: 0, count: count)
  let copied = unsafe nomadd_peek(descriptor, &bytes, count, limit)
  return Array(bytes.prefix(max(0, copied)))
}
