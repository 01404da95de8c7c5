import RaftSimulator
import Testing

/// The checker of client histories must accept everything a register can do, and nothing else. Times are steps of a
/// counter.
@Suite struct LinearizabilityTests {
  typealias Operation = History.Operation

  private func searchResult(_ operations: Operation...) -> Linearizability.SearchResult {
    Linearizability.check(operations)
  }

  @Test func `an empty history is linearizable`() { #expect(searchResult() == .linearizable) }

  @Test func `a read sees the write before it`() {
    #expect(
      searchResult(Operation(.write(1), from: 1, to: 2), Operation(.read, from: 3, to: 4, result: 1)) == .linearizable)
  }

  @Test func `a read must not miss a write that ended before it`() {
    #expect(
      searchResult(Operation(.write(1), from: 1, to: 2), Operation(.read, from: 3, to: 4, result: 0)) == .violated)
  }

  @Test func `a read must not see a write that starts after it`() {
    #expect(
      searchResult(Operation(.read, from: 1, to: 2, result: 1), Operation(.write(1), from: 3, to: 4)) == .violated)
  }

  @Test func `a read during a write sees either value`() {
    for value in [UInt32(0), 1] {
      #expect(
        searchResult(Operation(.write(1), from: 1, to: 4), Operation(.read, from: 2, to: 3, result: value))
          == .linearizable)
    }
  }

  /// Once one read has seen the new value, a later one must not see the old one again, even while the write is in
  /// progress.
  @Test func `values do not go back`() {
    #expect(
      searchResult(
        Operation(.write(1), from: 1, to: 10), Operation(.read, from: 2, to: 3, result: 1),
        Operation(.read, from: 4, to: 5, result: 0)) == .violated)
  }

  @Test func `concurrent writes may take effect in either order`() {
    for last in [UInt32(1), 2] {
      #expect(
        searchResult(
          Operation(.write(1), from: 1, to: 5), Operation(.write(2), from: 2, to: 4),
          Operation(.read, from: 6, to: 7, result: last)) == .linearizable)
    }
  }

  @Test func `two readers must agree on the order of writes`() {
    #expect(
      searchResult(
        Operation(.write(1), from: 1, to: 20), Operation(.write(2), from: 2, to: 21),
        Operation(.read, from: 3, to: 4, result: 1), Operation(.read, from: 5, to: 6, result: 2),
        Operation(.read, from: 7, to: 8, result: 1)) == .violated)
  }

  @Test func `an unknown write may take effect late or never`() {
    let unknown = Operation(.write(1), from: 1, to: nil)
    #expect(searchResult(unknown, Operation(.read, from: 3, to: 4, result: 0)) == .linearizable)
    #expect(
      searchResult(
        unknown, Operation(.read, from: 3, to: 4, result: 0), Operation(.read, from: 5, to: 6, result: 1))
        == .linearizable)
  }

  @Test func `an unknown write takes effect only once`() {
    #expect(
      searchResult(
        Operation(.write(1), from: 1, to: nil), Operation(.read, from: 3, to: 4, result: 1),
        Operation(.write(2), from: 5, to: 6), Operation(.read, from: 7, to: 8, result: 1)) == .violated)
  }

  @Test func `an unknown write does not take effect before it starts`() {
    #expect(
      searchResult(Operation(.read, from: 1, to: 2, result: 1), Operation(.write(1), from: 3, to: nil)) == .violated)
  }

  @Test func `only one of two swaps finds the old value`() {
    let first = Operation(.swap(expected: 0, 1), from: 1, to: 4, result: 0)
    #expect(searchResult(first, Operation(.swap(expected: 0, 2), from: 2, to: 3, result: 0)) == .violated)
    #expect(searchResult(first, Operation(.swap(expected: 0, 2), from: 2, to: 3, result: 1)) == .linearizable)
  }

  @Test func `an unknown swap can explain later results`() {
    let later = Operation(.swap(expected: 1, 2), from: 5, to: 6, result: 1)
    #expect(searchResult(Operation(.swap(expected: 0, 1), from: 1, to: nil), later) == .linearizable)
    #expect(searchResult(Operation(.swap(expected: 7, 1), from: 1, to: nil), later) == .violated)
  }

  @Test func `registers are checked separately`() {
    var history = History()
    let write = history.invoke(.write(1), key: 0, client: 0)
    history.complete(write)
    let read = history.invoke(.read, key: 1, client: 0)
    history.complete(read, result: 0)
    #expect(history.byKey.allSatisfy { Linearizability.check($0) == .linearizable })
  }

  /// Many concurrent writes, read in an order that only a search can find. The cache of failed attempts keeps it fast.
  @Test func `highly concurrent histories are decided`() {
    var operations = (1...14).map { Operation(.write(UInt32($0)), from: $0, to: 100 + $0) }
    for step in 0..<14 {
      operations.append(Operation(.read, from: 20 + 2 * step, to: 21 + 2 * step, result: UInt32(14 - step)))
    }
    #expect(Linearizability.check(operations) == .linearizable)
    operations.append(Operation(.read, from: 60, to: 61, result: 9))
    #expect(Linearizability.check(operations) == .violated)
  }
}
