import Base
import MessagePack

/// A record's fields as received: encoded pairs without the map header. Unknown and immutable fields are kept here, so
/// that a record from a newer server passes through without loss.
public struct EncodedFields: Hashable, Sendable {
  public private(set) var count = 0
  public private(set) var bytes: [UInt8] = []

  public init() {}

  /// The pairs of an encoded map, except those that the record decodes and writes itself.
  public init(of map: RawSpan, without managed: [StaticString]) throws(WireError) {
    var reader = MessagePackReader(map)
    var kept: [Range<Int>] = []
    kept.reserveCapacity(8)
    for _ in 0..<(try reader.readMapHeader()) {
      let start = reader.offset
      let key = try reader.readRaw()
      let isManaged = managed.contains { key.equals($0) }
      try reader.skip()
      if !isManaged { kept.append(start..<reader.offset) }
    }
    self.init(pairs: kept, of: map)
  }

  init(count: Int, bytes: [UInt8]) {
    self.count = count
    self.bytes = bytes
  }

  package init(pairs kept: [Range<Int>], of map: RawSpan) {
    // Records are long-lived, so reserve no more than needed. The spare bytes are for an allocation's resource total.
    if !kept.isEmpty { bytes.reserveCapacity(kept.reduce(48) { $0 + $1.count }) }
    for range in kept { bytes.append(contentsOf: map.extracting(range)) }
    count = kept.count
  }

  package init(capacity: Int) { bytes.reserveCapacity(capacity) }

  /// The range of a field's encoded value in `bytes`; nil when the field is absent. O(number of fields).
  public func range(of name: StaticString) -> Range<Int>? {
    var reader = MessagePackReader(bytes.bytes)
    do throws(WireError) {
      while !reader.isAtEnd {
        let isWanted = try reader.readRaw().equals(name)
        let start = reader.offset
        try reader.skip()
        if isWanted { return start..<reader.offset }
      }
    } catch {
      return nil  // Every pair was validated on receipt.
    }
    return nil
  }
}

extension EncodedFields {
  package mutating func remove(_ name: StaticString) {
    guard range(of: name) != nil else { return }
    var map: [UInt8] = []
    map.packMapHeader(count)
    map += bytes
    // Every pair was validated on receipt.
    self = (try? EncodedFields(of: map.bytes, without: [name])) ?? EncodedFields()
  }

  /// Adds a field that is not there yet; `body` appends exactly one encoded value.
  public mutating func append(_ name: StaticString, _ body: (inout [UInt8]) -> Void) {
    bytes.pack(name)
    body(&bytes)
    count += 1
  }
}
