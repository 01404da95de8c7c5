import Base
import Testing
import Workload

@Suite struct RecordIDTests {
  @Test func `an ID survives a round trip through a string`() {
    let text = "5dd87104-630c-434d-5683-e1cb1bb936cd"
    #expect(AllocationID(text)?.description == text)
    #expect(AllocationID(text.uppercased())?.description == text)
  }

  @Test(arguments: ["", "5dd87104", "5dd87104-630c-434d-5683-e1cb1bb936cg", "5dd871040630c0434d056830e1cb1bb936cd"])
  func `any other string is not an ID`(_ text: String) {
    #expect(AllocationID(text) == nil)
  }

  @Test func `only a hexadecimal digit is taken in each place, and with its value`() {
    let zero = Array("00000000-0000-0000-0000-000000000000".utf8)
    for (place, position) in zero.indices.filter({ zero[$0] != 0x2D }).enumerated() {
      for byte in UInt8.min...UInt8.max {
        var text = zero
        text[position] = byte
        let value = UInt64(String(decoding: [byte], as: UTF8.self), radix: 16).map { $0 << (60 - place % 16 * 4) }
        let id = AllocationID(text.bytes)
        if id != value.map({ AllocationID(high: place < 16 ? $0 : 0, low: place < 16 ? 0 : $0) })
          || id != nil && id?.description != String(decoding: text, as: UTF8.self).lowercased()
        {
          Issue.record("byte \(byte) at \(position) gave \(String(describing: id))")
        }
      }
    }
  }

  @Test func `new IDs are version 4`() {
    var random = RandomSource(seed: 1)
    let text = AllocationID(using: &random).description
    #expect(Array(text)[14] == "4" && "89ab".contains(Array(text)[19]))
  }
}
