import Base
import HTTP
import Wire

/// Turns a MessagePack reply into JSON according to its `Shape`, without an intermediate tree.
struct ReplyConverter {
  var json: JSONWriter
  /// Until a structure is met whose fields are not in the order of its shape, each is tried in one pass.
  private var expectsOrder = true

  init(pretty: Bool, reserving capacity: Int) { json = JSONWriter(pretty: pretty, reserving: capacity) }

  consuming func finish() -> [UInt8] { json.finish() }

  /// Writes the value at `offset` and returns the offset after it. A nested value of the wrong type is written as if it
  /// were missing, so that one bad record neither fails a list nor the typed decoder of whoever reads it.
  @discardableResult
  mutating func convert(
    _ bytes: RawSpan, at offset: Int, as shape: Shape, depth: Int = 0
  ) throws(WireError) -> Int {
    if depth <= 1 { expectsOrder = true }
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
    case .structure(let fields):
      if expectsOrder {
        let mark = json.mark
        if let end = try convertOrdered(bytes, at: offset, fields, depth: depth) { return end }
        json.rewind(to: mark)
        expectsOrder = false
      }
      return try convertStructure(bytes, at: offset, fields, depth: depth)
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
      for field in fields.sorted where field.options.isDisjoint(with: [.sparseInJSON, .hidden]) {
        json.name(utf8: field.utf8.bytes)
        writeZero(of: field)
      }
      json.endObject()
    }
  }

  private mutating func writeZero(of field: Shape.Field) {
    switch (field.options.contains(.neverNil), field.shape) {
    case (true, .map), (true, .optional(.map)): json.write(JSONValue.object([:]))
    case (true, .list), (true, .optional(.list)): json.write(JSONValue.array([]))
    default: writeZero(field.shape)
    }
  }

  // MARK: Containers

  /// The same as `convertStructure` in one pass, for what our own records write: known fields, sorted by name. Nil as
  /// soon as it meets anything else.
  private mutating func convertOrdered(
    _ bytes: RawSpan, at offset: Int, _ members: Shape.Members, depth: Int
  ) throws(WireError) -> Int? {
    let all = members.sorted
    let fields = all.span
    var reader = MessagePackReader(bytes, at: offset)
    var left = try reader.readMapHeader()
    var next = reader.offset
    json.beginObject()
    for index in fields.indices {
      let (options, name) = (fields[index].options, fields[index].utf8)
      if case .presence = fields[index].shape { return nil }
      reader = MessagePackReader(bytes, at: next)
      guard left > 0, try reader.peekKind() == .raw, try reader.readRaw().equals(name) else {
        if options.isDisjoint(with: [.sparseInJSON, .hidden]) {
          json.name(utf8: name.bytes)
          writeZero(of: fields[index])
        }
        continue
      }
      left -= 1
      var isLeftOut = options.contains(.hidden)
      if !isLeftOut, options.contains(.sparseInJSON) { isLeftOut = try isEmpty(bytes, at: reader.offset) }
      if isLeftOut {
        try reader.skip()
        next = reader.offset
        continue
      }
      json.name(utf8: name.bytes)
      if try reader.readNil() {
        writeZero(of: fields[index])
        next = reader.offset
      } else if case .string = fields[index].shape, try reader.peekKind() == .raw {
        json.write(utf8: try reader.readRaw())
        next = reader.offset
      } else {
        next = try convert(bytes, at: reader.offset, as: fields[index].shape, depth: depth + 1)
      }
    }
    json.endObject()
    return left == 0 ? next : nil
  }

  private mutating func convertStructure(
    _ bytes: RawSpan, at offset: Int, _ fields: Shape.Members, depth: Int
  ) throws(WireError) -> Int {
    var reader = MessagePackReader(bytes, at: offset)
    let count = try reader.readMapHeader()
    var offsets = [Int](repeating: -1, count: fields.sorted.count)
    var unknown: [(name: String, offset: Int)] = []
    var expected = 0
    for _ in 0..<count {
      guard try reader.peekKind() == .raw else {
        try reader.skip()
        try reader.skip()
        continue
      }
      let name = try reader.readRaw()
      if let index = fields.position(of: name, expected: expected) {
        offsets[index] = reader.offset
        expected = index + 1
      } else {
        unknown.append((name.text(), reader.offset))
      }
      try reader.skip()
    }
    unknown.sort { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }
    json.beginObject()
    var nextUnknown = 0
    for (index, field) in fields.sorted.enumerated() {
      while nextUnknown < unknown.count, unknown[nextUnknown].name.utf8.lexicographicallyPrecedes(field.utf8) {
        json.name(unknown[nextUnknown].name)
        try convert(bytes, at: unknown[nextUnknown].offset, as: .any, depth: depth + 1)
        nextUnknown += 1
      }
      if field.options.contains(.hidden) { continue }
      if field.options.contains(.sparseInJSON) {
        if offsets[index] < 0 { continue }
        if try isEmpty(bytes, at: offsets[index]) { continue }
      }
      json.name(utf8: field.utf8.bytes)
      if case .presence(let name) = field.shape, let other = fields.sorted.firstIndex(where: { $0.name == name }),
        offsets[other] >= 0
      {
        json.write(try !isNil(bytes, at: offsets[other]))
      } else if offsets[index] < 0 ? true : try isNil(bytes, at: offsets[index]) {
        writeZero(of: field)
      } else {
        try convert(bytes, at: offsets[index], as: field.shape, depth: depth + 1)
      }
    }
    for rest in unknown[nextUnknown...] {
      json.name(rest.name)
      try convert(bytes, at: rest.offset, as: .any, depth: depth + 1)
    }
    json.endObject()
    return reader.offset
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
