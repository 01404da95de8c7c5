import Wire

extension Overview {
  /// The backup status of one server.
  public struct Backup: Record, Hashable, Sendable {
    /// The server's name, without the region.
    public var server = ""
    /// When its newest good backup began, in Unix milliseconds; 0 if it has none.
    public var at: Int64 = 0
    /// Where that backup is on the server; empty if it has none.
    public var path = ""
    /// The next backup, or the first one, is long overdue.
    public var isOld = false
    /// Why the last attempt to write or to copy a backup has failed; empty if it has not.
    public var failure = ""
    /// Why a backup that is due has not begun; empty if it is not delayed.
    public var delayReason = ""

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("Server", &server)
      field("At", &at)
      field("Path", &path)
      field("IsOld", &isOld)
      field("Failure", &failure)
      field("Obstacle", &delayReason)
    }
  }

  /// Adds what the servers say about their backups, and a diagnostic if one of them fails or is old. Failures quote
  /// paths and the output of a command, so this needs the right to read the agent's log.
  public mutating func add(_ backups: [Backup]) {
    guard !grants.agent.isEmpty else { return }
    self.backups = backups
    if let diagnostic = Self.diagnostic(on: backups) { insert(diagnostic) }
  }

  /// Puts an error or a warning behind the errors.
  mutating func insert(_ diagnostic: Diagnostic) {
    let position = diagnostics.firstIndex { !$0.kind.isAboutServers && $0.severity != .error }
    diagnostics.insert(diagnostic, at: position ?? diagnostics.count)
    totals.diagnostics += 1
    if diagnostics.count > Self.diagnosticsMax { diagnostics.removeLast() }
  }

  static func diagnostic(on backups: [Backup]) -> Diagnostic? {
    let failing = backups.filter { !$0.failure.isEmpty }
    let old = backups.filter(\.isOld)
    guard let first = failing.first ?? old.first else { return nil }
    var diagnostic: Diagnostic
    if failing.isEmpty {
      diagnostic = Diagnostic(.backupOld, .warning, "Backups", "A backup is overdue on \(listed(old.map(\.server))).")
      diagnostic.cause = first.delayReason.isEmpty ? "" : "It cannot begin, because \(first.delayReason.asClause)."
      diagnostic.remedy = "Backups need a leader and a disk that answers. 'nomad operator backup' takes one now."
    } else {
      let summary = "Backing up fails on \(listed(failing.map(\.server)))."
      diagnostic = Diagnostic(.backupFailing, .warning, "Backups", summary)
      diagnostic.cause = first.failure.asSentence
      diagnostic.remedy =
        "Check the block server.backup there, and that the systemd unit allows its directory and its command. "
        + "'nomad operator backup' tries again now."
    }
    diagnostic.since = first.at
    return diagnostic
  }
}
