/// Where a setting comes from, in the form that operators need to find it.
public enum ConfigurationLocation: Hashable, Sendable {
  /// Line and column count from 1; columns are characters.
  case file(path: String, line: Int, column: Int)
  /// A command line option in its long form, such as `--bootstrap-expect`.
  case option(String)
  case developmentMode
}

extension ConfigurationLocation: CustomStringConvertible {
  public var description: String {
    switch self {
    case .file(let path, let line, let column): "\(path):\(line):\(column)"
    case .option(let name): name
    case .developmentMode: "--dev"
    }
  }
}

/// Why a configuration is refused: one sentence with the source location, what is wrong there, and how to fix it.
public struct ConfigurationError: Error, Hashable, Sendable, CustomStringConvertible {
  /// `nil` when the error has no single source location, such as when neither mode is enabled.
  public var place: ConfigurationLocation?
  /// What is wrong and how to fix it, without the location.
  public var message: String
  /// The dotted path of a key, if the error is that there is no such key.
  public var unknownKey: String?

  public init(_ message: String, at place: ConfigurationLocation? = nil, unknownKey: String? = nil) {
    self.place = place
    self.message = message
    self.unknownKey = unknownKey
  }

  public var description: String { place.map { "\($0): \(message)" } ?? message }
}
