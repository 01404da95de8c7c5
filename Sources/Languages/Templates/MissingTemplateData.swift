/// An item or service that a template refers to but that does not exist, so that its output is empty. The name is a
/// literal in the template's source, and never comes from its data.
public enum MissingTemplateData: Hashable, Sendable {
  /// A key that is printed, and that its variable, secret or map lacks.
  case item(String)
  /// A service without instances, in a `range` that has no `else`.
  case service(String)
}

extension Template.Pipeline {
  /// Whether the pipeline prints a field, perhaps through functions, without a fallback value.
  var printsField: Bool {
    guard variables.isEmpty, case .fields? = commands.first?.first else { return false }
    return commands.allSatisfy { command in
      guard case .function(let name, _)? = command.first else { return true }
      return !["or", "sprig_default", "sprig_coalesce", "sprig_empty"].contains(name)
    }
  }

  /// The service whose instances the pipeline returns; nil for any other pipeline, or if the name is computed.
  var serviceName: String? {
    guard commands.count == 1, case .function(let function, _)? = commands[0].first,
      ["nomadService", "service"].contains(function), case .literal(.string(let name))? = commands[0].last,
      function == "nomadService" || commands[0].count == 2
    else { return nil }
    return String(name.prefix { $0 != "~" })
  }
}

extension TemplateValue {
  /// Whether `result`, which `field(name)` has returned, only stands in for a key that is not there.
  func lacks(_ name: String, result: TemplateValue) -> Bool {
    switch self {
    case .map(let map): map[name] == nil
    case .items(let map, _): map[name] == nil && result == .item("", "")
    default: false
    }
  }
}
