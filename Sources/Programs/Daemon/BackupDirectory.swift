import Base
import Configuration
import Durable
import Reactor
import Server
import Synchronization

/// A server's backups on its disk, and the command that copies them elsewhere.
final class BackupDirectory: BackupStore {
  private let files: FileDirectory
  private let settings: BackupSettings
  private let readAuthority: @Sendable () throws -> String?
  private let isClosed = Atomic(false)

  /// The space that a backup must leave free. The Raft log may be on the same disk, and a full disk stops the server.
  private static let reservedBytes = 32 << 20

  /// Returns nil if the agent keeps no backups. Does not access the disk. `hasAuthority` says whether the server has
  /// the CA's key.
  init?(_ configuration: AgentConfiguration, hasAuthority: Bool) {
    settings = configuration.server.backup
    guard configuration.isServer, settings.isEnabled, let directory = settings.directory else { return nil }
    files = FileDirectory(directory)
    readAuthority = { hasAuthority ? try ServerSecrets(configuration).checkedAuthorityText() : nil }
  }

  /// Cancels a backup or its copy command because the agent is stopping. The next start repeats them.
  func close() { isClosed.store(true, ordering: .relaxed) }

  func path(of name: String) -> String { files.path + "/" + name }

  func names() throws -> [String] { try strippingRemedy { try files.names() } }

  func read(_ name: String) throws -> Spool { try strippingRemedy { try files.read(name) } }

  /// Writes a backup whose estimated size is `bytes`. `content` is given a function to call with each chunk.
  func write(_ name: String, about bytes: Int, content: ((RawSpan) throws -> Void) throws -> Void) throws {
    try strippingRemedy {
      try SmallFile.makeDirectory(files.path)
      try PlantedPaths.refuse(files.path)
      if bytes > 0, let free = files.freeBytes, free < bytes + Self.reservedBytes {
        let needed = (bytes + Self.reservedBytes) >> 20
        throw SpoolError("\(files.path) has \(free >> 20) MiB free, and \(needed) are needed; free disk space")
      }
      try files.write(name) { output in
        try withoutActuallyEscaping(output) { output in
          try content { chunk in
            guard !isClosed.load(ordering: .relaxed) else { throw SpoolError("the agent is stopping") }
            try output(chunk)
          }
        }
      }
    }
  }

  func rename(_ name: String, to other: String) throws { try strippingRemedy { try files.rename(name, to: other) } }

  func remove(_ name: String) throws { try strippingRemedy { try SmallFile(path(of: name)).remove() } }

  /// The CA's key file as PEM, to be included in a backup; nil if this server has none.
  func authority() throws -> String? { try readAuthority() }

  func runCopyCommand(_ name: String) throws {
    let command = settings.command(for: path(of: name))
    let call = ProgramCall(unattended: command, within: settings.commandTimeout) { isClosed.load(ordering: .relaxed) }
    if call.isSuccess { return }
    throw SpoolError("the command \(command[0]) has failed: \(call.failure(of: settings.command))")
  }

  /// Strips the remedy from a storage error. That advice, such as a restart, is for Raft's files and not for backups.
  private func strippingRemedy<Value>(_ body: () throws -> Value) throws -> Value {
    do { return try body() } catch let error as DurableError { throw SpoolError(error.cause) }
  }
}

extension ProgramCall {
  /// Describes the failure of an operator's command by its exit status and the end of its output. The values of the
  /// command's arguments are redacted, because they may be secrets.
  func failure(of command: [String]) -> String {
    // Redact before truncating, because a truncated secret would no longer be recognized.
    let printed = errors.redacting(argumentsOf: command)
    let lastLines = printed.split(whereSeparator: \.isNewline).suffix(2).joined(separator: " ").suffix(200)
    return [exitCode.map { "exit status \($0)" } ?? "", String(lastLines)].filter { !$0.isEmpty }
      .joined(separator: ": ")
  }
}
