import Base
import RPC

/// A client belongs to one cluster. Another one would tell it to stop every task, so an address or a name that leads
/// there is not enough to move it. It moves when the operator names other servers, or when the other cluster has taken
/// the place of its own, as after all servers were wiped.
extension ClientMachine {
  var hasTasks: Bool { allocationTable.machines.values.contains { !$0.hasEnded } }

  /// Whether a server of the client's cluster has been at this address.
  func isKnown(_ address: SocketAddress) -> Bool { servers.detour == address || persisted.servers.contains(address) }

  /// Where the configuration sends the client, to notice when the operator changes that.
  var configuredEntries: [String] {
    (configuration.servers.map(\.description) + configuration.serverNames).map { "\(configuration.region)/\($0)" }
  }

  /// Whether the configuration shares no server with the one under which the client joined, or the disk is a copy.
  var isReconfigured: Bool {
    let (now, before) = (configuredEntries, persisted.joinedThrough)
    return isCopy || (!now.isEmpty && !before.isEmpty && Set(now).isDisjoint(with: before))
  }

  var isFreeToMove: Bool { isRedirected && !hasTasks }

  /// The cluster that a request insists on; empty if any will do.
  var wantedCluster: String { isFreeToMove ? "" : persisted.cluster }

  /// Classifies a server's error.
  func failure(of address: SocketAddress, refusing text: String) -> ServerFailure {
    if let other = ClusterMismatch(error: text) { return ServerFailure(address: address, cause: .otherCluster(other)) }
    // Nomad's servers compare no IDs, and nomadd's name their own when they have forgotten a node.
    let isStranger =
      status.isRegistered && Round.Kind.heartbeat.isFinal(text) && !isKnown(address) && !isRedirected && hasTasks
      && (persisted.cluster.isEmpty || !text.contains(persisted.cluster))
    return ServerFailure(address: address, cause: isStranger ? .otherCluster(nil) : .refusal(text))
  }

  /// A server has accepted the node. `cluster` is empty if it does not say which it belongs to, as Nomad's do not.
  mutating func noteCluster(_ cluster: String) {
    let known = (persisted.cluster, persisted.joinedThrough)
    persisted.cluster = cluster.isEmpty ? wantedCluster : cluster
    persisted.joinedThrough = configuredEntries
    isRedirected = false
    if known != (persisted.cluster, persisted.joinedThrough) { emit(.identityChanged) }
  }

  /// After a round in which no server accepted the node: true if the client gives up its cluster for one that answered.
  mutating func followSuccessor(among failures: [ServerFailure], _ effects: inout Effects) -> Bool {
    let mayBeAlive = failures.contains { if case .refusal = $0.cause { true } else { false } }
    for failure in failures {
      guard case .otherCluster(let other?) = failure.cause else { continue }
      // Without most of its addresses, the old cluster cannot have a quorum.
      let hasTakenOver = persisted.servers.count(where: other.servers.contains) * 2 > persisted.servers.count
      guard !persisted.cluster.isEmpty, isRedirected ? !mayBeAlive : hasTakenOver else { continue }
      effects.log.log(
        .warn, Self.logModule, "moving to another cluster",
        [
          "why": isRedirected ? "the operator named its servers" : "it has the addresses of this client's servers",
          "from": persisted.cluster, "to": other.cluster,
        ])
      persisted.cluster = other.cluster
      emit(.identityChanged)
      servers.forgetFailures()
      return true
    }
    return false
  }
}
