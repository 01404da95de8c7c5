import Base

// Values that are kept encoded, so that fields of newer peers survive.

extension [UInt8] {
  /// An owned copy of one encoded map with some fields set.
  public static func patched(
    _ map: RawSpan, _ set: (inout MessagePackPatch) -> Void
  ) throws(WireError) -> [UInt8] {
    var patch = MessagePackPatch()
    set(&patch)
    var bytes: [UInt8] = []
    try patch.apply(to: map, into: &bytes)
    return bytes
  }
}

extension MessagePackReader {
  /// The next value's bytes, owned; `nil` for nil.
  public mutating func readEncoded() throws(WireError) -> [UInt8]? {
    if try readNil() { return nil }
    return try skip().copy()
  }

  /// Walks the pairs of a map: `body` gets each key and must consume its value.
  public mutating func readPairs(
    _ body: (RawSpan, inout MessagePackReader) throws(WireError) -> Void
  ) throws(WireError) {
    let count = try readMapHeader()
    for _ in 0..<count {
      let key = try readRaw()
      try body(key, &self)
    }
  }
}

extension MessagePackPatch {
  /// Replaces or adds a field with a string.
  public mutating func set(_ key: String, text: String) { set(key) { $0.pack(text) } }
}
