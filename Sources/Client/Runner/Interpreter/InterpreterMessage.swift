import JSON

/// A message between the agent and `nomadd task-interpreter`.
///
/// The agent sends a request. The child may then send lookups, each of which gets `value` or `absent`, and ends with
/// `value` or `failure`. So the child gets only the data that a template reads.
struct InterpreterMessage {
  enum Kind: String {
    /// Requests, whose text is the source.
    case render, evaluate
    /// Lookups: a variable or a file's path in the text, or a query in the details.
    case variable, filePath, query
    case value, absent, failure
  }

  let kind: Kind
  var details = JSONValue.null
  var text = ""
  /// In a request: the processor time that it shares with the following requests. Zero continues the current limit.
  var processorSeconds = 0

  var parts: (header: [UInt8], text: [UInt8]) {
    let header: JSONValue = [
      "kind": .string(kind.rawValue), "details": details, "processorSeconds": .integer(Int64(processorSeconds)),
    ]
    return (Array(header.text().utf8), Array(text.utf8))
  }
}

extension InterpreterMessage {
  /// The answer to a lookup.
  init(found text: String?) { self.init(kind: text == nil ? .absent : .value, text: text ?? "") }

  /// Nil if the parts are not a message.
  init?(_ parts: (header: [UInt8], text: [UInt8])) {
    guard let header = try? JSONValue(parsing: parts.header), let kind = header["kind"]?.string.flatMap(Kind.init)
    else { return nil }
    self.init(
      kind: kind, details: header["details"] ?? .null, text: String(decoding: parts.text, as: UTF8.self),
      processorSeconds: Int(header["processorSeconds"]?.integer ?? 0))
  }
}
