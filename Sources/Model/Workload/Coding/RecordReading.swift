import Base
import Wire

/// A part of a record that is decoded from one encoded map. Unknown fields are skipped, absent ones keep their default.
protocol DecodedRecord {
  init(_ reader: inout MessagePackReader) throws(WireError)
}

extension MessagePackReader {
  /// Walks the pairs of a map: `body` gets each key and must consume its value.
  mutating func readFields(
    _ body: (RawSpan, inout MessagePackReader) throws(WireError) -> Void
  ) throws(WireError) {
    let count = try readMapHeader()
    for _ in 0..<count {
      let key = try readRaw()
      try body(key, &self)
    }
  }

  /// A count, clamped to 32 bits so that sums cannot overflow.
  mutating func readInt() throws(WireError) -> Int { Int(Int32(clamping: try readInteger(as: Int.self))) }

  mutating func readInterval() throws(WireError) -> Interval { Interval(nanoseconds: try readInt64()) }
  mutating func readWallTime() throws(WireError) -> WallTime { WallTime(unixNanoseconds: try readInt64()) }

  /// Nil for nil and for the empty string.
  mutating func readID<Record>() throws(WireError) -> RecordID<Record>? {
    let text = try readRaw()
    if text.byteCount == 0 { return nil }
    guard let id = RecordID<Record>(text) else { throw .malformed }
    return id
  }

  /// An enum's raw value; nil is read as the empty string.
  mutating func readWord<Word: RawRepresentable<String>>() throws(WireError) -> Word {
    guard let word = Word(rawValue: try readString()) else { throw .malformed }
    return word
  }

  mutating func readOptional<T>(
    _ body: (inout MessagePackReader) throws(WireError) -> T
  ) throws(WireError) -> T? {
    if try readNil() { return nil }
    return try body(&self)
  }

  mutating func readRecord<T: DecodedRecord>() throws(WireError) -> T { try T(&self) }

  /// Nil for nil.
  mutating func readRecordIfPresent<T: DecodedRecord>() throws(WireError) -> T? {
    if try readNil() { return nil }
    return try T(&self)
  }

  mutating func readList<T>(
    _ element: (inout MessagePackReader) throws(WireError) -> T
  ) throws(WireError) -> [T] {
    let count = try readArrayHeader()
    var list: [T] = []
    list.reserveCapacity(min(count, 256))
    for _ in 0..<count { list.append(try element(&self)) }
    return list
  }

  mutating func readRecords<T: DecodedRecord>() throws(WireError) -> [T] {
    try readList { reader throws(WireError) in try T(&reader) }
  }

  mutating func readTexts() throws(WireError) -> [String] {
    try readList { reader throws(WireError) in try reader.readString() }
  }

  mutating func readIDs<Record>() throws(WireError) -> [RecordID<Record>] {
    var ids: [RecordID<Record>] = []
    for _ in 0..<(try readArrayHeader()) {
      if let id: RecordID<Record> = try readID() { ids.append(id) }
    }
    return ids
  }

  mutating func readNamed<T>(
    _ value: (inout MessagePackReader) throws(WireError) -> T
  ) throws(WireError) -> NameMap<T> {
    var pairs: [(name: String, value: T)] = []
    try readFields { key, fields throws(WireError) in pairs.append((key.text(), try value(&fields))) }
    return NameMap(pairs)
  }

  mutating func readTextMap() throws(WireError) -> NameMap<String> {
    try readNamed { reader throws(WireError) in try reader.readString() }
  }

  mutating func readRecord<T: Record>() throws(WireError) -> T { try T(&self) }
  mutating func readRecordIfPresent<T: Record>() throws(WireError) -> T? { try T?(&self) }
  mutating func readRecords<T: Record>() throws(WireError) -> [T] { try [T](&self) }

  /// The next value's bytes, owned; nil for nil.
  mutating func readEncoded() throws(WireError) -> [UInt8]? {
    if try readNil() { return nil }
    return try skip().copy()
  }
}

extension MessagePackReader {
  /// A pointer to a bool.
  mutating func readFlag() throws(WireError) -> Bool? {
    if try readNil() { return nil }
    return try readBool()
  }
}
