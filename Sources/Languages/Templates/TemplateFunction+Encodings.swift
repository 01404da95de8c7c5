import Crypto
import JSON
import JobFile
import Patterns

/// Digests, and the formats besides JSON.
extension TemplateFunction {
  static let encodings: Table = [
    "md5sum": digest(.md5), "sprig_sha1sum": digest(.sha1), "sha256Hex": digest(.sha256),
    "sprig_sha256sum": digest(.sha256), "sprig_sha512sum": digest(.sha512),
    "hmacSHA256Hex": strings(2) { given, _ throws(TemplateError) in
      try hex(Digest.sha256.hmac(of: Array(given[0].utf8), key: Array(given[1].utf8)))
    },
    "sprig_bcrypt": strings(1) { given, run throws(TemplateError) in .string(try run.bcrypt(given[0])) },
    "sprig_htpasswd": strings(2) { given, run throws(TemplateError) in
      // Sprig prints the error instead of failing.
      if given[0].contains(":") { return .string("invalid username: \(given[0])") }
      return .string("\(given[0]):\(try run.bcrypt(given[1]))")
    },
    "sprig_adler32sum": text { text in
      var low = 1
      var high = 0
      for byte in text.utf8 {
        low = (low + Int(byte)) % 65521
        high = (high + low) % 65521
      }
      return String(high << 16 | low)
    },
    "sprig_b32enc": text { text in
      let letters = regrouped(text.utf8.map(Int.init), from: 8, to: 5).map { base32[$0] }
      // Pad to a multiple of eight characters.
      return String(letters) + String(repeating: "=", count: -letters.count & 7)
    },
    "sprig_b32dec": text { text throws(TemplateError) in
      let letters = text.prefix { $0 != "=" }
      let values = letters.compactMap(base32.firstIndex(of:))
      guard values.count == letters.count else { throw TemplateError("illegal base32 data") }
      return String(bytes: regrouped(values, from: 5, to: 8).prefix(values.count * 5 / 8).map { UInt8($0) })
    },
    "js": Self(0, to: .max) { given, _ in .string(GoFormat.print(given).unicodeScalars.map(javaScript).joined()) },
    "sprig_fromJson": strings(1) { given, run throws(TemplateError) in
      try parsedJSON(given[0], &run) ?? .null
    },
    "parseYAML": strings(1) { given, run throws(TemplateError) in
      if given[0].isEmpty { return .map([:]) }
      try run.charge(4 * TemplateRun.stepCost, times: given[0].utf8.count)
      guard let json = YAMLDocument.json(given[0]) else { throw TemplateError("invalid syntax") }
      return TemplateValue(json)
    },
    "toYAML": Self(1) { given, _ in .string(YAMLText.text(given[0]).trimmed()) },
    "toTOML": Self(1) { given, run throws(TemplateError) in .string(try TOMLText.text(given[0], &run).trimmed()) },
    "sprig_urlParse": strings(1) { given, run throws(TemplateError) in
      let source = #"^(?:([a-zA-Z][\w+.-]*):([^/?#][^?#]*)?)?(?://(?:([^/?#]*)@)?((\[[^\]]*\]|[^/?#:]*)[^/?#]*))?"#
      let bytes = Array(given[0].utf8)
      let groups = try pattern(source + #"([^?#]*)\??([^#]*)#?(.*)"#, for: given[0], &run).firstMatch(
        in: bytes, from: 0)
      let names = ["scheme", "opaque", "userinfo", "host", "hostname", "path", "query", "fragment"]
      let parts = (groups ?? []).dropFirst().map { TemplateValue.string(String(bytes: bytes[$0 ?? 0..<0])) }
      return .map(Dictionary(uniqueKeysWithValues: zip(names, parts)))
    },
    "sprig_urlJoin": Self(1) { given, _ throws(TemplateError) in
      let map = try given[0].map()
      func part(_ name: String, before: String = "", after: String = "") -> String {
        map[name].map { $0.isTrue ? before + $0.text + after : "" } ?? ""
      }
      let host = part("host", before: "//" + part("userinfo", after: "@"))
      let path = part("path", before: host.isEmpty || part("path").hasPrefix("/") ? "" : "/")
      return .string(
        [
          part("scheme", after: ":"), part("opaque"), host, path, part("query", before: "?"),
          part("fragment", before: "#"),
        ].joined())
    },
    "sprig_semver": strings(1) { given, _ throws(TemplateError) in try SemanticVersion(given[0][...]).value },
    "sprig_semverCompare": strings(2) { given, run throws(TemplateError) in
      // Each bound of the constraint is compared with the whole version.
      try run.charge(TemplateRun.stepCost + 8 * given[1].utf8.count, times: given[0].utf8.count)
      return .bool(try SemanticVersion(given[1][...]).satisfies(given[0]))
    },
  ]

  private static let base32 = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZ234567")

  /// The same bits in groups of another size; the last is zero-padded.
  private static func regrouped(_ values: [Int], from: Int, to: Int) -> [Int] {
    var result = [Int]()
    var bits = 0
    var count = 0
    for value in values {
      bits = bits << from | value
      count = count + from
      while count >= to {
        count -= to
        result.append(bits >> count)
        bits &= 1 << count - 1
      }
    }
    return count > 0 ? result + [bits << (to - count)] : result
  }

  private static func javaScript(_ scalar: Unicode.Scalar) -> String {
    if "\\'\"".unicodeScalars.contains(scalar) { return "\\\(scalar)" }
    if GoFormat.isPrintable(scalar), !"<>&=".unicodeScalars.contains(scalar) { return String(scalar) }
    return "\\u" + GoFormat.padded(String(scalar.value, radix: 16, uppercase: true), to: 4)
  }

  private static func digest(_ digest: Digest) -> Self {
    strings(1) { given, _ throws(TemplateError) in try hex(digest.of(Array(given[0].utf8))) }
  }

  private static func hex(_ bytes: [UInt8]?) throws(TemplateError) -> TemplateValue {
    guard let bytes else { throw TemplateError("this digest is not available") }
    return .string(bytes.hexadecimal)
  }
}

extension TemplateRun {
  /// The salt follows from the run's seed, so that rendering again does not restart the task.
  fileprivate mutating func bcrypt(_ password: String) throws(TemplateError) -> String {
    try charge(Template.workMax / 16)
    guard password.utf8.count <= 72, !password.utf8.contains(0) else {
      throw TemplateError("a password can have at most 72 bytes, and no zero byte")
    }
    let salt = (0..<16).map { _ in UInt8(truncatingIfNeeded: random.next()) }
    guard let hash = Secrets.bcrypt(password, cost: 10, salt: salt) else {
      throw TemplateError("this digest is not available")
    }
    return hash
  }
}
