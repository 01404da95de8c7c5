import Base
import JSON
import Testing
import Wire

@testable import API

/// A list in pieces, and the short cuts of the converter.
@Suite struct ListBodyTests {
  private static let row = Shape.fields(["A": .string, "B": .integer, "C": .fields(["X": .bool, "Y": .string])])

  private func body(count: Int64, isPretty: Bool = false) throws -> ListBody {
    let projection = Projection.member(.init(name: "Rows"), .rows(Self.row), .all, missing: nil)
    let context = APIContext(projection: projection, isPretty: isPretty, mayShowKeys: false, host: .loopback)
    return try #require(ListBody(count: count, QueryMeta(index: 7, knownLeader: true), for: context))
  }

  /// In order, with gaps, out of order at either depth, with an unknown field, and with a wrong type.
  @Test(arguments: [false, true]) func `pieces give the text of the whole list`(isPretty: Bool) throws {
    let rows: [JSONValue] = [
      ["A": "a", "B": -12, "C": ["X": true, "Y": "y"]], ["B": 1], ["B": 2, "A": "b"], ["C": ["Y": "z", "X": true]],
      ["A": "c", "AB": 0, "B": 3], ["A": 5, "B": nil],
    ]
    let none: JSONValue = ["X": false, "Y": ""]
    let expected: JSONValue = [
      rows[0], ["A": "", "B": 1, "C": none], ["A": "b", "B": 2, "C": none],
      ["A": "", "B": 0, "C": ["X": true, "Y": "z"]],
      ["A": "c", "AB": 0, "B": 3, "C": none], ["A": "", "B": 0, "C": none],
    ]
    var (body, text) = (try body(count: 6, isPretty: isPretty), [UInt8]())
    #expect(body.headers.first(named: "x-nomad-index") == "7")
    for piece in [rows[..<1], rows[1..<5], rows[5...]] {
      #expect(!body.isComplete)
      text += try body.convert(piece.flatMap(\.packed))
    }
    #expect(body.isComplete && String(decoding: text, as: UTF8.self) == expected.text(pretty: isPretty))
  }

  @Test func `more elements than were announced are refused`() throws {
    var body = try body(count: 1)
    #expect(throws: WireError.trailingBytes) { try body.convert([0x80, 0x80]) }
  }

  @Test func `every byte is escaped as in a string, wherever it stands`() {
    for length in [1, 7, 8, 9, 17] {
      for position in 0..<length {
        for byte in UInt8.min...UInt8.max {
          var bytes = [UInt8](repeating: 0x61, count: length)
          bytes[position] = byte
          var writer = JSONWriter()
          writer.write(utf8: bytes.bytes)
          let text = writer.finish()
          let isValid = String(decoding: text, as: UTF8.self).utf8.elementsEqual(text) && !text.contains { $0 < 0x20 }
          if !isValid || (try? JSONValue(parsing: text)) != .string(String(decoding: bytes, as: UTF8.self)) {
            Issue.record("\(byte) at \(position) of \(length)")
          }
        }
      }
    }
  }
}
