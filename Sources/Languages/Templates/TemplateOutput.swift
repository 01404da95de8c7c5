/// The output of a task's template is passed on and stored as text, but may stand for any bytes, such as a keystore.
///
/// An escaped byte is two of the noncharacters U+FDD0 to U+FDDF, which Unicode reserves for a program's internal use,
/// with four bits in each. Text that contains those is escaped too, so no file is altered.
public enum TemplateOutput {
  private static let digits: ClosedRange<UInt32> = 0xFDD0...0xFDDF

  /// The content of the file that `output` stands for.
  public static func bytes(of output: String) -> [UInt8] {
    guard hasEscapes(output) else { return Array(output.utf8) }
    var bytes: [UInt8] = []
    var high: UInt8?
    for scalar in output.unicodeScalars {
      if !digits.contains(scalar.value) {
        bytes += scalar.utf8
      } else if let first = high.take() {
        bytes.append(first << 4 | UInt8(scalar.value & 0xF))
      } else {
        high = UInt8(scalar.value & 0xF)
      }
    }
    return bytes
  }

  /// Whether `output` differs from the content of its file.
  public static func hasEscapes(_ output: String) -> Bool {
    output.utf8.contains(0xEF) && output.unicodeScalars.contains { digits.contains($0.value) }
  }

  static func escaped(_ bytes: some Sequence<UInt8>) -> String {
    var encoded: [UInt8] = []
    for byte in bytes {
      if byte < 0x80 {
        encoded.append(byte)
      } else {
        // EF B7 90 is U+FDD0 in UTF-8.
        encoded += [0xEF, 0xB7, 0x90 | byte >> 4, 0xEF, 0xB7, 0x90 | byte & 0xF]
      }
    }
    return String(decoding: encoded, as: UTF8.self)
  }
}
