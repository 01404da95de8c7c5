import Base
import Reactor

/// A TCP connection between the agents of two nodes. It lives until `close`, or until `ended` is called.
final class DirectLink {
  var receive: ([UInt8]) -> Void = { _ in }
  /// The other node has finished, or the connection has failed.
  var ended: () -> Void = {}
  private(set) var stream: PipeEndpoint?
  /// Whether it has ended because the other node's kernel was silent.
  private(set) var isLost = false
  private var isSending = false
  private var isFinished = false

  init(on loop: Loop, isTCP: Bool) {
    stream = PipeEndpoint(on: loop, isTCP: isTCP) {
      self.receive($0)
    } ended: {
      self.isLost = $0?.contains("timed out") == true || $0?.contains("unreachable") == true
      let ended = self.ended
      self.close()
      ended()
    }
  }

  /// Calls `next` when the kernel has taken all bytes so far, unless another `send` comes before.
  func send(_ bytes: [UInt8], then next: @escaping () -> Void = {}) {
    isSending = true
    stream?.whenSent = { [self] in
      isSending = false
      if isFinished { close() } else { next() }
    }
    stream?.write(bytes)
  }

  /// Closes the link after what is being sent.
  func finish() {
    guard isSending else { return close() }
    isFinished = true
    receive = { _ in }
    stream?.setReading(true)
  }

  func close() {
    stream.take()?.close()
    receive = { _ in }
    ended = {}
  }
}
