import JSON

/// The YAML reader, for templates.
public enum YAMLDocument {
  /// Nil if the text is not YAML.
  public static func json(_ text: String) -> JSONValue? { (try? YAMLReader.value(text))?.json }
}
