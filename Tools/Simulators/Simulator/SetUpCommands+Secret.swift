import Base
import Crypto
import Joining

/// What happens around a cluster's secret while machines are replaced.
extension SetUpCommands {
  func drawSecret() -> ClusterSecret {
    .server((0..<32).map { _ in UInt8(truncatingIfNeeded: simulation.random.next()) })
  }

  /// Gives `copy` the ID and the key of `original`, as a machine image does. Start it with `isBlankCopy`.
  func copyImage(of original: VirtualAgent, to copy: VirtualAgent, with secret: ClusterSecret) throws {
    // This gives the copy a configuration.
    try start(server: copy, with: secret)
    simulation.crash(copy)
    guard let key = original.credentials?.key, let authority = try original.credentials?.authority() else {
      throw Failure(description: "the image has no key")
    }
    copy.serverID = original.serverID
    let now = simulation.moment(copy).wall
    copy.credentials = try VirtualCredentials(key: key, authority: authority, host: copy.plan.host, at: now)
  }

  /// `nomadd rotate-ca --secret-file` on one of the servers. Returns the new secret.
  func replace(_ former: ClusterSecret, of servers: [VirtualAgent]) throws -> ClusterSecret {
    let own = simulation.draw(from: servers)
    let secret = drawSecret()
    let now = simulation.moment(own).wall
    guard let next = try secret.authority(region: own.plan.region, at: now),
      let ended = try former.authority(region: own.plan.region, at: now)
    else { preconditionFailure("both are secrets for servers") }
    _ = try rotateAuthority(on: own, without: [], to: next)
    let key = try next.firstGossipKey()
    for (verb, key) in [("install", key), ("use", key), ("remove", try ended.firstGossipKey())] {
      let body = #"{"Key": "\#(Base64.encode(key.bytes))"}"#
      simulation.demandSuccess("PUT", "/v1/agent/keyring/" + verb, Array(body.utf8), at: own)
    }
    // This stands for the keyring file.
    for server in servers { server.plan.server?.gossipKey = key }
    return secret
  }
}
