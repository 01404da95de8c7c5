import Base

/// One option of a command. Parsing, help, completion and error messages are all derived from it.
public struct Option: Sendable {
  /// The values that an option accepts.
  public enum Kind: Sendable {
    /// On or off. Never consumes the next argument.
    case `switch`
    /// True or false; always takes a value.
    case bool
    case string
    /// May be repeated.
    case strings
    case integer(ClosedRange<Int> = .min ... .max)
    case decimal
    case duration
    /// One of these words.
    case choice([String])
  }

  /// What happens when the option is given.
  public enum Use: Sendable {
    case honoured
    /// Accepted with a warning that gives this reason, so that existing command lines keep working.
    case ignored(String)
    /// Rejected with an error that gives this reason.
    case refused(String)
  }

  /// Without dashes.
  public let name: String
  public let kind: Kind
  /// Placeholder for the value in help texts: `<number>`.
  public let value: String
  public let defaultValue: String?
  /// One or two sentences. Options without help work but are not listed anywhere.
  public let help: String
  /// Other names for the same option.
  public var aliases: [String] = []
  /// Whether the option is honoured, ignored with a warning, or refused.
  public var use = Use.honoured
  public var isRequired = false
  /// Shared by all commands of a program; help texts list these separately.
  public var isGeneral = false

  /// `value` is the placeholder in the help; for a choice, its words are shown instead.
  public init(
    _ name: String, _ kind: Kind, _ value: String, default defaultValue: String? = nil, _ help: String,
    aliases: [String] = [], use: Use = .honoured, isRequired: Bool = false
  ) {
    self.name = name
    self.kind = kind
    if case .choice(let words) = kind { self.value = words.joined(separator: "|") } else { self.value = value }
    self.defaultValue = defaultValue
    self.help = help
    self.aliases = aliases
    self.use = use
    self.isRequired = isRequired
  }

  /// A switch.
  public init(_ name: String, help: String, aliases: [String] = []) {
    self.init(name, .switch, "", help, aliases: aliases)
  }

  /// `-name=<value>`
  var usage: String { "-" + name + (value.isEmpty ? "" : "=" + value) }

  var isHidden: Bool { help.isEmpty }
  /// Takes no value.
  public var isSwitch: Bool { if case .switch = kind { true } else { false } }

  /// Describes the value this option expects if `text` is not valid; otherwise `nil`.
  func expectation(missedBy text: String) -> String? {
    switch kind {
    case .switch, .bool: Bool(word: text) == nil ? "true or false" : nil
    case .string, .strings: nil
    case .integer(let range): Int(text).map(range.contains) == true ? nil : "a whole number" + Self.limits(range)
    case .decimal: Double(text)?.isFinite == true ? nil : "a number"
    case .duration: GoDuration.parse(text).map { $0 >= .zero } == true ? nil : "a duration, such as 30s or 1h30m"
    case .choice(let words): words.contains(text) ? nil : "one of " + words.joined(separator: ", ")
    }
  }

  private static func limits(_ range: ClosedRange<Int>) -> String {
    if range.upperBound < .max { return " from \(range.lowerBound) to \(range.upperBound)" }
    return range.lowerBound > .min ? " of at least \(range.lowerBound)" : ""
  }
}
