import Base
import Testing
import Wire

@Suite struct RecordTests {
  enum Colour: String, WireEnum { case red, green }

  struct Part: Record, Equatable {
    var size = 0

    mutating func declare(_ field: inout Fields) { field("Size", &size) }
  }

  struct Sample: Record, Equatable {
    var id = RecordID<Part>.zero
    var next: RecordID<Part>?
    var colour = Colour.green
    var data: [UInt8] = []
    var parts: [Part] = []
    var pointer: Bool?
    var meta: NameMap<String> = [:]
    var inner = 0
    var options = WriteMeta()
    var rest = EncodedFields()

    mutating func declare(_ field: inout Fields) {
      field("Colour", &colour)
      field("Data", &data)
      field.group("Group") { $0("Inner", &inner) }
      field("ID", &id, .required)
      field.embed(&options)
      field("Meta", &meta, .sparse)
      field("Next", &next)
      field.derived("PartCount", parts.count)
      field("Parts", &parts)
      field("Pointer", &pointer, .sparse)
      field.rest(&rest)
    }
  }

  static let id = RecordID<Part>(high: 1, low: 2)

  /// A map of the pairs in this order.
  private func map(_ pairs: [(String, any WireValue)]) -> [UInt8] {
    var bytes: [UInt8] = []
    bytes.packMapHeader(pairs.count)
    for (name, value) in pairs { bytes += name.packed + value.packed }
    return bytes
  }

  private func read(_ bytes: [UInt8]) throws(WireError) -> Sample { try Sample(decoding: bytes.bytes) }

  @Test func `empty values are written as Go writes them`() {
    let expected = map([
      ("Colour", "green"), ("Data", Untyped()), ("Group", ["Inner": 0]), ("ID", Self.id), ("Index", 0), ("Next", ""),
      ("PartCount", 0), ("Parts", Untyped()),
    ])
    #expect(Sample(id: Self.id).packed == expected)
  }

  @Test func `pairs are read in any order, and unknown ones survive`() throws {
    var pairs: [(String, any WireValue)] = [
      ("Colour", "red"), ("Data", [1, 2] as [UInt8]), ("Group", ["Inner": 7, "Other": 1]), ("ID", Self.id),
      ("Index", 9), ("Meta", ["a": "b"]), ("Newer", [1, 2]), ("PartCount", 5), ("Parts", [Part(size: 3)]),
      ("Pointer", false),
    ]
    var expected = Sample(
      id: Self.id, colour: .red, data: [1, 2], parts: [Part(size: 3)], pointer: false, meta: ["a": "b"], inner: 7,
      options: WriteMeta(index: 9))
    expected.rest.append("Newer", [1, 2])
    var random = RandomSource(seed: 1)
    for _ in 0..<100 {
      #expect(try read(map(pairs)) == expected)
      pairs.shuffle(using: &random)
    }
    #expect(try read(expected.packed) == expected)
  }

  @Test func `nil and the empty word keep the default`() throws {
    #expect(try read(map([("ID", Self.id), ("Colour", ""), ("Parts", Untyped())])) == Sample(id: Self.id))
  }

  @Test func `what does not fit is refused`() {
    #expect(throws: WireError.malformed) { try read(map([("Colour", "red")])) }
    #expect(throws: WireError.malformed) { try read(map([("ID", "")])) }
    #expect(throws: WireError.malformed) { try read(map([("ID", Self.id), ("Colour", "blue")])) }
    #expect(throws: WireError.typeMismatch) { try read(map([("ID", Self.id), ("Group", ["Inner": "x"])])) }
    #expect(throws: WireError.outOfRange) { try read(map([("ID", Self.id), ("Index", -1)])) }
    let whole = Sample(id: Self.id, parts: [Part()]).packed
    for length in 0..<whole.count {
      #expect(throws: WireError.truncated) { try read(Array(whole.prefix(length))) }
    }
  }

  @Test(arguments: [7, 8, 70_000]) func `the header counts any number of pairs`(unknown: Int) throws {
    let sample = try read(map([("ID", Self.id)] + (0..<unknown).map { ("Field\($0)", $0) }))
    #expect(sample.rest.count == unknown)
    #expect(try read(sample.packed) == sample)
  }
}
