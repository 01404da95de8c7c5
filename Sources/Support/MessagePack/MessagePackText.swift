import Base

/// What makes an encoded value expensive to decode, compare or hash, measured without decoding the value.
public struct MessagePackText: Hashable, Sendable {
  /// Bytes above 127 in all strings and binary values.
  public private(set) var nonASCIIBytes = 0
  /// The number of pairs in the outermost map.
  public private(set) var fieldCount = 0
  /// The number of keys, values and list elements at any depth.
  public private(set) var valueCount = 0
  /// The number of list elements at any depth. An element of one byte can decode to a whole record.
  public private(set) var elementCount = 0
  /// The longest key or string directly in the outermost map, in bytes.
  public private(set) var longestField = 0
  /// Whether a string has a run that `String.streamSafe` breaks, or has broken.
  public private(set) var hasOverlongRun = false

  /// Measures one map or other value. Runs are no longer looked for once `nonASCIIBytes` exceeds `limit`.
  /// Throws if the value is malformed or incomplete.
  public init(of bytes: RawSpan, limit: Int) throws(WireError) {
    var reader = MessagePackReader(bytes)
    var unread = 1
    var unreadFields = 0
    while unread > 0 {
      let isRoot = reader.offset == 0
      let isField = unread == unreadFields
      if isField { unreadFields -= 1 }
      unread -= 1
      if !isRoot { valueCount += 1 }
      switch try reader.peekKind() {
      case .map: unread += 2 * (try reader.readMapHeader())
      case .array:
        let count = try reader.readArrayHeader()
        unread += count
        elementCount += count
      case .raw:
        let text = try reader.readRaw()
        if isField { longestField = max(longestField, text.byteCount) }
        measure(text, limit: limit)
      default: try reader.skip()
      }
      if isRoot {
        unreadFields = unread
        fieldCount = unread / 2
      }
    }
  }

  private mutating func measure(_ text: RawSpan, limit: Int) {
    var count = 0
    for offset in 0..<text.byteCount { count &+= Int(text.byte(at: offset) >> 7) }
    nonASCIIBytes += count
    guard count >= String.overlongRunBytesMin, nonASCIIBytes <= limit, !hasOverlongRun else { return }
    hasOverlongRun = String(validating: text.copy(), as: UTF8.self)?.hasOverlongRun ?? false
  }
}
