/// The input of `curl --config -`. Any user can read a command line, so options that may hold a secret go here.
struct CurlOptions {
  private(set) var bytes: [UInt8] = []

  mutating func add(_ name: String, _ value: String) {
    bytes += (name + " = \"").utf8
    for byte in value.utf8 {
      switch byte {
      case UInt8(ascii: "\""), UInt8(ascii: "\\"): bytes += [UInt8(ascii: "\\"), byte]
      case UInt8(ascii: "\n"): bytes += "\\n".utf8
      // The format has no escape for most control characters, and a NUL would end the line.
      case ..<0x20: bytes.append(UInt8(ascii: " "))
      default: bytes.append(byte)
      }
    }
    bytes += "\"\n".utf8
  }
}
