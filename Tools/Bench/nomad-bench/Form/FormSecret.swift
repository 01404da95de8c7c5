import Base
import Crypto
import Descriptors
import Glibc
import Harness
import Joining
import Reactor

/// The secret of one secure round, and what the bench needs to talk to the agents that have it.
struct FormSecret {
  let managementToken: String
  private let servers: ClusterSecret
  private let clients: ClusterSecret
  private let context: TLSContext

  init() throws {
    let now: WallTime = Loop.wallNow()
    servers = try .generate()
    clients = try servers.forClients(at: now)
    guard let authority = try servers.authority(region: "global", at: now) else {
      preconditionFailure("a new secret is for servers")
    }
    managementToken = try authority.managementSecret()
    context = try TLSContext(trusting: authority.trusted)
  }

  /// Puts the secret for the agent's role into the folder of its configuration.
  func write(for agent: LaunchSettings, into folder: String) throws {
    let path: String = folder + "/cluster.secret"
    try FileText.write((agent.isServer ? servers : clients).text, to: path)
    guard unsafe chmod(path, 0o600) == 0 else { throw HarnessError.system("protect \(path)", systemMessage(errno)) }
  }

  /// How the agent's HTTPS is verified.
  func tls(of agent: LaunchSettings) -> (context: TLSContext, name: String) {
    (context, (agent.isServer ? PeerIdentity.Role.server : .client).name(in: agent.region))
  }
}
