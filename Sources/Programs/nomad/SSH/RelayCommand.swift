import Base
import Flags
import Glibc
import HTTP

/// The relay's first line: how `nomad` reaches its cluster for the user who has logged in.
struct RelayGreeting {
  /// Shells may print other text first. The number is the version of the protocol.
  static let marker = "nomad-ssh-relay-1 "

  /// Nil if the user has no access, or the relay keeps it to itself.
  var access: Invitation?
  /// Whether that access is by an invitation, and so may lead to another host's agent.
  var isInvited = false

  var line: String {
    let object: JSONValue = ["access": access?.json ?? .null, "source": .string(isInvited ? "invitation" : "host")]
    return Self.marker + object.text() + "\n"
  }
}

extension RelayGreeting {
  init?(line: String) {
    guard let marker = line.firstRange(of: Self.marker),
      let object = try? JSONValue(parsing: Array(line[marker.upperBound...].utf8))
    else { return nil }
    self.init(access: object["access"].flatMap(Invitation.init(json:)), isInvited: object.text("source") != "host")
  }
}

/// `nomad ssh-relay`, the far end of an `SSHSession`.
enum RelayCommand {
  static let name = "ssh-relay"

  static func make() -> Subcommand {
    Subcommand(
      words: [name], synopsis: "Carry the connections of a nomad on another machine", usage: "[options]",
      help: "A command with an ssh:// address starts this on the host, and talks to it over standard input and output.",
      options: [Option(.bare, help: "Do not pass on this user's access to the cluster.")], isHidden: true
    ) { call in
      var greeting = RelayGreeting()
      if !call.flags.bool(.bare) {
        // Two hosts could otherwise log in to each other without end.
        call.system.ssh.refusal = "On that host, nomad itself goes through SSH. Name a server of the cluster instead."
        guard let client = call.client() else { return 1 }
        greeting.isInvited = (try? call.invitation()) != nil
        if greeting.isInvited || call.namesAgent || !FailureAdvisor.isSetUpForRoot {
          greeting.access = Invitation(
            address: client.address.text, token: client.token, authorities: client.tls.authorities ?? [],
            serverName: client.tls.serverName, namespace: client.namespace)
        }
      }
      call.console.writeRaw(Array(greeting.line.utf8))
      signal(SIGPIPE, SIG_IGN)
      StreamRelay(input: STDIN_FILENO, output: STDOUT_FILENO, requests: nil).run()
      return 0
    }
  }
}
