/// The template of a file into which items of a variable are put.
public enum SecretTemplate {
  /// What begins an action in a template whose own text may have `{{`. More brackets precede it if the text has this.
  static let delimiter = "[[nomad"

  /// The template of a file whose content is one item of the variable at `path`.
  public static func reading(_ item: String, at path: String) -> String {
    wrapping(reference(to: item, delimiter: "{{"), at: path, delimiter: "{{")
  }

  /// The template in which each reference leads to the item that `choose` returns for its present one. Nil for a
  /// template that the conversion has not made to read the variable at `path`.
  public static func redirecting(_ text: String, at path: String, to choose: (String) -> String) -> String? {
    let brackets = text.utf8.prefix { $0 == .ascii("[") }.count
    let delimiter = brackets == 0 ? "{{" : String(repeating: "[", count: brackets) + "nomad"
    guard text.utf8.starts(with: opening(at: path, delimiter: delimiter).utf8) else { return nil }
    let parts = text.parts(separatedBy: delimiter + " .")
    let rest = parts.dropFirst().map { part in
      let bytes = Array(part.utf8)
      let item = bytes.prefix { $0 != .ascii(" ") }
      return delimiter + " ." + choose(item.text) + bytes[item.endIndex...].text
    }
    return parts[0] + rest.joined()
  }

  static func reference(to item: String, delimiter: String) -> String { "\(delimiter) .\(item) }}" }

  static func wrapping(_ body: String, at path: String, delimiter: String) -> String {
    opening(at: path, delimiter: delimiter) + body + delimiter + " end }}"
  }

  private static func opening(at path: String, delimiter: String) -> String {
    "\(delimiter) with nomadVar `\(path)` }}"
  }
}
