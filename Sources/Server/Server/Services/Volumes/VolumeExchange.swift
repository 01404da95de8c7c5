import Base
import Wire
import Workload

/// Decides the calls with which the leader follows one step on one node, or on the two nodes of a copy. It passes the
/// output of each node's rsync to the other, with a `ChunkWindow` for each direction. Nodes that reach each other
/// need only the receiver's `DirectOffer` from it.
struct VolumeExchange {
  /// What `handle` needs to know about a call.
  struct Ticket {
    /// The side whose output the call fetches or delivers.
    let side: Int
    let verb: VolumeOrder.Verb
    /// When the chunk was asked for.
    let since: Instant
    var isFull = false
  }

  typealias Call = (order: VolumeOrder, ticket: Ticket)

  private struct Side {
    let order: VolumeOrder
    var isStarted = false
    var offer: DirectOffer?
    /// A chunk counts from its poll until the other side has taken it.
    var chunksUnderWay = 0
    var window = ChunkWindow(4, limit: VolumeExchange.windowMax)
    var outcome: VolumeProgress?
  }

  /// That is 7.5 MiB in each direction.
  static let windowMax = 32

  private var sides: [Side]
  private var calls: [Call]

  init(_ orders: [VolumeOrder] = []) {
    sides = orders.map { Side(order: $0) }
    calls = orders.enumerated().map { ($1, Ticket(side: $0, verb: $1.verb, since: .start)) }
  }

  /// The first node's last reply, once all have succeeded.
  var outcome: VolumeProgress? { sides.allSatisfy { $0.outcome != nil } ? sides.first?.outcome : nil }
  /// The calls that end the workers which may still run.
  var cancellations: [VolumeOrder] { sides.filter { $0.outcome == nil }.map { Self.order(.cancel, like: $0.order) } }

  /// The calls to make now. Pass each reply to `handle`, in any order.
  mutating func takeCalls(at now: Instant) -> [Call] {
    for (index, side) in sides.enumerated() where side.outcome == nil && sides.allSatisfy(\.isStarted) {
      while sides[index].chunksUnderWay < (sides.count == 2 ? side.window.size : 1) {
        sides[index].chunksUnderWay += 1
        var poll = Self.order(.poll, like: side.order)
        if sides.count == 2 { poll.offer = sides[1 - index].offer }
        calls.append((poll, Ticket(side: index, verb: .poll, since: now)))
      }
    }
    return exchange(&calls, with: [])
  }

  mutating func handle(_ reply: VolumeProgress, to ticket: Ticket, at now: Instant) {
    let side = ticket.side
    switch ticket.verb {
    case .poll:
      if reply.result != nil { sides[side].outcome = reply }
      guard sides.count == 2, !reply.data.isEmpty || reply.result != nil else { return sides[side].chunksUnderWay -= 1 }
      var write = Self.order(.write, like: sides[1 - side].order)
      (write.data, write.chunkNumber, write.isLast) = (reply.data, reply.chunkNumber, reply.result != nil)
      let isFull = reply.data.count >= ChunkWindow.chunkBytes
      calls.append((write, Ticket(side: side, verb: .write, since: ticket.since, isFull: isFull)))
    case .write:
      sides[side].chunksUnderWay -= 1
      // Any other chunk has waited for rsync, and says nothing about the link.
      if ticket.isFull { sides[side].window.record(now - ticket.since) }
    default:
      sides[side].isStarted = true
      sides[side].offer = reply.offer
      // An order that needs no worker is answered with its result.
      if reply.result != nil { sides[side].outcome = reply }
    }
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
