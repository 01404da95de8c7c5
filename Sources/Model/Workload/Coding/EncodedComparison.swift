import Base
import Wire

/// Whether two encoded values are equivalent, however each peer encoded them.
struct EncodedComparison {
  /// How absent values are treated.
  enum Style {
    /// Parts of a record: nil, zero, an empty string, list or map, and an absent field are all the same.
    case record
    /// Free-form values, such as a driver's configuration: every key counts. Only nil and an empty map are the same.
    case tree
  }

  let style: Style

  static let absent: [UInt8] = [0xC0]

  func areEqual(_ a: RawSpan, _ b: RawSpan) -> Bool {
    if a.equals(b) { return true }
    do throws(WireError) { return try compare(a, b, depth: 0) } catch { return false }
  }

  private func compare(_ a: RawSpan, _ b: RawSpan, depth: Int) throws(WireError) -> Bool {
    if a.equals(b) { return true }
    guard depth < MessagePack.maximumDepth else { throw .tooDeep }
    let isEmpty = (try Self.isEmpty(a, style), try Self.isEmpty(b, style))
    if isEmpty.0 || isEmpty.1 { return isEmpty.0 && isEmpty.1 }
    var first = MessagePackReader(a)
    var second = MessagePackReader(b)
    switch (try first.peekKind(), try second.peekKind()) {
    case (.map, .map): return try compareMaps(a, b, depth: depth)
    case (.array, .array):
      let count = try first.readArrayHeader()
      guard try second.readArrayHeader() == count else { return false }
      for _ in 0..<count where try !compare(first.skip(), second.skip(), depth: depth + 1) { return false }
      return true
    case (.raw, .raw): return try first.readRaw().equals(second.readRaw())
    case (.integer, .integer), (.float, .float), (.integer, .float), (.float, .integer):
      return try first.readDouble() == second.readDouble()
    default: return false
    }
  }

  private func compareMaps(_ a: RawSpan, _ b: RawSpan, depth: Int) throws(WireError) -> Bool {
    // A job decides how many keys a map has, so none is searched for.
    var others: [[UInt8]: Range<Int>] = [:]
    var second = MessagePackReader(b)
    let otherCount = try second.readMapHeader()
    for _ in 0..<otherCount {
      let key = try second.readByteArray()
      let start = second.offset
      try second.skip()
      others[key] = start..<second.offset
    }
    var first = MessagePackReader(a)
    let count = try first.readMapHeader()
    for _ in 0..<count {
      let key = try first.readByteArray()
      let value = try first.skip()
      let isSame =
        if let range = others.removeValue(forKey: key) {
          try compare(value, b.extracting(range), depth: depth + 1)
        } else {
          try isLikeAbsent(value)
        }
      if !isSame { return false }
    }
    if style == .tree { return otherCount == count }
    for range in others.values where try !isLikeAbsent(b.extracting(range)) { return false }
    return true
  }

  private func isLikeAbsent(_ value: RawSpan) throws(WireError) -> Bool {
    style == .record ? try Self.isEmpty(value, style) : false
  }

  /// The range of the value of the first matching key in an encoded map.
  static func find(in map: RawSpan, where isWanted: (RawSpan) -> Bool) throws(WireError) -> Range<Int>? {
    var reader = MessagePackReader(map)
    for _ in 0..<(try reader.readMapHeader()) {
      let isWanted = isWanted(try reader.readRaw())
      let start = reader.offset
      try reader.skip()
      if isWanted { return start..<reader.offset }
    }
    return nil
  }

  private static func isEmpty(_ value: RawSpan, _ style: Style) throws(WireError) -> Bool {
    var reader = MessagePackReader(value)
    switch try reader.peekKind() {
    case .nil: return true
    case .map:
      let count = try reader.readMapHeader()
      if count == 0 || style == .tree { return count == 0 }
      // A record whose fields are all empty.
      for _ in 0..<count {
        try reader.skip()
        if try !isEmpty(reader.skip(), style) { return false }
      }
      return true
    case .array: return try reader.readArrayHeader() == 0
    case .bool where style == .record: return try !reader.readBool()
    case .integer where style == .record, .float where style == .record: return try reader.readDouble() == 0
    case .raw where style == .record: return try reader.readRaw().byteCount == 0
    default: return false
    }
  }
}
