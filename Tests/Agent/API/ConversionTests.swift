import Base
import JSON
import Testing
import Wire

@testable import API

/// Names are copied and compared in words, and sorted maps take one pass. These are the edges of those short cuts.
@Suite struct ConversionTests {
  private static let letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMN"

  private func text(of pairs: [(String, Int)], as shape: Shape) throws -> String {
    let bytes = Pairs(pairs).packed
    var converter = ReplyConverter(pretty: false, reserving: 0)
    try converter.convert(bytes.bytes, at: 0, as: shape)
    return String(decoding: converter.finish(), as: UTF8.self)
  }

  @Test func `a string of any length is packed whole`() {
    for length in 0...Self.letters.count {
      let text = String(Self.letters.prefix(length))
      let header: [UInt8] = length < 32 ? [0xA0 | UInt8(length)] : [0xDA, 0, UInt8(length)]
      #expect(text.packed == header + Array(text.utf8))
    }
  }

  @Test func `a name that differs in any one letter is another field`() throws {
    for length in 1...Self.letters.count {
      let name = String(Self.letters.prefix(length))
      let shape = Shape.fields([name: .integer])
      #expect(try text(of: [(name, 9)], as: shape) == #"{"\#(name)":9}"#)
      for place in 0...length {
        let other = "\(name.prefix(place))~\(name.dropFirst(place + 1))"
        #expect(try text(of: [(other, 1 << 32)], as: shape) == #"{"\#(name)":0,"\#(other)":4294967296}"#)
      }
    }
  }

  @Test func `a map is sorted by name whichever two names are exchanged`() throws {
    let names = ["", "a", "driver.docker", "driver.docker.version", "driver.exec", "z", "é", "ü"]
    let expected = "{" + names.map { #""\#($0)":10"# }.joined(separator: ",") + "}"
    for first in names.indices {
      for second in first..<names.count {
        var pairs = names.map { ($0, 10) }
        pairs.swapAt(first, second)
        #expect(try text(of: pairs, as: .map(.integer)) == expected)
      }
    }
  }
}
