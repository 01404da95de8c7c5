import Base
import JSON

extension Function {
  static let encodings: [String: Function] = [
    "base64encode": Function([.init("str", .string)]) { _, values in
      .string(Base64.encode(Array(values[0].text.utf8).bytes))
    },
    "base64decode": Function([.init("str", .string)]) { _, values throws(FunctionError) in
      let bytes: [UInt8]
      do {
        bytes = try Base64.decode(values[0].text)
      } catch {
        throw .call("'\(values[0].text)' is not Base64; check its characters and the = at its end")
      }
      guard let text = String(validating: bytes, as: UTF8.self) else {
        // Nomad's message has the doubled "the" (recorded in `Tests/Languages/JobFile/Corpus/expressions.jsonl`).
        throw .call("the decoded bytes are not UTF-8 text; leave them encoded, and let the task decode them")
      }
      return .string(text.normalized)
    },
    "urlencode": Function([.init("str", .string)]) { _, values in .string(urlEncoded(values[0].text)) },
    "jsonencode": Function([.init("val", .any, allowsNull: true)]) { _, values in .string(values[0].jsonText) },
    "jsondecode": Function([.init("str", .string)]) { _, values throws(FunctionError) in
      try JSONText.value(values[0].text)
    },
    "yamlencode": Function([.init("value", .any, allowsNull: true)]) { _, values in
      .string(YAMLWriter.text(values[0]))
    },
    "yamldecode": Function([.init("src", .string)]) { _, values throws(FunctionError) in
      try YAMLReader.value(values[0].text)
    },
    "csvdecode": Function([.init("str", .string)]) { _, values throws(FunctionError) in
      try CSVText.value(values[0].text)
    },
  ]

  /// Query string encoding: a space becomes `+`.
  private static func urlEncoded(_ text: String) -> String {
    var result = ""
    for byte in text.utf8 {
      switch byte {
      case 0x30...0x39, 0x41...0x5A, 0x61...0x7A, UInt8(ascii: "-"), UInt8(ascii: "_"), UInt8(ascii: "."),
        UInt8(ascii: "~"):
        result.unicodeScalars.append(Unicode.Scalar(byte))
      case 0x20: result += "+"
      default: result += "%" + byte.digits(2, radix: 16).uppercased()
      }
    }
    return result
  }
}
