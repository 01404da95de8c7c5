import Base

/// A key of the Compose Specification or a `COMPOSE_` variable, with what becomes of each of its values.
public struct ComposeKey: Sendable {
  /// What becomes of a value.
  public enum Fate: Equatable, Sendable {
    /// The converter acts on it. Where it does not, it says that the key is left out.
    case honoured
    /// It asks for what happens anyway, or concerns only Compose's own command.
    case moot
    /// A note says that it is left out, and adds this remedy.
    case leftOut(String)
    /// It is honoured in part, and this sentence is the note.
    case differs(String)
    /// The conversion ends, with this remedy.
    case refused(String)
  }

  /// What becomes of a secret variable that is put into a value.
  public enum Secrecy: Sendable {
    /// The job would show it.
    case refused
    /// The job refers to it, or the build gets it.
    case kept
    /// The value is only used on this machine.
    case local
  }

  /// Such as `services.*.build.args`, where `*` is a name of the user's. The entries of a list have the list's path.
  public let path: String
  /// The fate of all values that `values` does not name.
  public let fate: Fate
  /// Values in lower case, in groups that are separated by spaces, with their own fates.
  public let values: KeyValuePairs<String, Fate>
  public let secrecy: Secrecy
  /// What the converter decides from the rest of the file. It is also the remedy if an honoured key goes unused.
  public let remark: String

  /// For a key that is left out as a whole, the keys below it.
  public let inner: [String]

  /// `text` is nil for a list or a map.
  public func fate(of text: String?) -> Fate {
    values.first { text?.lowercased().isOne(of: $0.key) == true }?.value ?? fate
  }

  /// The note for a value that is left out, with the key as the user knows it.
  static func omission(of name: String, _ remedy: String) -> String { "\(name) is left out. \(remedy)".trimmed() }

  static let byPath = Dictionary(all.map { ($0.path, $0) }) { first, _ in first }

  /// By path, the names that may stand below it. A path without any takes values, or names of the user's.
  static let children: [String: Set<String>] = {
    var result: [String: Set<String>] = [:]
    for parts in all.map({ $0.path.fields(".") }) {
      for end in parts.indices { result[parts[..<end].joined(separator: "."), default: []].insert(parts[end]) }
    }
    return result
  }()
}

/// Holds a part of a file against the table of keys.
struct ComposeSurvey {
  private(set) var notes: [(text: String, place: ComposePlace)] = []
  /// The values that the converter may act on.
  private(set) var used: [(name: String, key: ComposeKey, value: ComposeValue)] = []

  /// `path` is that of `value` in the table. Throws for a key that is unknown or refused.
  init(_ value: ComposeValue, at path: String) throws { try visit(inside: value, path: path, name: "") }

  private mutating func visit(inside value: ComposeValue, path: String, name: String) throws {
    guard let known = ComposeKey.children[path] else { return }
    func joined(_ head: String, _ tail: String) -> String { head.isEmpty ? tail : head + "." + tail }
    for (own, member) in value.elements.flatMap(\.members) where joined(path, own) != "services" {
      if known.contains("*") || known.contains(own) {
        try visit(member, path: joined(path, known.contains("*") ? "*" : own), name: joined(name, own))
      } else if !own.hasPrefix("x-") {
        // With a mistyped `volumes` or `environment`, the running service would be replaced by one without them.
        let remedy = Spelling.nearest(to: own, among: known.sorted()).map { "Did you mean \($0)?" } ?? "Remove it."
        let owner = !name.isEmpty ? name : path.isEmpty ? "A Compose file" : "A service"
        throw ComposeError("\(owner) has no key \(own). \(remedy)", at: member.place)
      }
    }
  }

  private mutating func visit(_ value: ComposeValue, path: String, name: String) throws {
    if let key = ComposeKey.byPath[path] {
      let fate = value.elements.isEmpty && key.fate != .honoured ? .moot : key.fate(of: value.text)
      let isActedOn = try apply(fate, to: name, at: value)
      // Of a key with keys of its own, each of those has to be read.
      if !isActedOn || ComposeKey.children[path] != nil && !value.members.isEmpty { value.markUsed() }
      guard isActedOn else { return value.dismiss() }
      used.append((name, key, value))
    }
    // The short forms of a mount and of a port end in options.
    for entry in value.elements where ComposeKey.byPath[path + ".(option)"] != nil {
      let isPort = path.hasSuffix("ports")
      let options = entry.text?.fields(isPort ? "/" : ":").dropFirst(isPort ? 1 : 2).flatMap { $0.fields(",") }
      for option in options ?? [] {
        let fate = ComposeKey.byPath[path + ".(option)"]?.fate(of: option) ?? .honoured
        _ = try apply(fate, to: "An option in \(name)", at: entry)
      }
    }
    try visit(inside: value, path: path, name: name)
  }

  /// Returns whether the converter has to act on the value.
  private mutating func apply(_ fate: ComposeKey.Fate, to name: String, at value: ComposeValue) throws -> Bool {
    switch fate {
    case .honoured: return true
    case .moot: return false
    case .leftOut(let remedy):
      notes.append((ComposeKey.omission(of: name, remedy), value.place))
      return false
    case .differs(let sentence):
      notes.append((sentence, value.place))
      return true
    case .refused(let remedy): throw ComposeError("\(name) cannot be converted. \(remedy)", at: value.place)
    }
  }
}
