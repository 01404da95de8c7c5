import Base
import MessagePack

/// The visitor to which a record declares its fields. One walk over the declarations reads, writes or describes them.
///
/// It is one concrete type with a mode, not a protocol: each `declare` is compiled once, and calls nothing through a
/// witness table.
public struct Fields: ~Escapable, ~Copyable {
  @usableFromInline enum Mode: UInt8 {
    /// Each declaration consumes the next pair if the key is its own name.
    case read
    /// Stores the undeclared pairs in `rest`.
    case keep
    case write
    case describe
  }

  @usableFromInline var mode: Mode
  /// The options that the record applies to all its fields.
  @usableFromInline var inherited: FieldOptions

  /// Positioned at the value of `key`.
  @usableFromInline var reader: MessagePackReader
  @usableFromInline var key: RawSpan
  /// The length of `key`; -1 when no pair is left.
  @usableFromInline var keyLength = -1
  /// Reading: the pairs after `key`. Writing: the pairs written.
  @usableFromInline var pairs = 0
  @usableFromInline var requiredDeclared = 0
  @usableFromInline var requiredFound = 0
  private var failure: WireError?
  private var keepsRest = false

  /// Writing: the output. Reading: the undeclared pairs.
  @usableFromInline var bytes: [UInt8] = []
  /// Writing: fields that are not among these are left out.
  public var selection = FieldSelection.all
  private var described: [Shape.Field] = []

  @_lifetime(copy reader)
  private init(_ mode: Mode, _ inherited: FieldOptions, _ reader: MessagePackReader) {
    self.mode = mode
    self.inherited = inherited
    self.reader = reader
    key = RawSpan()
  }

  // MARK: Declarations

  /// A stored field. `json` replaces the form that its type has in JSON, e.g. with `.duration`.
  @inlinable @inline(__always)
  public mutating func callAsFunction<Value: WireValue>(
    _ name: StaticString, _ value: inout Value, _ options: FieldOptions = [], json: @autoclosure () -> Shape? = nil
  ) {
    if options.contains(.required) { requiredDeclared &+= 1 }
    if mode == .read, keyLength != name.utf8CodeUnitCount { return }
    visit(name, &value, options)
    if mode == .describe { describe(name, json() ?? Value.shape, options) }
  }

  /// A field that is computed from others, or constant: it is written and shown, and dropped when it is read.
  @inlinable
  public mutating func derived<Value: WireValue>(
    _ name: StaticString, _ value: @autoclosure () -> Value, _ options: FieldOptions = [],
    json: @autoclosure () -> Shape? = nil
  ) {
    switch mode {
    case .read: if isNext(name) { dropValue() }
    case .keep: break
    case .write: if selection.mayContain(name) { write(name, value(), options) }
    case .describe: describe(name, json() ?? Value.shape, options)
    }
  }

  /// A derived list, never nil. Each element is made when it is written, so a long list is not held twice.
  @inlinable
  public mutating func derived<Source: Collection, Value: WireValue>(
    _ name: StaticString, each source: Source, _ element: (Source.Element) -> Value
  ) {
    guard mode == .write else { return derived(name, [Value](), .neverNil) }
    bytes.pack(name)
    bytes.packArrayHeader(source.count)
    for one in source { element(one).pack(into: &bytes) }
    pairs &+= 1
  }

  /// A list of a reply, which is only written. `pack` appends the element at a position.
  public mutating func derived(_ name: StaticString, count: Int, _ pack: (Int, inout [UInt8]) -> Void) {
    guard mode == .write else { return derived(name, [Untyped](), .neverNil) }
    bytes.pack(name)
    bytes.packArrayHeader(count)
    for position in 0..<count { pack(position, &bytes) }
    pairs += 1
  }

  /// A field that has another type here than on the wire: `value` is written, and `take` gets what was read.
  @inlinable
  public mutating func converted<Value: WireValue>(
    _ name: StaticString, _ value: @autoclosure () -> Value, _ options: FieldOptions = [],
    json: @autoclosure () -> Shape? = nil, _ take: (Value) -> Void
  ) {
    switch mode {
    case .read:
      guard isNext(name) else { return }
      do throws(WireError) { try Value.readIfPresent(&reader).map(take) } catch { return fail(error) }
      advance()
    case .keep: break
    case .write: write(name, value(), options)
    case .describe: describe(name, json() ?? Value.shape, options)
    }
  }

  /// A field of Nomad's that nomadd never reads. It stays in `rest`, but JSON, filters and checks know its type.
  @inlinable
  public mutating func unread<Value: WireValue>(
    _ name: StaticString, _ type: Value.Type, _ options: FieldOptions = [], json: @autoclosure () -> Shape? = nil
  ) {
    if mode == .describe { describe(name, json() ?? Value.shape, options) }
  }

  /// The fields of another record, all of them `unread`.
  public mutating func unread<Part: Record>(_ type: Part.Type) {
    guard mode == .describe else { return }
    var part = Part()
    embed(&part)
  }

  /// Keeps the fields that are not declared, so that those of newer peers survive. Without it they are dropped.
  public mutating func rest(_ rest: inout EncodedFields) {
    switch mode {
    case .read: keepsRest = true
    case .keep: rest = EncodedFields(count: pairs, bytes: bytes.bytes.copy())  // The copy has no spare capacity.
    case .write:
      bytes.append(contentsOf: rest.bytes)
      pairs += rest.count
    case .describe: break
    }
  }

  /// The fields of another record, in this record's own map: Go's embedded struct. Its `finishReading` does not run.
  @inlinable public mutating func embed<Part: Record>(_ part: inout Part) {
    let outer = inherited
    inherited = Part.fieldOptions
    part.declare(&self)
    inherited = outer
  }

  /// A struct on the wire that needs no type here: `body` declares its fields, with properties of the outer record.
  public mutating func group(_ name: StaticString, _ body: (inout Fields) -> Void) {
    switch mode {
    case .read:
      guard isNext(name) else { return }
      do throws(WireError) { try Self.read(&reader, body) } catch { return fail(error) }
      advance()
    case .keep: break
    case .write:
      bytes.pack(name)
      Self.write(into: &bytes, inherited, body)
      pairs += 1
    case .describe: describe(name, Self.describe(inherited, body), .always)
    }
  }

  /// Attaches another module's metadata to the field that was declared last; it appears in `Shape.Field.notes`.
  @inlinable public mutating func annotate(_ annotate: @autoclosure () -> any Sendable) {
    if mode == .describe { attach(annotate()) }
  }

  /// Not inlined, so that there is one copy for each type of value and not for each field.
  @inlinable @inline(never)
  mutating func visit<Value: WireValue>(_ name: StaticString, _ value: inout Value, _ options: FieldOptions) {
    if mode == .write, selection.mayContain(name) { return write(name, value, options) }
    guard mode == .read, isNext(name) else { return }
    do throws(WireError) {
      if let read = try Value.readIfPresent(&reader) {
        value = read
        if options.contains(.required), !value.isEmptyValue { requiredFound &+= 1 }
      }
      advance()
    } catch {
      fail(error)
    }
  }

  // MARK: Reading

  /// Reads one map; nil counts as an empty one. Pairs that arrive in the order of their declarations take one walk,
  /// others at most two walks each.
  @_lifetime(reader: copy reader)
  public static func read(_ reader: inout MessagePackReader, _ declare: (inout Fields) -> Void) throws(WireError) {
    let count = try reader.readMapHeader()
    var fields = Fields(.read, [], reader)
    fields.pairs = count
    fields.advance()
    var unknown = 0
    repeat {
      let before = fields.pairs
      fields.requiredDeclared = 0
      declare(&fields)
      // A whole walk consumed nothing, so no declaration has the current key.
      if fields.pairs == before, fields.keyLength >= 0 {
        fields.skipUnknownField()
        unknown += 1
      }
    } while fields.keyLength >= 0
    if let failure = fields.failure { throw failure }
    guard fields.requiredFound >= fields.requiredDeclared else { throw .malformed }
    if fields.keepsRest, unknown > 0 {
      fields.mode = .keep
      fields.pairs = unknown
      declare(&fields)
    }
    let length = fields.reader.offset - reader.offset
    try reader.skipBytes(length)
  }

  @usableFromInline func isNext(_ name: StaticString) -> Bool { keyLength >= 0 && key.equals(name) }

  /// Reads the next key, or sets `keyLength` to -1 at the end of the map.
  @usableFromInline mutating func advance() {
    keyLength = -1
    guard pairs > 0 else { return }
    pairs -= 1
    do throws(WireError) {
      key = try reader.readRaw()
      keyLength = key.byteCount
    } catch {
      fail(error)
    }
  }

  @usableFromInline mutating func fail(_ error: WireError) {
    failure = error
    keyLength = -1
  }

  @usableFromInline mutating func dropValue() {
    do throws(WireError) { try reader.skip() } catch { return fail(error) }
    advance()
  }

  private mutating func skipUnknownField() {
    guard keepsRest else { return dropValue() }
    do throws(WireError) {
      let value = try reader.skip()
      bytes.pack(raw: key)
      bytes.append(contentsOf: value)
    } catch {
      return fail(error)
    }
    advance()
  }

  // MARK: Writing

  /// The capacity for a small message, in bytes. An empty array would be reallocated four times on its way to this
  /// size.
  static let initialCapacity = 200

  /// Appends one map with the fields that `declare` names. Every field has `options`.
  public static func write(into out: inout [UInt8], _ options: FieldOptions = [], _ declare: (inout Fields) -> Void) {
    let start = out.count
    if out.capacity == 0 { out.reserveCapacity(initialCapacity) }
    // The header of an empty map, which is corrected below.
    out.append(0x80)
    let count = writePairs(into: &out, options, declare)
    if options.contains(.sorted) { sortPairs(count, of: &out, from: start + 1) }
    // The count is known only now, and most maps have a header of one byte.
    guard count > 15 else {
      out[start] |= UInt8(count)
      return
    }
    let width = count > 0xFFFF ? 4 : 2
    out.insert(contentsOf: repeatElement(0, count: width), at: start + 1)
    var bytes = out.mutableSpan
    bytes[start] = width == 4 ? 0xDF : 0xDE
    for place in 0..<width { bytes[start + width - place] = UInt8(truncatingIfNeeded: count >> (8 * place)) }
  }

  /// Appends the pairs alone, and returns their number.
  static func writePairs(into out: inout [UInt8], _ options: FieldOptions, _ declare: (inout Fields) -> Void) -> Int {
    if out.capacity == 0 { out.reserveCapacity(initialCapacity) }
    var fields = Fields(.write, options, MessagePackReader(RawSpan()))
    swap(&fields.bytes, &out)
    declare(&fields)
    swap(&fields.bytes, &out)
    return fields.pairs
  }

  private static func sortPairs(_ count: Int, of out: inout [UInt8], from start: Int) {
    let unsorted = out.bytes.copy(start..<out.count)
    var pairs: [(name: Range<Int>, whole: Range<Int>)] = []
    pairs.reserveCapacity(count)
    var reader = MessagePackReader(unsorted.bytes)
    while !reader.isAtEnd {
      let first = reader.offset
      // A value that is too deep to be skipped leaves the order as it is, which every reader accepts.
      guard let length = try? reader.readRaw().byteCount else { return }
      let name = (reader.offset - length)..<reader.offset
      guard (try? reader.skip().byteCount) != nil else { return }
      pairs.append((name, first..<reader.offset))
    }
    pairs.sort { first, second in
      // Slices of the array would be reference counted for each comparison.
      for (a, b) in zip(first.name, second.name) where unsorted[a] != unsorted[b] { return unsorted[a] < unsorted[b] }
      return first.name.count < second.name.count
    }
    out.removeLast(unsorted.count)
    for pair in pairs { out.append(contentsOf: unsorted.bytes(pair.whole)) }
  }

  @inlinable mutating func write<Value: WireValue>(_ name: StaticString, _ value: Value, _ own: FieldOptions) {
    let options = own.contains(.always) ? own : own.union(inherited)
    let isEmpty = value.isEmptyValue
    if isEmpty, options.contains(.sparse) { return }
    bytes.pack(name)
    pairs &+= 1
    if isEmpty, Value.isNilWhenEmpty, !options.contains(.neverNil) { return bytes.packNil() }
    value.pack(into: &bytes)
  }

  // MARK: Describing

  static func describe(_ options: FieldOptions, _ declare: (inout Fields) -> Void) -> Shape {
    var fields = Fields(.describe, options, MessagePackReader(RawSpan()))
    declare(&fields)
    return .structure(Shape.Members(fields.described))
  }

  @usableFromInline mutating func describe(_ name: StaticString, _ shape: Shape, _ own: FieldOptions) {
    described.append(Shape.Field("\(name)", shape, own.contains(.always) ? own : own.union(inherited)))
  }

  @usableFromInline mutating func attach(_ annotate: any Sendable) {
    precondition(!described.isEmpty, "a note follows its field")
    described[described.count - 1].notes.append(annotate)
  }
}
