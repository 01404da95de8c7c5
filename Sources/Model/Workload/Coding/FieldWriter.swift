import Base
import Wire

/// Writes the pairs of one encoded map and counts them. Fields that are empty are omitted, as Go's codec does for most
/// records; a reader gives an absent field the same value.
public struct FieldWriter {
  private var bytes: [UInt8]
  private var count = 0

  /// Appends a map to `out`; `body` adds its pairs.
  static func map(into out: inout [UInt8], _ body: (inout FieldWriter) -> Void) {
    let start = out.count
    // The pair count is only known at the end; a three-byte header fits any count.
    out.append(0xDE)
    out.append(bigEndian: UInt16(0))
    var writer = FieldWriter(taking: &out)
    body(&writer)
    swap(&out, &writer.bytes)
    out.store(bigEndian: UInt16(truncatingIfNeeded: writer.count), at: start + 1)
  }

  private init(taking out: inout [UInt8]) {
    bytes = []
    swap(&bytes, &out)
  }

  /// Adds a pair; `body` appends exactly one value.
  mutating func add(_ key: StaticString, _ body: (inout [UInt8]) -> Void) {
    bytes.pack(key)
    body(&bytes)
    count += 1
  }

  mutating func add(_ key: StaticString, _ text: String) {
    if !text.isEmpty { add(key) { $0.pack(text) } }
  }

  mutating func add(_ key: StaticString, _ word: some RawRepresentable<String>) { add(key, word.rawValue) }

  mutating func add(_ key: StaticString, signed value: some BinaryInteger) {
    if value != 0 { add(key) { $0.pack(signed: Int64(clamping: value)) } }
  }

  mutating func add(_ key: StaticString, unsigned value: UInt64) {
    if value != 0 { add(key) { $0.pack(unsigned: value) } }
  }

  mutating func add(_ key: StaticString, _ flag: Bool) {
    if flag { add(key) { $0.pack(true) } }
  }

  /// A Go `*bool`: false is written, nil is not.
  mutating func add(_ key: StaticString, pointer flag: Bool?) {
    if let flag { add(key) { $0.pack(flag) } }
  }

  mutating func add(_ key: StaticString, _ value: Interval) { add(key, signed: value.nanoseconds) }
  mutating func add(_ key: StaticString, _ time: WallTime) { add(key, signed: time.unixNanoseconds) }

  mutating func add(_ key: StaticString, _ time: GoTime) {
    if !time.isZero { add(key) { $0.pack(time) } }
  }

  mutating func add<Record>(_ key: StaticString, _ id: RecordID<Record>?) {
    if let id { add(key) { $0.pack(id) } }
  }

  mutating func add<Record>(_ key: StaticString, _ ids: [RecordID<Record>]) {
    add(key, ids) { $0.pack($1) }
  }

  mutating func add(_ key: StaticString, encoded value: [UInt8]?) {
    if let value { add(key) { $0.append(contentsOf: value) } }
  }

  mutating func add<T>(_ key: StaticString, _ list: [T], _ element: (inout [UInt8], T) -> Void) {
    guard !list.isEmpty else { return }
    add(key) { out in
      out.packArrayHeader(list.count)
      for value in list { element(&out, value) }
    }
  }

  mutating func add<T>(_ key: StaticString, _ map: NameMap<T>, _ value: (inout [UInt8], T) -> Void) {
    guard !map.isEmpty else { return }
    add(key) { out in
      out.packMapHeader(map.count)
      for pair in map {
        out.pack(pair.name)
        value(&out, pair.value)
      }
    }
  }

  mutating func add(_ key: StaticString, _ map: NameMap<Int>) { add(key, map) { $0.pack(signed: Int64($1)) } }

  mutating func add(_ fields: EncodedFields) {
    bytes.append(contentsOf: fields.bytes)
    count += fields.count
  }
}

extension [UInt8] {
  mutating func pack<Record>(_ id: RecordID<Record>) {
    id.pack(into: &self)
  }
}
