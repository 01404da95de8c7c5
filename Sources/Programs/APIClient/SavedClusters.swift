import Base
import Descriptors
import Flags

/// The clusters that a user has saved by name. Each is a file with an invitation or an `ssh://` address.
package struct SavedClusters {
  /// The environment variable that chooses one.
  package static let variable = "NOMAD_CLUSTER"
  /// The name of an invitation that was accepted without one.
  package static let defaultName = "default"

  /// The CLI's configuration directory.
  package let directory: String
  private let override: String

  /// Nil for a user without a home.
  package init?(_ environment: (String) -> String?) {
    guard
      let directory = SetUpFiles.directory(
        isRoot: false, configHome: environment("XDG_CONFIG_HOME"), home: environment("HOME"))
    else { return nil }
    self.directory = directory
    override = environment(Self.variable) ?? ""
  }

  package static func isValid(name: String) -> Bool {
    (1...64).contains(name.count) && !name.hasPrefix("-")
      && name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_".contains($0)) }
  }

  package var names: [String] {
    Set(listDirectory(directory + "/clusters") + [Self.defaultName])
      .filter { Self.isValid(name: $0) && fileExists(file(of: $0)) }.sorted()
  }

  /// The name of the cluster that commands use. It may have been removed, and then no other takes its place.
  package var chosen: String? {
    if !override.isEmpty { return override }
    if fileExists(choiceFile) { return text(of: choiceFile) }
    return fileExists(file(of: Self.defaultName)) ? Self.defaultName : nil
  }

  package func file(of name: String) -> String {
    directory + (name == Self.defaultName ? "/invitation" : "/clusters/" + name)
  }

  /// Empty if it cannot be read.
  package func content(of name: String) -> String { text(of: file(of: name)) }

  /// Throws a sentence with the remedy unless a cluster has this name.
  package func require(_ name: String) throws(SystemError) {
    guard !names.contains(name) else { return }
    let remedy =
      names.isEmpty
      ? "'nomad cluster add' and 'nomad acl accept' save one"
      : "choose \(names.joined(separator: " or ")), with -cluster or 'nomad cluster use'"
    throw SystemError(text: "No cluster is saved as \(name.quoted); \(remedy).")
  }

  /// Saves a cluster and chooses it.
  package func save(_ content: String, as name: String) throws(SystemError) {
    makeDirectories(above: file(of: name))
    try writeFile(file(of: name), Array((content + "\n").utf8))
    try choose(name)
  }

  package func choose(_ name: String) throws(SystemError) {
    try require(name)
    try writeFile(choiceFile, Array((name + "\n").utf8))
  }

  package func remove(_ name: String) throws(SystemError) {
    try require(name)
    try removeFile(file(of: name))
    if names.isEmpty, fileExists(choiceFile) { try removeFile(choiceFile) }
  }

  private var choiceFile: String { directory + "/chosen-cluster" }

  private func text(of file: String) -> String {
    ((try? readSecret(file)) ?? "").filter { !$0.isWhitespace }
  }
}
