import Base
import Configuration
import Daemon
import Durable
import Records

/// The command line of an agent that a secret has set up. Its settings may be options, or files elsewhere, and commands
/// such as `nomadd env` must find the same agent. Each start renews it.
struct StartRecord: Record, Equatable {
  var dataDirectory: String = ""
  var arguments: [String] = []

  mutating func declare(_ field: inout Fields) {
    field("Arguments", &arguments)
    field("DataDirectory", &dataDirectory)
  }
}

extension SetUpDirectory {
  /// Nil if there is none, or this user cannot read it.
  var lastStart: StartRecord? {
    (try? SmallFile(startRecord).read()).flatMap { try? StartRecord(decoding: $0.bytes) }
  }

  /// The arguments that start this directory's agent.
  var agentArguments: [String] { lastStart?.arguments ?? ["--config", path] }

  var isComplete: Bool { SmallFile.exists(secureFilePath) }
}
