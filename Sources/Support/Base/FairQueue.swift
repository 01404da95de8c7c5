/// A queue with a lane for each sender. The lanes take turns, so a long one does not delay the others.
public struct FairQueue<Key: Hashable, Item> {
  private struct Lane {
    var items = Line<(item: Item, bytes: Int)>()
    var bytes = 0
  }

  private let capacity: Int
  private var lanes: [Key: Lane] = [:]
  private var order = Line<Key>()
  private var bytes = 0
  /// Stored, because every turn asks, and code that is not specialized for `Key` is slow to find out.
  public private(set) var isEmpty = true

  /// Once the queue holds `capacity` bytes, no lane grows beyond an equal share of them.
  public init(capacity: Int) { self.capacity = capacity }

  /// False if there is no room.
  public mutating func append(_ item: Item, bytes size: Int, to key: Key) -> Bool {
    let held = lanes[key]?.bytes
    guard bytes < capacity || (held ?? 0) + size <= capacity / (lanes.count + 1) else { return false }
    if held == nil { order.append(key) }
    lanes[key, default: Lane()].items.append((item, size))
    lanes[key]?.bytes += size
    bytes += size
    isEmpty = false
    return true
  }

  /// Removes the oldest item of the lane whose turn it is; nil if all lanes are empty.
  public mutating func popFirst() -> Item? {
    guard let key = order.popFirst(), var lane = lanes.removeValue(forKey: key), let first = lane.items.popFirst()
    else { return nil }
    lane.bytes -= first.bytes
    bytes -= first.bytes
    if !lane.items.isEmpty {
      lanes[key] = lane
      order.append(key)
    }
    isEmpty = lanes.isEmpty
    return first.item
  }
}

/// First in, first out. Unlike a slice, it releases what was taken.
private struct Line<Element> {
  private var front: [Element] = []
  private var back: [Element] = []

  var isEmpty: Bool { front.isEmpty && back.isEmpty }

  mutating func append(_ element: Element) { back.append(element) }

  mutating func popFirst() -> Element? {
    if front.isEmpty {
      swap(&front, &back)
      front.reverse()
    }
    return front.popLast()
  }
}
