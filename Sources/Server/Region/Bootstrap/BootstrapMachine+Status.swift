import Base

extension BootstrapMachine {
  /// Whether this server may propose now, and if not, why. The quorum report shows it until there is a first leader.
  public enum BootstrapStatus: Hashable, Sendable {
    case ready
    /// `bootstrap_expect` is not set: a leader has to add this server.
    case waitsForLeader
    case tooFew(have: Int, need: Int)
    /// No join address has answered yet.
    case notJoined
    /// These servers have another `bootstrap_expect`, or bootstrap alone.
    case conflicting(names: [String])
    /// Enough known servers are unreachable that they could form another first quorum.
    case tooManyOutside(names: [String], joinAddresses: Int)
    /// A Nomad server is among the peers: it writes the first configuration under its own rules.
    case leftToPeer(name: String)
    /// Gossip shows a server that belongs to a cluster, whose leader will add this server.
    case joinsCluster(name: String)
    /// This server has met a cluster that is now out of sight, and must not replace it by an empty one.
    case metCluster
    case finished
  }

  /// Whether this server could propose the first configuration now, or what it waits for.
  public var bootstrapStatus: BootstrapStatus {
    if phase == .done { return .finished }
    if configuration.expect == 0 || !configuration.isVoter { return .waitsForLeader }
    if let member = view.peers.first(where: { $0.isAlive && $0.isEstablished }) {
      return .joinsCluster(name: member.name)
    }
    if !record.metCluster.isEmpty, !view.isForced { return .metCluster }
    let conflicting = view.peers.filter(conflicts)
    if !conflicting.isEmpty { return .conflicting(names: conflicting.map(\.name)) }
    let present = candidates.count + 1
    if configuration.expect > 1,
      let nomadPeer = view.peers.first(where: { $0.isAlive && !$0.supportsBootstrapRPC && $0.expect != 0 })
    {
      let all = view.peers.count { $0.isAlive && $0.isVoter } + 1
      return all < configuration.expect
        ? .tooFew(have: all, need: configuration.expect) : .leftToPeer(name: nomadPeer.name)
    }
    if present < configuration.expect { return .tooFew(have: present, need: configuration.expect) }
    if view.isForced { return .ready }
    if !view.hasSynced { return .notJoined }
    let outside = view.peers.filter { !$0.isAlive && mayFormOtherQuorum($0) }
    if outside.count + view.unreachedJoinAddresses >= configuration.expect {
      return .tooManyOutside(names: outside.map(\.name), joinAddresses: view.unreachedJoinAddresses)
    }
    return .ready
  }

  /// What `bootstrapStatus` would be after `nomad server bootstrap`.
  var forcedStatus: BootstrapStatus {
    var forced = self
    forced.view.isForced = true
    return forced.bootstrapStatus
  }

  /// Whether the peer's bootstrap settings prevent this server from bootstrapping. Different `bootstrap_expect` values
  /// normally conflict. But a nomadd server that expects 1 waits only for peers that are numerous enough to form their
  /// own cluster; otherwise it bootstraps alone and adds them.
  private func conflicts(with peer: BootstrapView.Peer) -> Bool {
    if peer.bootstrapsAlone { return peer.isAlive || !view.isForced }
    if peer.expect == 0 || peer.expect == configuration.expect { return false }
    if configuration.expect > 1 { return peer.expect > 1 || !peer.supportsBootstrapRPC }
    return view.peers.count { $0.isAlive && $0.isVoter && $0.expect == peer.expect } >= peer.expect
  }

  /// Whether the peer could be part of another first quorum. With `bootstrap_expect = 1`, peers that only wait to be
  /// added do not count.
  private func mayFormOtherQuorum(_ peer: BootstrapView.Peer) -> Bool {
    peer.isVoter && (configuration.expect != 1 || peer.expect == 1 || peer.isEstablished)
  }

  /// Alive voters that can be asked for a promise, without the local server. Voters without `bootstrap_expect` count,
  /// although they never propose.
  var candidates: [BootstrapView.Peer] {
    view.peers.filter {
      $0.isAlive && $0.isVoter && $0.supportsBootstrapRPC
        && ($0.expect == configuration.expect || ($0.expect == 0 && configuration.expect > 1))
    }
  }

  /// How many voters this server knows of that are not in `servers`; each might be part of another first quorum.
  func countVotersOutside(of servers: [BootstrapServer], isForced: Bool) -> Int {
    let members = Set(servers.map(\.id))
    let known = view.peers.count {
      mayFormOtherQuorum($0) && !members.contains($0.server.id) && ($0.isAlive || !isForced)
    }
    return known + (isForced ? 0 : view.unreachedJoinAddresses)
  }

  /// When this server may propose. Servers take turns in the order of their IDs, so that proposals seldom collide.
  /// Safety does not depend on this.
  var proposalInstant: Instant? {
    guard phase == .idle, bootstrapStatus == .ready, let since = eligibleSince else { return nil }
    let before = candidates.count { $0.expect != 0 && $0.server.id < configuration.own.id }
    return max(nextAttempt, since + Self.proposalStagger * timeoutMultiplier * before)
  }
}
