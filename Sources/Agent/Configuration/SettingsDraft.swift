import Base
import Flags

/// Settings that a command collects in order to write them as a configuration file.
public struct SettingsDraft {
  private var settings = Settings() { didSet { rendered = Rendered() } }
  private var rendered: Rendered = .init()
  private static let place = ConfigurationLocation.option("nomadd")

  /// Keeps `text` until the next change. It takes a walk over all settings, and a set-up asks for it at every step.
  private final class Rendered {
    var text: String?
  }

  public init() {}

  /// Starts with the settings in the file at `path`, if it exists.
  public init(continuing path: String, files: some ConfigurationFiles = DiskFiles()) throws(ConfigurationError) {
    try Settings.refuseSpecialFile(path, files: files)
    if files.kind(of: path) != nil { _ = try settings.merge(path: path, files: files) }
  }

  /// The options of the agent that stand for settings; `add` reads them.
  public static var options: [Option] {
    Command.agent.options.filter { !["config", "secret-file", "dev", "version", "acl-enabled"].contains($0.name) }
  }

  /// Adds the options that were given.
  public mutating func add(_ flags: Flags) throws(ConfigurationError) { try settings.merge(options: flags) }

  /// Sets a scalar, given as text. `path` must name a setting in the table.
  public mutating func set(_ path: String, _ text: String) throws(ConfigurationError) {
    try settings.merge(path, .text(text), from: Self.place)
  }

  /// Sets a list. `path` must name a list setting.
  public mutating func set(_ path: String, _ texts: [String]) throws(ConfigurationError) {
    try settings.merge(list: texts, path, from: Self.place)
  }

  /// Removes a setting. Use this before setting a value that merging would ignore or append, such as 0 or a list.
  public mutating func remove(_ path: String) { settings.remove(path) }

  /// The elements of a list; empty if it is not set.
  public func list(_ path: String) -> [String] { settings.list(path).map(\.text) }

  /// Whether the draft has a value for the setting.
  public func contains(_ path: String) -> Bool { settings[path] != nil }

  /// HCL, in the order of the table.
  public var text: String {
    let text: String = rendered.text ?? lines(of: .agent, below: "").map { $0 + "\n" }.joined()
    rendered.text = text
    return text
  }

  private func lines(of block: SettingBlock, below prefix: String) -> [String] {
    func enclosed(_ name: String, _ lines: [String]) -> [String] {
      lines.isEmpty ? [] : (prefix.isEmpty ? [""] : []) + ["\(name) {"] + lines.map { "  " + $0 } + ["}"]
    }
    return block.keys.flatMap { setting -> [String] in
      if case .block(let inner) = setting.kind {
        return enclosed(setting.name, lines(of: inner, below: prefix + setting.name + "."))
      }
      let value: String
      switch settings[prefix + setting.name]?.content {
      case nil: return []
      case .map(let pairs): return enclosed(setting.name, pairs.map { "\($0.key.literal) = \($0.text.literal)" })
      case .text(let text): value = text.literal
      case .integer(let number): value = "\(number)"
      case .decimal(let number): value = "\(number)"
      case .boolean(let flag): value = "\(flag)"
      case .duration(let interval): value = interval.shortText.literal
      case .list(let elements):
        // Remove duplicates, so that repeating an option does not grow the list.
        var seen: Set<String> = []
        value = "[" + elements.map(\.text.literal).filter { seen.insert($0).inserted }.joined(separator: ", ") + "]"
      }
      return ["\(setting.name) = \(value)"]
    }
  }
}

extension String {
  /// The string as an HCL literal. `$` is escaped, because quoting rules differ inside `${ }`.
  fileprivate var literal: String {
    let escaped = unicodeScalars.map { scalar -> String in
      if scalar == "\"" || scalar == "\\" { return "\\" + String(scalar) }
      guard scalar.value < 32 || scalar.value == 127 || scalar == "$" else { return String(scalar) }
      return "\\u00" + scalar.value.digits(2, radix: 16)
    }
    return "\"" + escaped.joined() + "\""
  }
}

/// A file system as it will be once some files of one directory are written.
public struct DraftedFiles<Files: ConfigurationFiles>: ConfigurationFiles {
  private let base: Files
  private let directory: String
  private let drafts: [String: String]

  /// `drafts` are contents by name.
  public init(_ drafts: [String: String], in directory: String, over base: Files) {
    self.drafts = drafts
    self.directory = directory
    self.base = base
  }

  /// As on the base, except that drafts are files and their directory always exists.
  public func kind(of path: String) -> ConfigurationFileKind? {
    path == directory ? base.kind(of: path) ?? .directory : draft(at: path) == nil ? base.kind(of: path) : .file
  }

  /// The directory's entries, including drafts, in any order; nil if the underlying directory cannot be read.
  public func names(in directory: String) -> [String]? {
    guard directory == self.directory else { return base.names(in: directory) }
    return (base.kind(of: directory) == nil ? [] : base.names(in: directory)).map { Array(Set($0 + drafts.keys)) }
  }

  /// A draft's text if there is one at `path`, or else what the base has.
  public func contents(of path: String) -> [UInt8]? {
    draft(at: path).map { Array($0.utf8) } ?? base.contents(of: path)
  }

  private func draft(at path: String) -> String? { drafts.first { directory + "/" + $0.key == path }?.value }
}
