/// Pending events of a simulation, ordered by time. Events at the same time come out first in, first out, so that a run
/// depends only on its seed.
public struct EventQueue<Event> {
  /// The heap moves only these small entries; the events stay where they are.
  @usableFromInline struct Entry: Comparable {
    @usableFromInline let time: Instant
    @usableFromInline let order: UInt64
    @usableFromInline let slot: Int

    @inlinable init(_ time: Instant, _ order: UInt64, _ slot: Int) {
      self.time = time
      self.order = order
      self.slot = slot
    }

    @inlinable static func < (a: Entry, b: Entry) -> Bool { a.time != b.time ? a.time < b.time : a.order < b.order }
  }

  @usableFromInline var heap = Heap<Entry>()
  @usableFromInline var slots: [Event?] = []
  @usableFromInline var freeSlots: [Int] = []
  @usableFromInline var counter: UInt64 = 0

  public init() {}

  /// The time of the event that `pop` would return; nil if the queue is empty.
  @inlinable public var nextTime: Instant? { heap.first?.time }

  /// Schedules an event behind all others of the same time.
  @inlinable public mutating func push(_ event: Event, at time: Instant) {
    let slot = freeSlots.popLast() ?? slots.count
    if slot == slots.count { slots.append(event) } else { slots[slot] = event }
    counter += 1
    heap.insert(Entry(time, counter, slot))
  }

  /// Removes and returns the earliest event; nil if the queue is empty.
  @inlinable public mutating func pop() -> Event? {
    guard let slot = heap.popFirst()?.slot else { return nil }
    freeSlots.append(slot)
    return slots[slot].take()
  }
}
