import CPatterns

/// Why a regular expression is invalid.
public struct PatternError: Error, Hashable, Sendable, CustomStringConvertible {
  /// What is wrong with the pattern, for its author.
  public var reason: String
  /// The offending part of the pattern.
  public var part: String

  /// Whether compilation hit the memory limit. Such a failure is slow.
  public var isTooLarge: Bool { reason == Pattern.reason(cpatterns_too_large) }

  public var description: String { "error parsing regexp: \(reason): `\(part)`" }
}

extension Pattern {
  /// The names that Go's `regexp/syntax` gives to the same errors.
  static func reason(_ error: cpatterns_error) -> String {
    switch error {
    case cpatterns_bad_escape: "invalid escape sequence"
    case cpatterns_bad_character_class: "invalid character class"
    case cpatterns_bad_character_range: "invalid character class range"
    case cpatterns_missing_bracket: "missing closing ]"
    case cpatterns_missing_parenthesis: "missing closing )"
    case cpatterns_unexpected_parenthesis: "unexpected )"
    case cpatterns_trailing_backslash: "trailing backslash at end of expression"
    case cpatterns_repeat_argument: "missing argument to repetition operator"
    case cpatterns_repeat_size: "invalid repeat count"
    case cpatterns_repeat_operator: "invalid nested repetition operator"
    case cpatterns_bad_perl_operator: "invalid or unsupported Perl syntax"
    case cpatterns_bad_utf8: "invalid UTF-8"
    case cpatterns_bad_named_capture: "invalid named capture"
    case cpatterns_too_large: "expression too large"
    default: "internal error"
    }
  }
}
