import Base
import JSON
import Testing
import Wire

@testable import API

@Suite struct BadRecordTests {
  @Test func `a value of the wrong type does not fail its list`() throws {
    let bad: JSONValue = ["JobVersion": .unsigned(1 << 63), "TaskStates": ["t": ["Events": [["Time": "soon"], 5]]]]
    var bytes: [UInt8] = []
    JSONValue.array([bad, ["ID": "good"]]).pack(into: &bytes)
    var converter = ReplyConverter(pretty: false, reserving: 64)
    try converter.convert(bytes.bytes, at: 0, as: .rows(Shapes.allocationStub))
    let list = try #require(try JSONValue(parsing: converter.finish()).array)
    #expect(list.last?["ID"] == "good")
    #expect(list.first?["JobVersion"] == .unsigned(1 << 63))
    #expect(list.first?["TaskStates"]?["t"]?["Events"]?.array?.map { $0["Time"] } == [0, 0])
  }

  @Test func `a reply that ends anywhere is an error`() {
    let long = JSONValue.string(String(repeating: "x", count: 40))
    let record: JSONValue = [
      "ID": long, "Name": "a", "CreateTime": .integer(1 << 60), "Other": [long, 300, false, nil],
    ]
    let bytes = record.packed
    for shape in [Shapes.allocationStub, Shapes.job, .any] {
      for end in 0..<bytes.count {
        #expect(throws: WireError.truncated, "after \(end) bytes") {
          var converter = ReplyConverter(pretty: false, reserving: 0)
          try converter.convert(bytes.bytes(0..<end), at: 0, as: shape)
        }
      }
    }
  }

  @Test(arguments: [false, true]) func `the order of a record's fields does not change its text`(pretty: Bool) throws {
    func text(of rows: [JSONValue]) throws -> [UInt8] {
      let bytes = JSONValue.array(rows).packed
      var converter = ReplyConverter(pretty: pretty, reserving: 0)
      try converter.convert(bytes.bytes, at: 0, as: .rows(Shapes.allocationStub))
      return converter.finish()
    }
    let row: JSONValue = [
      "TaskStates": ["t": ["State": "dead", "Failed": true]], "Name": nil, "JobVersion": "of the wrong type",
      "ID": "a", "FailingChecks": [], "CreateIndex": 300,
    ]
    let expected = try text(of: [row, row])
    #expect(try text(of: [row.sorted, row.sorted]) == expected)
    #expect(try text(of: [row.sorted, row]) == expected)
  }

  @Test(arguments: [0, -0.0, 1, -1, 0.5, 4_294_967_295, 4_294_967_296, 1e300] as [Double])
  func `a float is written as Swift describes it`(number: Double) {
    #expect(JSONValue.number(number).text() == number.description)
  }

  @Test func `integers of every length keep their digits`() {
    var random = RandomSource(seed: 1)
    let powers = sequence(first: UInt64(1)) { $0 < .max / 10 ? $0 * 10 : nil }
    var numbers = powers.flatMap { [$0 - 1, $0, $0 + 1] } + [UInt64.max]
    numbers += (0..<10000).map { UInt64($0) * 10001 }
    numbers += (0..<6400).map { random.next() >> UInt64($0 % 64) }
    #expect(numbers.filter { JSONValue.unsigned($0).text() != String($0) } == [])
    #expect(JSONValue.integer(.min).text() == String(Int64.min))
  }

  @Test func `fields come out sorted and complete, whatever their order and however many are unknown`() throws {
    let inner = Shape.fields(["Y": .string, "X": .bool])
    let record: JSONValue = ["Z": 1, "D": ["Y": "\u{1}\"é"], "C": 2, "A": nil, "B": -7]
    var bytes: [UInt8] = []
    record.pack(into: &bytes)
    var converter = ReplyConverter(pretty: false, reserving: 0)
    try converter.convert(bytes.bytes, at: 0, as: .fields(["B": .integer, "D": inner, "E": .list(.any), "F": inner]))
    #expect(
      String(decoding: converter.finish(), as: UTF8.self)
        == #"{"A":null,"B":-7,"C":2,"D":{"X":false,"Y":"\u0001\"é"},"E":null,"F":{"X":false,"Y":""},"Z":1}"#)
  }
}
