/// The operations of clients on a set of registers, as the clients saw them. Times are steps of one counter, so all are
/// different.
package struct History: Sendable {
  package enum Kind: Hashable, Sendable {
    case read
    case write(UInt32)
    /// Writes the second value if the register contains the first; returns the previous value.
    case swap(expected: UInt32, UInt32)
  }

  package struct Operation: Hashable, Sendable {
    package var client: Int
    package var key: Int
    package var kind: Kind
    package var invokedAt: Int
    /// `nil` when the client never learned the result. The operation may have taken effect, may do so later, or never.
    package var returnedAt: Int?
    /// The value that a read returned or that a swap found.
    package var result: UInt32?

    package init(
      client: Int = 0, key: Int = 0, _ kind: Kind, from invokedAt: Int, to returnedAt: Int?, result: UInt32? = nil
    ) {
      self.client = client
      self.key = key
      self.kind = kind
      self.invokedAt = invokedAt
      self.returnedAt = returnedAt
      self.result = result
    }
  }

  package private(set) var operations: [Operation] = []
  private var clock = 0

  package init() {}

  /// Returns the number to pass to `complete`.
  package mutating func invoke(_ kind: Kind, key: Int, client: Int) -> Int {
    clock += 1
    operations.append(Operation(client: client, key: key, kind, from: clock, to: nil))
    return operations.count - 1
  }

  package mutating func complete(_ number: Int, result: UInt32? = nil) {
    clock += 1
    operations[number].returnedAt = clock
    operations[number].result = result
  }

  /// The operations by register. Registers are independent, so each is checked on its own.
  package var byKey: [[Operation]] {
    var result: [[Operation]] = []
    for operation in operations {
      while result.count <= operation.key { result.append([]) }
      result[operation.key].append(operation)
    }
    return result
  }
}
