import Base

/// Accepted streams that have bytes to read and wait for their turn.
///
/// Without this queue a turn would read every ready stream, so an address could multiply the cost of its most expensive
/// bytes by the number of its connections.
struct ReadQueue {
  /// The time in one turn for streams as they become ready, and again for those that have waited.
  static let budget = Interval.milliseconds(20)

  fileprivate var waiting = FairQueue<IPAddress, ConnectionID>(capacity: .max)
  fileprivate var isScheduled = false
  /// The turn to which `deadline` belongs.
  fileprivate var turn = -1
  fileprivate var deadline = Instant.start
}

extension NetworkShell {
  /// Whether a stream that is ready may be read at once. Our own dials and preferred hosts never wait.
  func admitsRead(of stream: StreamEndpoint) -> Bool {
    guard let host = stream.acceptedFrom else { return true }
    let now = Loop.monotonicNow()
    if reads.turn != loop.turnCount {
      reads.turn = loop.turnCount
      reads.deadline = now + ReadQueue.budget
    }
    return now < reads.deadline || preferredHosts.contains(host)
  }

  func queueRead(of stream: StreamEndpoint) {
    // The queue needs no limit of its own, since a stream in it does not become ready again.
    _ = reads.waiting.append(stream.id, bytes: 0, to: stream.peer.host.network)
    scheduleReads()
  }

  private func scheduleReads() {
    guard !reads.isScheduled, !reads.waiting.isEmpty else { return }
    reads.isScheduled = true
    loop.postpone { [self] in
      var budget = TurnBudget(ReadQueue.budget, clock: Loop.monotonicNow)
      while budget.admits(), let id = reads.waiting.popFirst() { (streams[id] ?? closing[id])?.performQueuedRead() }
      reads.isScheduled = false
      scheduleReads()
    }
  }
}
