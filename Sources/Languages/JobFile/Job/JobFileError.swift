/// Why a job file is rejected.
public struct JobFileError: Error, Hashable, Sendable {
  public var diagnostics: [SourceDiagnostic]
  /// For errors in syntax or in free-form content, Nomad shows the first one and counts the others (recorded in
  /// `Tests/Languages/JobFile/Corpus`).
  private var showsFirstOnly: Bool
  /// The start of the message.
  private var prefix: String

  init(_ diagnostics: [SourceDiagnostic], showsFirstOnly: Bool = false, prefix: String = "") {
    self.diagnostics = diagnostics
    self.showsFirstOnly = showsFirstOnly
    self.prefix = prefix
  }

  /// An error without a location.
  init(message: String) { self.init([], prefix: message) }

  /// A var file that the caller could not read; `reason` as in `open x.vars: no such file or directory`.
  public static func unreadableVariableFile(_ name: String, reason: String) -> JobFileError {
    JobFileError(
      [SourceDiagnostic("Failed to read file", "Check the name \"\(name)\": \(reason)")],
      prefix: "unable to parse var file: "
    )
  }

  /// The text that the CLI prints after `Error getting job struct: `.
  public func commandText(file name: String) -> String {
    diagnostics.isEmpty ? text : "Error parsing job file from \(name):\n\(text)"
  }

  /// One line per error, without a trailing newline. The server prepends `Failed to parse job: `.
  public var text: String {
    guard showsFirstOnly, diagnostics.count > 1, let first = diagnostics.first else {
      return prefix + diagnostics.map(\.description).joined(separator: "\n")
    }
    return "\(prefix)\(first), and \(diagnostics.count - 1) other diagnostic(s)"
  }
}
