import Base
import Flags

/// A parsed command line, read by `FlagName`. A flag that the command does not declare reads as empty.
struct CommandFlags {
  /// The untyped flags, for code that iterates over declared options.
  let parsed: Flags

  var arguments: [String] { parsed.arguments }
  var warnings: [String] { parsed.warnings }

  func isGiven(_ flag: FlagName) -> Bool { parsed.isGiven(flag.rawValue) }
  func bool(_ flag: FlagName) -> Bool { parsed.bool(flag.rawValue) }
  func string(_ flag: FlagName) -> String { parsed.string(flag.rawValue) }
  func strings(_ flag: FlagName) -> [String] { parsed.strings(flag.rawValue) }
  func integer(_ flag: FlagName) -> Int { parsed.integer(flag.rawValue) }
  func duration(_ flag: FlagName) -> Interval { parsed.duration(flag.rawValue) }

  /// Returns `nil` unless the flag is on the command line.
  func ifGiven<Value>(_ flag: FlagName, _ read: (FlagName) -> Value) -> Value? { isGiven(flag) ? read(flag) : nil }
}

extension Option {
  init(
    _ flag: FlagName, _ kind: Kind, _ value: String, default defaultValue: String? = nil, _ help: String,
    use: Use = .honoured
  ) {
    self.init(flag.rawValue, kind, value, default: defaultValue, help, use: use)
  }

  init(_ flag: FlagName, help: String, aliases: [String] = []) {
    self.init(flag.rawValue, help: help, aliases: aliases)
  }
}
