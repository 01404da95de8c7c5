/// Something in a configuration that the operator should know, although the agent starts.
package struct ConfigurationWarning: Hashable, Sendable {
  /// What a warning is about, for programs that treat some of them differently.
  package enum Code: Sendable {
    /// The agent as a whole, such as the number of its servers or the address that it has chosen.
    case general
    /// A setting that is ignored, or not taken as it is written.
    case setting
    /// A join address with the default port of another service.
    case wrongJoinPort
  }

  package var code: Code
  /// The whole sentence.
  package var text: String
  package var textWithoutPlace: String
  package var place: ConfigurationLocation?
  /// The setting's value, if the warning is about its form.
  package var value: String?
}

extension Settings {
  /// Warns without a place.
  mutating func warn(_ sentence: String, code: ConfigurationWarning.Code = .general) {
    add(ConfigurationWarning(code: code, text: sentence, textWithoutPlace: sentence))
  }

  /// Warns about a setting, as `PLACE: SENTENCE`.
  mutating func warn(at place: ConfigurationLocation?, _ sentence: String, value: String? = nil) {
    let text = place.map { "\($0): \(sentence)" } ?? sentence
    add(ConfigurationWarning(code: .setting, text: text, textWithoutPlace: sentence, place: place, value: value))
  }

  /// Warns that something has no effect, as `ignored: SUBJECT (PLACE): REASON`.
  mutating func ignore(
    _ subject: String, at place: ConfigurationLocation? = nil, _ reason: String, value: String? = nil
  ) {
    let sentence = "ignored: \(subject): \(reason)"
    let text = place.map { "ignored: \(subject) (\($0)): \(reason)" } ?? sentence
    add(ConfigurationWarning(code: .setting, text: text, textWithoutPlace: sentence, place: place, value: value))
  }
}
