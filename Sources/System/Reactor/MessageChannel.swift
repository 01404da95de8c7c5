import Base
import Descriptors
import Glibc

/// A blocking socket for messages of two parts. A message begins with their lengths, of four bytes each.
public struct MessageChannel: Sendable {
  let socket: Int32

  private static let cancellationPollMilliseconds: Int32 = 50

  /// Returns false if the other end is gone, or does not read.
  public func send(_ first: [UInt8], _ second: [UInt8]) -> Bool {
    var lengths: [UInt8] = []
    lengths.append(bigEndian: UInt32(clamping: first.count))
    lengths.append(bigEndian: UInt32(clamping: second.count))
    return Descriptor.writeAll(lengths + first + second, to: socket)
  }

  /// Waits until a message begins or the stream ends. False after `limit`, or once `isCancelled` returns true.
  func awaitMessage(within limit: Interval, isCancelled: () -> Bool) -> Bool {
    let end = Loop.monotonicNow() + limit
    var entry = pollfd(fd: socket, events: Int16(POLLIN), revents: 0)
    while !isCancelled(), Loop.monotonicNow() < end {
      if unsafe poll(&entry, 1, Self.cancellationPollMilliseconds) > 0 { return true }
    }
    return false
  }

  /// Nil at the end of the stream, after an error, or if a part is too long.
  public func receive(byteCountMax: Int) -> ([UInt8], [UInt8])? {
    guard let header = read(8) else { return nil }
    let firstCount = Int(header.bytes.uint32(at: 0))
    let secondCount = Int(header.bytes.uint32(at: 4))
    guard max(firstCount, secondCount) <= byteCountMax, let first = read(firstCount), let second = read(secondCount)
    else { return nil }
    return (first, second)
  }

  private func read(_ count: Int) -> [UInt8]? {
    var bytes = [UInt8](repeating: 0, count: count)
    var offset = 0
    while offset < count {
      let received = unsafe bytes.withUnsafeMutableBytes { buffer in
        unsafe Glibc.read(socket, buffer.baseAddress?.advanced(by: offset), count - offset)
      }
      if received < 0, errno == EINTR { continue }
      guard received > 0 else { return nil }
      offset += received
    }
    return bytes
  }
}
