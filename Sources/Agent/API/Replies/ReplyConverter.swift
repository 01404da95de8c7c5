import Base
import HTTP
import Wire

/// Turns a MessagePack reply into JSON according to its `Shape`, without an intermediate tree.
struct ReplyConverter {
  var json: JSONWriter
  /// Where the values of the fields begin, for each structure that is open; -1 for those that are absent or nil.
  private var offsets: [Int] = []

  init(pretty: Bool, reserving capacity: Int) { json = JSONWriter(pretty: pretty, reserving: capacity) }

  consuming func finish() -> [UInt8] { json.finish() }

  /// Writes the value at `offset` and returns the offset after it. A nested value of the wrong type is written as if it
  /// were missing, so that one bad record neither fails a list nor the typed decoder of whoever reads it.
  @discardableResult
  mutating func convert(
    _ bytes: RawSpan, at offset: Int, as shape: Shape, depth: Int = 0
  ) throws(WireError) -> Int {
    do throws(WireError) {
      return try write(bytes, at: offset, as: shape, depth: depth)
    } catch {
      // Types are checked before anything is written, and a container does not pass on the mismatches in it.
      guard depth > 0, error == .typeMismatch || error == .outOfRange else { throw error }
      var reader = MessagePackReader(bytes, at: offset)
      try reader.skip()
      writeZero(shape)
      return reader.offset
    }
  }

  private mutating func write(
    _ bytes: RawSpan, at offset: Int, as shape: Shape, depth: Int
  ) throws(WireError) -> Int {
    guard depth < MessagePack.maximumDepth else { throw .tooDeep }
    var reader = MessagePackReader(bytes, at: offset)
    if try reader.readNil() {
      writeZero(shape)
      return reader.offset
    }
    switch shape {
    case .any: return try convertAny(bytes, at: offset, depth: depth)
    case .string: json.write(utf8: try reader.readRaw())
    case .bool, .presence: json.write(try reader.readBool())
    case .integer, .unsigned: try writeInteger(&reader)
    case .float: json.write(try reader.readDouble())
    case .time, .timeOrNull:
      let time = GoTime(try reader.readRaw())
      if case .timeOrNull = shape, time?.isZero == true { json.null() } else { write(time) }
    case .base64: json.write(Base64.encode(try reader.readRaw()))
    case .compressed:
      let raw = try reader.readRaw()
      // Also accept peers that store the bytes uncompressed.
      let expanded = Snappy.expand(raw) ?? raw.copy()
      json.write(Base64.encode(expanded.bytes))
    case .duration: json.write(GoDuration.text(.nanoseconds(try reader.readInt64())))
    case .durationOrEmpty:
      let nanoseconds = try reader.readInt64()
      json.write(nanoseconds == 0 ? "" : GoDuration.text(.nanoseconds(nanoseconds)))
    case .address: json.write(addressText(try reader.readRaw()))
    case .serfStatus: json.write(serfStatus(try reader.readInt64()))
    case .blank:
      try reader.skip()
      json.write("")
    case .optional(let inner): return try convert(bytes, at: offset, as: inner, depth: depth)
    case .list(let element), .rows(let element):
      let count = try reader.readArrayHeader()
      var next = reader.offset
      json.beginArray()
      for _ in 0..<count { next = try convert(bytes, at: next, as: element, depth: depth + 1) }
      json.endArray()
      return next
    case .map(let value): return try convertMap(bytes, at: offset, as: value, depth: depth)
    case .record(let fields): return try convertRecord(bytes, at: offset, fields, depth: depth)
    case .structure(let fields): return try convertStructure(bytes, at: offset, fields, depth: depth)
    }
    return reader.offset
  }

  /// Writes what a missing field of this shape looks like.
  mutating func writeZero(_ shape: Shape) {
    switch shape {
    case .any, .timeOrNull, .base64, .compressed, .list, .map, .record, .optional: json.null()
    case .string, .blank, .address, .durationOrEmpty: json.write("")
    case .bool, .presence: json.write(false)
    case .integer, .unsigned: json.write(0)
    case .float: json.write(0.0)
    case .time: write(GoTime.zero)
    case .duration: json.write("0s")
    case .serfStatus: json.write("none")
    case .rows:
      json.beginArray()
      json.endArray()
    case .structure(let fields):
      json.beginObject()
      let keys = fields.keys.span
      let names = fields.names.bytes
      for index in keys.indices where keys[index].options.isDisjoint(with: [.sparseInJSON, .hidden]) {
        json.name(plain: names.extracting(keys[index].name))
        writeZero(keys[index].kind, of: fields, at: index)
      }
      json.endObject()
    }
  }

  private mutating func writeZero(_ kind: Shape.Members.Key.Kind, of fields: Shape.Members, at index: Int) {
    switch kind {
    case .string: json.write(utf8: RawSpan())
    case .integer: json.write(0)
    case .bool: json.write(false)
    case .nullable: json.null()
    case .other:
      let shape = fields.sorted[index].shape
      switch (fields.keys[index].options.contains(.neverNil), shape) {
      case (true, .map), (true, .optional(.map)): json.write(JSONValue.object([:]))
      case (true, .list), (true, .optional(.list)): json.write(JSONValue.array([]))
      default: writeZero(shape)
      }
    }
  }

  // MARK: Containers

  /// Finds the fields, which may come in any order, and then writes them in the order of their names.
  private mutating func convertStructure(
    _ bytes: RawSpan, at offset: Int, _ fields: Shape.Members, depth: Int
  ) throws(WireError) -> Int {
    let keys = fields.keys.span
    let names = fields.names.bytes
    let first = offsets.count
    var reader = MessagePackReader(bytes, at: offset)
    let count = try reader.readMapHeader()
    offsets.append(contentsOf: repeatElement(-1, count: keys.count))
    defer { offsets.removeLast(keys.count) }
    var (unknown, expected) = ([(name: String, offset: Int)](), 0)
    for _ in 0..<count {
      if try reader.peekKind() == .raw {
        let name = try reader.readRaw()
        if let index = fields.position(of: name, expected: expected) {
          offsets[first + index] = try isNil(bytes, at: reader.offset) ? -1 : reader.offset
          expected = index + 1
        } else {
          unknown.append((name.text(), reader.offset))
        }
      } else {
        try reader.skip()
      }
      try reader.skip()
    }
    if unknown.count > 1 { unknown.sort { $1.name.utf8.lexicographicallyPrecedes($0.name.utf8) } }
    json.beginObject()
    for index in keys.indices {
      let (key, start) = (keys[index], offsets[first + index])
      if !unknown.isEmpty { try convert(bytes, &unknown, before: fields.sorted[index].name, depth: depth) }
      if key.options.contains(.hidden) { continue }
      if key.options.contains(.sparseInJSON), start < 0 ? true : try isEmpty(bytes, at: start) { continue }
      json.name(plain: names.extracting(key.name))
      if key.kind == .other, case .presence(let name) = fields.sorted[index].shape,
        let other = fields.sorted.firstIndex(where: { $0.name == name }), start < 0 || offsets[first + other] >= 0
      {
        json.write(offsets[first + other] >= 0)
      } else if start < 0 {
        writeZero(key.kind, of: fields, at: index)
      } else {
        var value = MessagePackReader(bytes, at: start)
        switch (key.kind, try value.peekKind()) {
        case (.string, .raw): json.write(utf8: try value.readRaw())
        case (.integer, .integer): try writeInteger(&value)
        default: try convert(bytes, at: start, as: fields.sorted[index].shape, depth: depth + 1)
        }
      }
    }
    if !unknown.isEmpty { try convert(bytes, &unknown, before: nil, depth: depth) }
    json.endObject()
    return reader.offset
  }

  /// Writes and removes the unknown fields whose names sort before `name`. They are in descending order.
  private mutating func convert(
    _ bytes: RawSpan, _ unknown: inout [(name: String, offset: Int)], before name: String?, depth: Int
  ) throws(WireError) {
    while let next = unknown.last, name.map({ next.name.utf8.lexicographicallyPrecedes($0.utf8) }) ?? true {
      json.name(next.name)
      try convert(bytes, at: next.offset, as: .any, depth: depth + 1)
      unknown.removeLast()
    }
  }

  /// Writes the members in their original order, in one pass: lists of jobs and allocations are long. `special` are the
  /// members that are not `any`.
  private mutating func convertRecord(
    _ bytes: RawSpan, at offset: Int, _ special: Shape.Members?, depth: Int
  ) throws(WireError) -> Int {
    var header = MessagePackReader(bytes, at: offset)
    let count = try header.readMapHeader()
    var next = header.offset
    json.beginObject()
    for _ in 0..<count {
      var reader = MessagePackReader(bytes, at: next)
      var shape = Shape.any
      switch try reader.peekKind() {
      case .raw:
        let name = try reader.readRaw()
        if let special, let position = special.position(of: name) {
          let field = special.sorted[position]
          shape = field.shape
          if field.options.contains(.sparseInJSON), try isEmpty(bytes, at: reader.offset) {
            try reader.skip()
            next = reader.offset
            continue
          }
        }
        json.name(utf8: name)
      case .integer: json.name(try integerKey(&reader))
      default:
        // A struct as key has no JSON form.
        try reader.skip()
        try reader.skip()
        next = reader.offset
        continue
      }
      next = try convert(bytes, at: reader.offset, as: shape, depth: depth + 1)
    }
    json.endObject()
    return next
  }

  private mutating func convertMap(
    _ bytes: RawSpan, at offset: Int, as value: Shape, depth: Int
  ) throws(WireError) -> Int {
    var reader = MessagePackReader(bytes, at: offset)
    let count = try reader.readMapHeader()
    // Nothing to sort, as for the tasks of most groups.
    if count == 1, try reader.peekKind() == .raw {
      json.beginObject()
      json.name(utf8: try reader.readRaw())
      defer { json.endObject() }
      return try convert(bytes, at: reader.offset, as: value, depth: depth + 1)
    }
    var entries: [(name: String, offset: Int)] = []
    entries.reserveCapacity(count)
    for _ in 0..<count {
      switch try reader.peekKind() {
      case .raw: entries.append((try reader.readString(), reader.offset))
      case .integer: entries.append((try integerKey(&reader), reader.offset))
      default: try reader.skip()  // A struct as key has no JSON form.
      }
      try reader.skip()
    }
    entries.sort { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }
    json.beginObject()
    for entry in entries {
      json.name(entry.name)
      try convert(bytes, at: entry.offset, as: value, depth: depth + 1)
    }
    json.endObject()
    return reader.offset
  }

  private mutating func convertAny(_ bytes: RawSpan, at offset: Int, depth: Int) throws(WireError) -> Int {
    var reader = MessagePackReader(bytes, at: offset)
    switch try reader.peekKind() {
    case .map: return try convertRecord(bytes, at: offset, nil, depth: depth)
    case .array: return try convert(bytes, at: offset, as: .list(.any), depth: depth)
    case .bool: json.write(try reader.readBool())
    case .integer: try writeInteger(&reader)
    case .float: json.write(try reader.readDouble())
    case .raw:
      let raw = try reader.readRaw()
      // No string begins with these control bytes and has exactly these lengths.
      if raw.byteCount >= 15, raw.byteCount <= 16, let time = GoTime(raw) {
        if time.isZero { json.null() } else { write(time) }
      } else {
        json.write(utf8: raw)
      }
    case .nil, .ext:
      try reader.skip()
      json.null()
    }
    return reader.offset
  }

  // MARK: Scalars

  private mutating func writeInteger(_ reader: inout MessagePackReader) throws(WireError) {
    do throws(WireError) {
      json.write(try reader.readInt64())
    } catch {
      json.write(try reader.readUInt64())
    }
  }

  private mutating func write(_ time: GoTime?) {
    if let text = time?.text { json.write(text) } else { json.null() }
  }
}

private func integerKey(_ reader: inout MessagePackReader) throws(WireError) -> String {
  do throws(WireError) { return String(try reader.readInt64()) } catch { return String(try reader.readUInt64()) }
}

private func isNil(_ bytes: RawSpan, at offset: Int) throws(WireError) -> Bool {
  var reader = MessagePackReader(bytes, at: offset)
  return try reader.readNil()
}

/// Whether the value is nil or an empty string, list or map.
private func isEmpty(_ bytes: RawSpan, at offset: Int) throws(WireError) -> Bool {
  var reader = MessagePackReader(bytes, at: offset)
  switch try reader.peekKind() {
  case .nil: return true
  case .raw: return try reader.readRaw().byteCount == 0
  case .map: return try reader.readMapHeader() == 0
  case .array: return try reader.readArrayHeader() == 0
  default: return false
  }
}

private func serfStatus(_ number: Int64) -> String {
  switch number {
  case 1: "alive"
  case 2: "leaving"
  case 3: "left"
  case 4: "failed"
  default: "none"
  }
}

private func addressText(_ bytes: RawSpan) -> String {
  IPAddress(networkBytes: bytes.copy()).map(String.init(describing:)) ?? ""
}
