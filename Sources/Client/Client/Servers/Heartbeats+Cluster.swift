import Base
import RPC
import Wire

/// A client belongs to one cluster. Another cluster would tell it to stop every task, so reaching it through a wrong
/// address does not move the client. It moves when the operator names other servers. A client without tasks has nothing
/// to lose. It also moves when the other cluster has taken the place of its own, as after all servers were wiped, and
/// when its own cluster is silent and its whole configuration leads to the other.
///
/// Recovery from a loss of quorum keeps the cluster ID but makes a new Raft cluster ID. If the lost servers start
/// again, there are two clusters. The client moves to the recovered one when its own is gone, and does not return.
extension Heartbeats {
  /// How long the client's servers must fail before they count as lost. It outlasts an election, so that a cluster that
  /// was recovered by mistake does not get the clients while the real leader restarts.
  private static let electionGracePeriod = Interval.seconds(15)

  enum Redirection {
    /// The client was started with other servers in its configuration.
    case configuration
    /// `node config -update-servers` has named these.
    case command([SocketAddress])
  }

  /// Whether the operator has just sent the client to this address. A stranger may sit at one that is only remembered.
  private func isRedirected(to address: SocketAddress, _ core: ClientCore) -> Bool {
    switch redirection {
    case nil: false
    case .command(let named): named.contains(address)
    case .configuration: (core.configuration.servers + resolved.flatMap(\.addresses)).contains(address)
    }
  }

  func mayChangeCluster(at address: SocketAddress, _ core: ClientCore) -> Bool {
    isRedirected(to: address, core) && !core.hasTasks
  }

  /// The cluster ID that a request requires of the server at `address`; empty if any cluster is acceptable.
  func wantedCluster(at address: SocketAddress, _ core: ClientCore) -> String {
    mayChangeCluster(at: address, core) ? "" : core.persisted.cluster
  }

  /// Classifies a server's error.
  func failure(of address: SocketAddress, refusing text: String, _ core: ClientCore) -> ServerFailure {
    if let other = ClusterMismatch(error: text) { return ServerFailure(address: address, cause: .otherCluster(other)) }
    // Nomad's servers do not check cluster IDs, so an unfamiliar server that does not know this node is assumed to be
    // of another cluster. A nomadd server of our own cluster would have put the cluster ID in its error.
    let isOtherCluster =
      core.status.isRegistered && HeartbeatRound.Kind.heartbeat.isFinal(text) && !core.isKnown(address)
      && !isRedirected(to: address, core) && core.hasTasks
      && (core.persisted.cluster.isEmpty || !text.contains(core.persisted.cluster))
    return ServerFailure(address: address, cause: isOtherCluster ? .otherCluster(nil) : .refusal(text))
  }

  /// Records the cluster of a server that has accepted the node. Nomad's servers send no cluster ID.
  mutating func recordCluster(of response: NodeUpdateResponse, at address: SocketAddress, _ core: inout ClientCore) {
    let known = core.persisted
    core.persisted.cluster = response.cluster.isEmpty ? wantedCluster(at: address, core) : response.cluster
    if !response.raftCluster.isEmpty || core.persisted.cluster != known.cluster {
      core.persisted.move(toRaftCluster: response.raftCluster)
    }
    failingSince = nil
    secretRefusals = 0
    core.persisted.isLockedOut = false
    core.persisted.joinedThrough = core.configuredEntries
    redirection = nil
    core.persisted.acceptedAs = core.hostSignature
    core.persisted.isRefused = false
    if known != core.persisted { core.emit(.persistedStateChanged) }
  }

  /// Whether no server has accepted the node for longer than an election takes.
  func hasLostServers(_ core: ClientCore) -> Bool {
    failingSince.map { core.now - $0 >= Self.electionGracePeriod } ?? false
  }

  /// Whether `other` was recovered from the client's cluster, as far as the client can tell.
  func isRecovery(_ other: ClusterMismatch, _ core: ClientCore) -> Bool {
    other.cluster == core.persisted.cluster && !isPredecessor(other, core)
  }

  /// Whether the client's cluster was recovered from `other`. A Raft cluster ID holds a generation that grows with each
  /// recovery. Two recoveries can have the same one, so the client also recognizes the clusters that it has left, and
  /// the never recovered one, whose Raft cluster ID equals its cluster ID.
  private func isPredecessor(_ other: ClusterMismatch, _ core: ClientCore) -> Bool {
    guard other.cluster == core.persisted.cluster else { return false }
    return RecoveryGeneration(of: other.raftCluster) < RecoveryGeneration(of: core.persisted.raftCluster)
      || other.raftCluster == other.cluster || core.persisted.formerRaftClusters.contains(other.raftCluster)
  }

  /// Call it after a round in which no server accepted the node. Returns true if the client moves to another cluster
  /// that responded.
  mutating func followSuccessor(among failures: [ServerFailure], _ core: inout ClientCore, _ effects: inout Effects)
    -> Bool
  {
    guard !core.persisted.cluster.isEmpty else { return false }
    let mayBeAlive = failures.contains { if case .refusal = $0.cause { true } else { false } }
    for failure in failures {
      guard case .otherCluster(let other?) = failure.cause,
        let reason = reasonToChangeCluster(other, at: failure.address, mayBeAlive: mayBeAlive, core)
          ?? (mayBeAlive ? nil : reasonToFollowConfiguration(to: other, failures, core))
      else { continue }
      let hasSameState = other.cluster == core.persisted.cluster
      let from = hasSameState ? core.persisted.raftCluster : core.persisted.cluster
      effects.log.log(
        .warn, ClientCore.logModule, "moving to another cluster",
        ["why": reason, "from": from, "to": hasSameState ? other.raftCluster : other.cluster])
      core.persisted.cluster = other.cluster
      core.persisted.move(toRaftCluster: other.raftCluster)
      core.emit(.persistedStateChanged)
      core.servers.forgetFailures()
      return true
    }
    return false
  }

  /// Nil unless the client has no tasks, and every configured entry leads to `other` and none to a server of its own.
  private func reasonToFollowConfiguration(
    to other: ClusterMismatch, _ failures: [ServerFailure], _ core: ClientCore
  ) -> String? {
    guard !core.hasTasks, hasLostServers(core), !isPredecessor(other, core), !core.configuration.has(.staysWithoutTasks)
    else { return nil }
    var leadsToOther: [SocketAddress: Bool] = [:]
    for failure in failures {
      if case .otherCluster(let found) = failure.cause {
        leadsToOther[failure.address] = found?.cluster == other.cluster
      }
    }
    let entries =
      core.configuration.servers.map { [$0] }
      + core.configuration.serverNames.map { name in resolved.first { $0.name == name }?.addresses ?? [] }
    let haveAllMoved = entries.allSatisfy { addresses in
      addresses.contains { leadsToOther[$0] == true || other.servers.contains($0) }
        && addresses.allSatisfy { leadsToOther[$0] ?? !core.isKnown($0) }
    }
    return haveAllMoved && !entries.isEmpty ? "it has no tasks, and its configured servers are now that cluster's" : nil
  }

  /// Nil if the client stays. `mayBeAlive` is true if a server that may belong to the client's own cluster has
  /// responded.
  private func reasonToChangeCluster(
    _ other: ClusterMismatch, at address: SocketAddress, mayBeAlive: Bool, _ core: ClientCore
  )
    -> String?
  {
    if isRecovery(other, core), !mayBeAlive || hasLostServers(core) {
      return "it was recovered from this client's cluster"
    }
    if isRedirected(to: address, core) { return mayBeAlive ? nil : "the operator named its servers" }
    // A restore gives the same servers the cluster ID of the snapshot. Wiped ones may yet get the client's tasks back.
    let isRestored = !other.raftCluster.isEmpty && other.raftCluster == core.persisted.raftCluster
    guard other.cluster == core.persisted.cluster || isRestored || !core.hasTasks else { return nil }
    var otherServers = other.servers
    if isPredecessor(other, core) {
      // Lost servers that restart still list the recovered server, so it counts only if it follows their leader. The
      // responding address proves less, since a load balancer gives all servers the same address.
      otherServers.removeAll(where: other.absent.contains)
    }
    // Without most of its addresses, the old cluster cannot have a quorum.
    let hasTakenOver = core.persisted.servers.count(where: otherServers.contains) * 2 > core.persisted.servers.count
    return hasTakenOver ? "it has the addresses of this client's servers" : nil
  }
}
