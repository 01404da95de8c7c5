/// Decides whether the history of one register is linearizable: whether each operation can be assigned one instant
/// between its start and its end, such that a single register that performs them in that order gives the same answers.
///
/// Uses the search of Wing and Gong (1993) with the backtracking of Lowe (2017): walk through the starts and ends in
/// order of time, take the first operation that the register allows, and go back at the end of an operation that was
/// not taken. Combinations of taken operations and register value that failed once are not tried again.
package struct Linearizability {
  package enum SearchResult: Hashable, Sendable {
    case linearizable
    case violated
    /// The search was stopped after `stepsMax`.
    case undecided
  }

  /// Limits the search; histories of the simulation need a few hundred steps.
  package static let stepsMax = 2_000_000

  private struct Call {
    var kind: History.Kind
    var isPending: Bool
    var result: UInt32?
  }

  /// Starts and ends in order of time, as a doubly linked list; position 0 is the head.
  private struct Node {
    var call: Int
    var isBegin: Bool
    var previous: Int
    var next: Int
    /// For a start, the position of its end.
    var end: Int
  }

  private struct Configuration: Hashable {
    var taken: [UInt64]
    var value: UInt32
  }

  private var calls: [Call] = []
  private var nodes: [Node] = []

  /// Checks the operations of one register, which contains 0 at first.
  package static func check(_ operations: [History.Operation]) -> SearchResult {
    var search = Linearizability(relevant(operations))
    return search.run()
  }

  /// Removes unfinished operations without visible effect: reads, and writes of values that no operation saw or
  /// expected. This excludes no valid order, because such an operation may also never take effect.
  private static func relevant(_ operations: [History.Operation]) -> [History.Operation] {
    var noticed: Set<UInt32> = []
    for operation in operations {
      if let result = operation.result { noticed.insert(result) }
      if case .swap(let expected, _) = operation.kind { noticed.insert(expected) }
    }
    return operations.filter { operation in
      guard operation.returnedAt == nil else { return true }
      switch operation.kind {
      case .read: return false
      case .write(let value), .swap(_, let value): return noticed.contains(value)
      }
    }
  }

  private init(_ operations: [History.Operation]) {
    var moments: [(time: Int, call: Int, isBegin: Bool)] = []
    for (number, operation) in operations.enumerated() {
      calls.append(
        Call(kind: operation.kind, isPending: operation.returnedAt == nil, result: operation.result))
      moments.append((operation.invokedAt, number, true))
      moments.append((operation.returnedAt ?? .max, number, false))
    }
    moments.sort { ($0.time, $0.call) < ($1.time, $1.call) }
    nodes.append(Node(call: -1, isBegin: false, previous: 0, next: 0, end: 0))
    var begins: [Int: Int] = [:]
    for moment in moments {
      let position = nodes.count
      nodes.append(Node(call: moment.call, isBegin: moment.isBegin, previous: position - 1, next: 0, end: 0))
      nodes[position - 1].next = position
      if moment.isBegin {
        begins[moment.call] = position
      } else if let begin = begins[moment.call] {
        nodes[begin].end = position
      }
    }
  }

  private mutating func run() -> SearchResult {
    var configuration = Configuration(taken: Array(repeating: 0, count: (calls.count + 63) / 64), value: 0)
    var failed: Set<Configuration> = []
    var stack: [(begin: Int, value: UInt32)] = []
    var position = nodes[0].next
    var steps = 0
    while nodes[0].next != 0 {
      steps += 1
      if steps > Self.stepsMax { return .undecided }
      // Only unfinished operations are left, which may never take effect.
      if position != 0, nodes[position].isBegin {
        let call = nodes[position].call
        if let value = after(calls[call], on: configuration.value) {
          var next = configuration
          next.taken[call / 64] |= 1 << UInt64(call % 64)
          next.value = value
          if failed.insert(next).inserted {
            stack.append((position, configuration.value))
            configuration = next
            lift(position)
            position = nodes[0].next
            continue
          }
        }
        position = nodes[position].next
      } else {
        guard let last = stack.popLast() else { return .violated }
        let call = nodes[last.begin].call
        configuration.taken[call / 64] &= ~(1 << UInt64(call % 64))
        configuration.value = last.value
        unlift(last.begin)
        position = nodes[last.begin].next
      }
    }
    return .linearizable
  }

  /// Returns the value of the register after the operation, or `nil` if the operation would have had a different
  /// result.
  private func after(_ call: Call, on value: UInt32) -> UInt32? {
    switch call.kind {
    case .read: call.isPending || call.result == value ? value : nil
    case .write(let new): new
    case .swap(let expected, let new):
      if !call.isPending, call.result != value { nil } else { expected == value ? new : value }
    }
  }

  private mutating func lift(_ begin: Int) {
    for position in [begin, nodes[begin].end] {
      let node = nodes[position]
      nodes[node.previous].next = node.next
      if node.next != 0 { nodes[node.next].previous = node.previous }
    }
  }

  /// Undoes `lift`, in reverse order.
  private mutating func unlift(_ begin: Int) {
    for position in [nodes[begin].end, begin] {
      let node = nodes[position]
      nodes[node.previous].next = position
      if node.next != 0 { nodes[node.next].previous = position }
    }
  }
}
