import Base
import Wire
import Workload

/// Decides the calls with which the leader follows one step on one node, or on the two nodes of a copy. It passes the
/// output of each node's rsync to the other, and holds at most two chunks in each direction.
struct VolumeExchange {
  private struct Side {
    let order: VolumeOrder
    var isStarted = false
    var isPolling = false
    /// Output that has yet to be written to the other side.
    var output: [UInt8] = []
    var isWriting = false
    var hasWrittenEnd = false
    var outcome: VolumeProgress?
  }

  private var sides: [Side]

  init(_ orders: [VolumeOrder] = []) { sides = orders.map { Side(order: $0) } }

  /// The first node's last reply, once all have succeeded.
  var outcome: VolumeProgress? { sides.allSatisfy { $0.outcome != nil } ? sides.first?.outcome : nil }
  /// The calls that end the workers which may still run.
  var cancellations: [VolumeOrder] { sides.filter { $0.outcome == nil }.map { Self.order(.cancel, like: $0.order) } }

  /// The calls to make now. Pass each reply to `handle`, with the same `side`.
  mutating func takeCalls() -> [(side: Int, order: VolumeOrder)] {
    var calls: [(side: Int, order: VolumeOrder)] = []
    for (index, side) in sides.enumerated() {
      let hasNews = !side.output.isEmpty || (side.outcome != nil && !side.hasWrittenEnd)
      if sides.count == 2, hasNews, !side.isWriting, sides[1 - index].isStarted {
        var write = Self.order(.write, like: sides[1 - index].order)
        write.data = side.output
        write.isLast = side.outcome != nil
        sides[index].output = []
        sides[index].isWriting = true
        sides[index].hasWrittenEnd = write.isLast
        calls.append((index, write))
      }
      guard !side.isPolling, side.outcome == nil, sides[index].output.isEmpty else { continue }
      sides[index].isPolling = true
      calls.append((index, side.isStarted ? Self.order(.poll, like: side.order) : side.order))
    }
    return calls
  }

  mutating func handle(_ reply: VolumeProgress, to verb: VolumeOrder.Verb, side: Int) {
    guard verb != .write else { return sides[side].isWriting = false }
    sides[side].isStarted = true
    sides[side].isPolling = false
    if sides.count == 2 { sides[side].output = reply.data }
    if reply.result != nil { sides[side].outcome = reply }
  }

  private static func order(_ verb: VolumeOrder.Verb, like first: VolumeOrder) -> VolumeOrder {
    var order = VolumeOrder()
    order.verb = verb
    order.nodeID = first.nodeID
    order.operation = first.operation
    order.step = first.step
    order.volume.id = first.volume.id
    return order
  }
}
