import State

extension RequestError {
  /// The text without an HTTP status.
  var sentence: String { if case .coded(_, let text) = self { text } else { text } }
}
