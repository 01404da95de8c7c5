import Base

/// The value that a file or an option gives one setting, converted to the setting's type, with its source location.
struct ConfiguredValue: Sendable {
  enum Content: Sendable {
    case text(String)
    case integer(Int)
    case decimal(Double)
    case boolean(Bool)
    case duration(Interval)
    case list([Element])
    case map([Pair])
  }

  struct Element: Sendable {
    var text: String
    var place: ConfigurationLocation
  }

  struct Pair: Sendable {
    var key: String
    var text: String
    var place: ConfigurationLocation
  }

  var content: Content
  var kind: SettingBlock.Kind
  var place: ConfigurationLocation

  /// Converts leniently: a string setting accepts numbers and booleans, and the others accept their value as a string.
  /// `path` names the setting in error messages.
  init(_ value: ConfigurationValue, kind: SettingBlock.Kind, path: String) throws(ConfigurationError) {
    self.kind = kind
    place = value.place
    func refused(_ wanted: String) -> ConfigurationError {
      ConfigurationError("\(path) is \(value.errorDescription), \(wanted)", at: value.place)
    }
    func misshapen(_ wanted: String) -> ConfigurationError {
      ConfigurationError("\(path) is \(value.redactedDescription), but must be \(wanted)", at: value.place)
    }
    switch kind {
    case .text:
      guard let text = value.scalarText else { throw refused("but must be a string, such as \(path) = \"...\"") }
      guard !Self.isFileContent(text, at: path) else {
        throw ConfigurationError(
          "\(path) looks like the content of a file; save it in a file, and give the path", at: value.place)
      }
      content = .text(text)
    case .integer, .integerKeepingZero:
      guard let number = value.numeral?.wholeNumber else {
        throw refused("which is not a whole number; write digits only")
      }
      guard number >= 0 else { throw refused("which is negative; use 0 or more") }
      content = .integer(number)
    case .port:
      guard let number = value.numeral?.wholeNumber, (1...65535).contains(number) else {
        throw refused("which is not a port; use a number from 1 to 65535")
      }
      content = .integer(number)
    case .decimal:
      guard let number = value.numeral.flatMap({ Double($0) }), number.isFinite, number >= 0 else {
        throw refused("which is not a non-negative number; use a value such as 50 or 0.5")
      }
      content = .decimal(number)
    case .boolean, .overridableBoolean:
      guard let flag = value.booleanValue else { throw refused("which is neither true nor false; use one of them") }
      content = .boolean(flag)
    case .duration:
      guard let text = value.numeral else { throw refused("but must be a duration, such as \"30s\"") }
      guard let interval = GoDuration.parse(text) else {
        throw refused(
          Double(text) == nil
            ? "which is not a duration; use numbers with h, m, s or ms, such as \"1h30m\" or \"30s\""
            : "which has no unit; write \"\(text)s\" for seconds")
      }
      guard interval >= .zero else { throw refused("which is negative; use \"0s\" or more") }
      content = .duration(interval)
    case .appendedList, .replacedList:
      guard case .list(let values) = value.kind else {
        let example = value.mayHoldSecret ? "..." : value.scalarText ?? "..."
        throw misshapen("a list, such as \(path.lastComponent) = [\(example.quoted)]")
      }
      var elements: [Element] = []
      for element in values {
        guard let text = element.scalarText else {
          throw ConfigurationError(
            "\(path) contains \(element.errorDescription), but may only contain strings", at: element.place)
        }
        elements.append(Element(text: text, place: element.place))
      }
      content = .list(elements)
    case .map:
      guard case .block(let block) = value.kind else {
        throw misshapen("a block, such as \(path.lastComponent) { key = \"value\" }")
      }
      var pairs: [Pair] = []
      for item in block.items {
        guard item.labels.isEmpty, let text = item.value.scalarText else {
          throw ConfigurationError(
            "\(path).\(item.key) is \(item.value.errorDescription), but must be a string, "
              + "such as \(item.key) = \"...\"",
            at: item.place)
        }
        pairs.append(Pair(key: item.key, text: text, place: item.place))
      }
      if path == "client.options" { try Self.refuseConflicts(among: pairs) }
      content = .map(pairs)
    case .block, .labelled, .unchecked:
      preconditionFailure("only settings are converted, not blocks")
    }
  }

  /// Throws if one block gives a driver option two values, because using only the last could drop a restriction.
  static func refuseConflicts(among options: [Pair]) throws(ConfigurationError) {
    var seen: [String: Pair] = [:]
    for option in options {
      guard let earlier = seen.updateValue(option, forKey: option.key), earlier.text != option.text else { continue }
      throw ConfigurationError(
        "\(option.key) is set twice in this block, first at \(earlier.place); keep one", at: option.place)
    }
  }

  /// Whether a setting that names a file has PEM, PEM in base64, or a token instead. Paths are logged and shown, so a
  /// secret must not pass for one.
  private static func isFileContent(_ text: String, at path: String) -> Bool {
    guard path.hasSuffix("_file") || path.hasSuffix(".ca_path") else { return false }
    let isToken = text.count == 36 && text.allSatisfy { $0.isHexDigit || $0 == "-" }
    return isToken || text.contains("-----BEGIN") || text.hasPrefix("LS0tLS1CRUdJT")
  }

  /// Merges with the setting `later` from the next file. `isIgnored` means that `later` unexpectedly has no effect: a
  /// false after a true.
  func merged(with later: ConfiguredValue) -> (ConfiguredValue, isIgnored: Bool) {
    switch (kind, content, later.content) {
    case (_, _, .text(let new)):
      return (new.isEmpty ? self : later, false)
    case (.integer, _, .integer(0)), (_, _, .decimal(0)):
      return (self, false)
    case (.boolean, .boolean(true), .boolean(false)):
      return (self, true)
    case (.appendedList, .list(let old), .list(let new)):
      var both = later
      both.content = .list(old + new)
      return (both, false)
    case (.replacedList, _, .list(let new)):
      return (new.isEmpty ? self : later, false)
    case (.map, .map(let old), .map(let new)):
      var both = later
      both.content = .map(old.filter { pair in !new.contains { $0.key == pair.key } } + new)
      return (both, false)
    default:
      return (later, false)
    }
  }
}

extension ConfigurationValue {
  /// A string, or the source text of a number or boolean.
  var scalarText: String? {
    switch kind {
    case .text(let text), .number(let text): text
    case .boolean(let flag): "\(flag)"
    case .list, .block: nil
    }
  }

  /// Whether this may be a command line, a URL or a list of options, any of which can hold a secret.
  fileprivate var mayHoldSecret: Bool {
    guard let text = scalarText else { return false }
    return text.contains("://") || text.contains(where: { $0.isWhitespace || $0 == "=" || $0 == "@" })
  }

  /// Describes a value that stands in the place of a list or a block. A reload writes that error to the log.
  var redactedDescription: String { mayHoldSecret ? "a string" : errorDescription }

  fileprivate var numeral: String? {
    switch kind {
    case .text(let text), .number(let text): text
    case .boolean, .list, .block: nil
    }
  }

  fileprivate var booleanValue: Bool? {
    switch kind {
    case .boolean(let flag): flag
    case .text(let text), .number(let text):
      switch text.lowercased() {
      case "true", "1": true
      case "false", "0": false
      default: nil
      }
    case .list, .block: nil
    }
  }
}

extension String {
  /// The part after the last dot: `server_join` in `server.server_join`.
  fileprivate var lastComponent: String { lastIndex(of: ".").map { String(self[index(after: $0)...]) } ?? self }
}
