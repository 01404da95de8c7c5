import Base
import Testing

@Suite struct Base64Tests {
  @Test(arguments: [("", []), ("AQ==", [1]), ("AQI=", [1, 2]), ("+/8A", [0xFB, 0xFF, 0])] as [(String, [UInt8])])
  func `padded text is decoded and encoded`(text: String, bytes: [UInt8]) throws {
    #expect(try Base64.decode(text) == bytes)
    let encoded = Base64.encode(bytes.bytes)
    #expect(encoded == text)
  }

  @Test(arguments: ["A", "AQ", "AQ=", "A===", "====", "AQ=A", "A?==", "AQ==AQ=="])
  func `anything else is rejected`(text: String) {
    #expect(throws: Base64Error.self) { try Base64.decode(text) }
  }
}
