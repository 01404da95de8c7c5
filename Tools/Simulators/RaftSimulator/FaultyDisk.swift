import Base
import MessagePack
import Raft

/// A disk that keeps completed writes. In a crash it loses the others or keeps some of them, which must not matter to
/// the server.
package final class FaultyDisk: LogReader {
  package struct Contents {
    package var hardState = HardState()
    package var entries: [LogEntry] = []
    package var snapshot: SnapshotMetadata?
    package var state: [UInt8] = []
  }

  /// What is left of the current batch after a power failure or a failed sync.
  enum Remains: Equatable {
    case nothing, part, everything
  }

  package private(set) var durable = Contents()
  /// Not synchronized with the log, so a crash may leave an earlier one.
  var commitMark: CommitMark?
  /// Accepted by the disk but not completed.
  private(set) var inFlight: [StorageDirective] = []
  /// Called for each stored entry with the term of the one before it, if known.
  var stored: ((LogEntry, Term?) -> Void)?
  /// Called when a write contradicts what is already stored.
  var contradiction: ((String) -> Void)?

  package init() {}

  package var isIdle: Bool { inFlight.isEmpty }
  package var isPristine: Bool {
    durable.hardState.term == 0 && durable.entries.isEmpty && durable.snapshot == nil
  }

  package func start(_ directives: [StorageDirective]) {
    precondition(isIdle)
    inFlight = directives
  }

  /// Makes all writes in flight durable and returns them.
  package func complete() -> [StorageDirective] {
    defer { inFlight = [] }
    for directive in inFlight { carryOut(directive) }
    return inFlight
  }

  /// Interrupts the batch, as a power failure or a failed sync does. A single directive is written completely or not at
  /// all, like a transaction of the store, but a batch may be split. Returns the directives in flight and how much of
  /// the batch is on the disk without having been reported.
  @discardableResult
  func interrupt(random: inout RandomSource) -> (directives: [StorageDirective], remains: Remains) {
    defer { inFlight = [] }
    let kept = random.below(inFlight.count + 1)
    for directive in inFlight.prefix(kept) { carryOut(directive) }
    return (inFlight, kept == 0 ? .nothing : kept == inFlight.count ? .everything : .part)
  }

  /// Drops the batch, which was refused as a whole.
  func forgetInFlight() { inFlight = [] }

  package var restored: RaftRestoredState {
    var bounds: ClosedRange<LogIndex>?
    if let first = durable.entries.first, let last = durable.entries.last { bounds = first.index...last.index }
    var state = RaftRestoredState(hardState: durable.hardState, bounds: bounds, snapshot: durable.snapshot)
    state.commitMark = commitMark
    return state
  }

  /// Whether this entry would still be here after a crash now.
  func holds(_ index: LogIndex, _ term: Term) -> Bool {
    if let snapshot = durable.snapshot, snapshot.index >= index { return true }
    return self.term(at: index) == term
  }

  private func carryOut(_ directive: StorageDirective) {
    switch directive {
    case .write(_, let change): carryOut(change)
    case .saveSnapshot(_, let metadata, let state):
      durable.snapshot = metadata
      durable.state = state.inMemory
    case .compact(_, let index):
      durable.entries.removeAll { $0.index <= index }
    }
  }

  private func carryOut(_ change: LogWrite) {
    if let state = change.hardState {
      if state.term < durable.hardState.term { contradiction?("a term decreases") }
      if state.term == durable.hardState.term, let vote = durable.hardState.vote, state.vote != vote {
        contradiction?("a vote is retracted")
      }
      durable.hardState = state
    }
    if let cut = change.truncateFrom {
      while let last = durable.entries.last, last.index >= cut { durable.entries.removeLast() }
    }
    for entry in change.append {
      var before: Term?
      if let last = durable.entries.last {
        if entry.index != last.index.next { contradiction?("entry \(entry.index) follows \(last.index)") }
        before = last.term
      } else if entry.index == 1 {
        before = 0
      }
      durable.entries.append(entry)
      stored?(entry, before)
    }
  }

  // MARK: LogReader

  package func entries(in range: ClosedRange<LogIndex>, byteCountMax: Int) -> [LogEntry] {
    guard let first = durable.entries.first, range.lowerBound >= first.index else { return [] }
    var result: [LogEntry] = []
    var bytes = 0
    for entry in durable.entries.dropFirst(range.lowerBound - first.index) {
      guard entry.index <= range.upperBound, result.isEmpty || bytes + entry.wireBytes <= byteCountMax else { break }
      bytes += entry.wireBytes
      result.append(entry)
    }
    return result
  }

  package func term(at index: LogIndex) -> Term? {
    guard let first = durable.entries.first, let last = durable.entries.last, index >= first.index, index <= last.index
    else { return nil }
    return durable.entries[index - first.index].term
  }
}
