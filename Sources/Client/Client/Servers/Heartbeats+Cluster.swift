import Base
import RPC

/// A client belongs to one cluster. Another one would tell it to stop every task, so an address or a name that leads
/// there is not enough to move it. It moves when the operator names other servers, or when the other cluster has taken
/// the place of its own, as after all servers were wiped.
extension Heartbeats {
  func isFreeToMove(_ core: ClientCore) -> Bool { isRedirected && !core.hasTasks }

  /// The cluster that a request insists on; empty if any will do.
  func wantedCluster(_ core: ClientCore) -> String { isFreeToMove(core) ? "" : core.persisted.cluster }

  /// Classifies a server's error.
  func failure(of address: SocketAddress, refusing text: String, _ core: ClientCore) -> ServerFailure {
    if let other = ClusterMismatch(error: text) { return ServerFailure(address: address, cause: .otherCluster(other)) }
    // Nomad's servers compare no IDs, and nomadd's name their own when they have forgotten a node.
    let isStranger =
      core.status.isRegistered && Round.Kind.heartbeat.isFinal(text) && !core.isKnown(address) && !isRedirected
      && core.hasTasks
      && (core.persisted.cluster.isEmpty || !text.contains(core.persisted.cluster))
    return ServerFailure(address: address, cause: isStranger ? .otherCluster(nil) : .refusal(text))
  }

  /// A server has accepted the node. `cluster` is empty if it does not say which it belongs to, as Nomad's do not.
  mutating func noteCluster(_ cluster: String, _ core: inout ClientCore) {
    let known = core.persisted
    core.persisted.cluster = cluster.isEmpty ? wantedCluster(core) : cluster
    core.persisted.joinedThrough = core.configuredEntries
    isRedirected = false
    core.persisted.acceptedAs = core.machineDescription
    core.persisted.isRefused = false
    if known != core.persisted { core.emit(.identityChanged) }
  }

  /// After a round in which no server accepted the node: true if the client gives up its cluster for one that answered.
  mutating func followSuccessor(among failures: [ServerFailure], _ core: inout ClientCore, _ effects: inout Effects)
    -> Bool
  {
    let mayBeAlive = failures.contains { if case .refusal = $0.cause { true } else { false } }
    for failure in failures {
      guard case .otherCluster(let other?) = failure.cause else { continue }
      // Without most of its addresses, the old cluster cannot have a quorum.
      let hasTakenOver = core.persisted.servers.count(where: other.servers.contains) * 2 > core.persisted.servers.count
      guard !core.persisted.cluster.isEmpty, isRedirected ? !mayBeAlive : hasTakenOver else { continue }
      effects.log.log(
        .warn, ClientCore.logModule, "moving to another cluster",
        [
          "why": isRedirected ? "the operator named its servers" : "it has the addresses of this client's servers",
          "from": core.persisted.cluster, "to": other.cluster,
        ])
      core.persisted.cluster = other.cluster
      core.emit(.identityChanged)
      core.servers.forgetFailures()
      return true
    }
    return false
  }
}
