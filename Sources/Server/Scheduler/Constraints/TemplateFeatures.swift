import Workload

/// Finds what a template uses that Nomad 1.11.3 has and the module `Templates` lacks. A test keeps the two in step.
///
/// Parsing is too slow for the event loop, so this only splits actions into words. Syntax errors are left to the
/// client, as in Nomad.
struct TemplateFeatures {
  private var rest: ArraySlice<UInt8>
  private let left: [UInt8]
  private let right: [UInt8]

  static let missingFunctions: Set = [
    "plugin", "writeToFile", "call", "spew_sdump", "peerings", "partitions", "exportedServices", "importedServices",
    "sprig_derivePassword", "sprig_encryptAES", "sprig_decryptAES", "sprig_buildCustomCert", "sprig_genPrivateKey",
    "sprig_genCA", "sprig_genCAWithKey", "sprig_genSelfSignedCert", "sprig_genSelfSignedCertWithKey",
    "sprig_genSignedCert", "sprig_genSignedCertWithKey", "connect", "caLeaf", "caRoots",
  ]

  /// The first arguments that these steps of a `sockaddr` pipeline can take.
  static let addressArguments: [String: Set<String>] = {
    let attributes: Set = ["address", "host", "name", "mask_bits", "type", "string"]
    let selectors: Set = ["name", "address", "type", "flags", "rfc", "network"]
    return [
      "attr": attributes, "join": attributes, "unique": attributes, "include": selectors, "exclude": selectors,
      "math": [],
    ]
  }()

  /// A delimiter may be compared at every position, so templates with longer ones are not searched.
  private static let delimiterBytesMax = 16
  /// A `sockaddr` pipeline that is longer than this fails anyway.
  private static let pipelineBytesMax = 1024

  /// The first missing feature in the block's `data`; nil if there is none. O(bytes).
  static func firstMissing(in template: TemplateBlock) -> NomadOnlyFeature? {
    var search = Self(
      rest: ArraySlice(template.data.utf8),
      left: Array((template.leftDelimiter.isEmpty ? "{{" : template.leftDelimiter).utf8),
      right: Array((template.rightDelimiter.isEmpty ? "}}" : template.rightDelimiter).utf8))
    guard max(search.left.count, search.right.count) <= delimiterBytesMax else { return nil }
    while search.skip(past: search.left) {
      if let feature = search.searchAction() { return feature }
    }
    return nil
  }

  private mutating func searchAction() -> NomadOnlyFeature? {
    var word = ""
    while let byte = rest.first {
      if rest.starts(with: right) {
        rest.removeFirst(right.count)
        break
      } else if rest.starts(with: "/*".utf8) {
        _ = skip(past: Array("*/".utf8))
      } else if "\"'`".utf8.contains(byte) {
        let text = takeQuoted(by: byte)
        if word == "sockaddr", let step = Self.missingStep(in: text) { return .template("sockaddr \(step)") }
      } else if Self.isInWord(byte) {
        let end = rest.indices.first { !Self.isInWord(rest[$0]) || rest[$0...].starts(with: right) } ?? rest.endIndex
        word = String(decoding: rest[..<end].prefix(64).prefix { $0 != UInt8(ascii: ".") }, as: UTF8.self)
        rest = rest[end...]
        if Self.missingFunctions.contains(word) { return .template(word) }
      } else {
        rest.removeFirst()
      }
    }
    return nil
  }

  private static func missingStep(in pipeline: ArraySlice<UInt8>) -> String? {
    for step in pipeline.prefix(pipelineBytesMax).split(separator: UInt8(ascii: "|")) {
      let words = step.split { !isInWord($0) }.prefix(2).map { String(decoding: $0, as: UTF8.self) }
      if words.count == 2, addressArguments[words[0]]?.contains(words[1]) == false {
        return words.joined(separator: " ")
      }
    }
    return nil
  }

  private mutating func takeQuoted(by quote: UInt8) -> ArraySlice<UInt8> {
    rest.removeFirst()
    let text = rest
    while let byte = rest.popFirst(), byte != quote {
      if byte == UInt8(ascii: "\\"), quote != UInt8(ascii: "`") { rest = rest.dropFirst() }
    }
    return text.dropLast(rest.count + 1)
  }

  /// Skips everything and returns false if there is no such mark.
  private mutating func skip(past mark: [UInt8]) -> Bool {
    let start = rest.indices.first { rest[$0] == mark[0] && rest[$0...].starts(with: mark) }
    rest = rest[(start.map { $0 + mark.count } ?? rest.endIndex)...]
    return start != nil
  }

  /// A word includes `.` and `$`, so that a field or a variable is not taken for a function of the same name.
  private static func isInWord(_ byte: UInt8) -> Bool {
    switch Unicode.Scalar(byte) {
    case "a"..."z", "A"..."Z", "0"..."9", "_", ".", "$": true
    default: byte >= 0x80
    }
  }
}
