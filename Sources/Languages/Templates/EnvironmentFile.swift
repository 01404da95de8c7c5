import JSON

/// The output of a template with `env = true`: lines of `NAME=value`.
public enum EnvironmentFile {
  /// The variables in the order of their lines; blank lines and `#` comments are skipped. Throws, with the line, if one
  /// is malformed or there are too many.
  public static func parse(_ text: String) throws(TemplateError) -> [(name: String, value: String)] {
    var variables: [(name: String, value: String)] = []
    // A list of all lines could take 32 times the memory of the text.
    var rest = text.utf8[...]
    var number = 0
    while !rest.isEmpty {
      let bytes = rest.prefix { $0 != 0x0A }
      rest = rest[bytes.endIndex...].dropFirst()
      number += 1
      if bytes.isEmpty { continue }
      let line = String(bytes: bytes).trimmed()
      guard !line.isEmpty, !line.hasPrefix("#") else { continue }
      do throws(TemplateError) {
        guard variables.count < countMax else { throw TemplateError("more than \(countMax) variables") }
        let parts = line.utf8.split(separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false)
          .map { String(bytes: $0).trimmed() }
        guard parts.count == 2 else { throw TemplateError("missing =") }
        variables.append((try name(parts[0]), try value(parts[1])))
      } catch {
        throw TemplateError(error.text, line: number)
      }
    }
    return variables
  }

  private static let countMax = 10_000

  private static func name(_ text: String) throws(TemplateError) -> String {
    let name = text.trimmingPrefix("export ")
    guard let first = name.first else { throw TemplateError("empty key") }
    guard first.isLetter || first == "_" else { throw TemplateError("key must start with [A-Za-z_]") }
    guard name.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "/_.".contains($0)) }) else {
      throw TemplateError("key characters must be [A-Za-z0-9/_.]")
    }
    return String(name)
  }

  /// Quotes may appear anywhere, and an unquoted `#` begins a comment.
  private static func value(_ text: String) throws(TemplateError) -> String {
    var rest = ArraySlice(text.utf8)
    var value: [UInt8] = []
    var trimmedLength = 0
    while let byte = rest.popFirst(), byte != UInt8(ascii: "#") {
      if byte == UInt8(ascii: "'") || byte == UInt8(ascii: "\"") {
        value += try quoted(&rest, by: byte)
      } else {
        value.append(try printable(byte))
      }
      if byte != UInt8(ascii: " ") { trimmedLength = value.count }
    }
    return String(bytes: value[..<trimmedLength])
  }

  private static func quoted(_ rest: inout ArraySlice<UInt8>, by quote: UInt8) throws(TemplateError) -> [UInt8] {
    let hasEscapes = quote == UInt8(ascii: "\"")
    var bytes: [UInt8] = []
    while let byte = rest.popFirst() {
      if byte == quote {
        guard hasEscapes else { return bytes }
        guard let text = try? JSONValue(parsing: [quote] + bytes + [quote]).string, !text.utf8.contains(0) else {
          throw TemplateError("invalid escape sequence")
        }
        return Array(text.utf8)
      }
      bytes.append(try printable(byte))
      if hasEscapes, byte == UInt8(ascii: "\\"), let next = rest.popFirst() { bytes.append(next) }
    }
    throw TemplateError("unmatched \(Unicode.Scalar(quote))")
  }

  private static func printable(_ byte: UInt8) throws(TemplateError) -> UInt8 {
    guard byte >= 0x20 else { throw TemplateError("0x\([byte].hexadecimal) is an invalid value character") }
    return byte
  }
}
