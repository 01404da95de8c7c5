import Raft
import Wire

/// How the Raft configuration follows gossip, one change at a time.
///
/// A server is identified by its ID, not by its address. A server is not removed as departed while a live member has
/// its ID, and if two live servers claim one address, neither is changed until one of them is gone. So the plan
/// converges: no step undoes an earlier one. No step is taken after which the voters that answer are too few.
struct ConfigurationPlan {
  struct Step: Hashable {
    var change: RaftConfigurationChange
    var reason: String
    /// The claims that the servers involved must confirm before the step is taken.
    var claims: [IdentityClaim] = []
  }

  /// Gossip alone adds a non-voter, and each costs the leader a connection and a copy of the log.
  static let nonvotersMax = 64

  var configuration: RaftConfiguration
  /// Raft ID of the leader, which never removes itself.
  var own: String
  /// The servers of the region that belong to no other cluster, in any state, sorted by name.
  var members: [ServerEntry]
  /// Servers that left or were reaped, and that `members` may lack.
  var departed: [ServerEntry] = []
  /// Servers of another cluster. If such a server was added before it had a cluster, it must be removed again.
  var inOtherCluster: [ServerEntry] = []
  /// Where `configuration` is in the log.
  var configurationIndex = LogIndex.none
  /// Steps to skip, because the servers involved contradicted gossip when they were asked.
  var refused: Set<Step> = []
  /// The IDs of the servers that have not answered the leader lately.
  var silent: Set<String> = []
  /// A bug that only tests inject: addresses count as identities, so one step undoes another.
  var trustsAddresses = false
  /// A bug that only tests inject: the voter whose address another has taken is removed, whatever that costs.
  var evictsVoters = false

  /// What to change next, if anything.
  var next: Step? {
    let duplicates = duplicateIDs
    for member in members where member.status == .alive && !duplicates.contains(member.id) {
      if let step = admission(of: member), isPossible(step) { return step }
    }
    for member in members.filter({ $0.status == .left }) + departed {
      if let step = removal(of: member), isPossible(step) { return step }
    }
    for member in inOtherCluster {
      if let step = otherClusterRemoval(of: member), isPossible(step) { return step }
    }
    return nil
  }

  private func isPossible(_ step: Step) -> Bool {
    guard !refused.contains(step) else { return false }
    var voters = configuration.servers.filter(\.isVoter).map(\.id)
    switch step.change {
    case .addVoter, .addNonvoter, .swapAddresses: return true
    case .remove(let id), .demote(let id): voters.removeAll { $0 == id }
    }
    return evictsVoters || voters.count { !silent.contains($0) } > voters.count / 2
  }

  /// The IDs that several live members claim. Such a server is neither added to the configuration nor changed there.
  private var duplicateIDs: Set<String> {
    var names: [String: String] = [:]
    var duplicates: Set<String> = []
    // Members without an `id` tag all have this placeholder, so it is no sign of a duplicate.
    for member in members where member.status == .alive && member.id != "unknown" {
      if let other = names.updateValue(member.gossipName, forKey: member.id), other != member.gossipName {
        duplicates.insert(member.id)
      }
    }
    return duplicates
  }

  /// The step that brings a live member nearer to its place in the configuration.
  private func admission(of member: ServerEntry) -> Step? {
    let id = member.raftID
    let address = "\(member.address)"
    let known = configuration.server(id: id)
    guard let holder = configuration.server(address: address) else {
      return known.map { move(of: member, from: $0) } ?? addition(of: member)
    }
    guard holder.id != id, mayTakeAddress(of: holder, member) else { return nil }
    if let known, keepsPlace(holder) {
      var step = move(of: member, from: known)
      step.change = .swapAddresses(id: id, with: holder.id)
      return step
    }
    return Step(
      change: .remove(id: holder.id), reason: "removed server with duplicate address: \(address)",
      claims: [IdentityClaim(id: id, address: address, expectation: .isThere)])
  }

  /// The same server with a new address is changed in place, so that it keeps its vote.
  private func move(of member: ServerEntry, from known: RaftServer) -> Step {
    let moved = RaftServer(id: known.id, address: "\(member.address)", suffrage: known.suffrage)
    return Step(
      change: known.isVoter ? .addVoter(moved) : .addNonvoter(moved),
      reason: "server \(member.gossipName) moved to \(moved.address)",
      claims: known.id == own ? [] : claims(of: member, movedFrom: known.address))
  }

  /// Whether a server whose address a moved one has taken stays, under the address that has become free. It runs
  /// elsewhere, or may return elsewhere, and then its vote is needed.
  private func keepsPlace(_ holder: RaftServer) -> Bool {
    // Under Raft protocol 2 the address is the ID.
    if holder.id == holder.address || evictsVoters { return false }
    // Of two voters, a lost one is represented by whoever answers at its address (`RaftMachine.isFromReplacement`).
    return !holder.isVoter || configuration.voterCount > 2 || owner(of: holder.id) != nil
  }

  private func addition(of member: ServerEntry) -> Step? {
    let id = member.raftID
    let address = "\(member.address)"
    guard configuration.hasRoomForNonvoter else { return nil }
    // Two servers that each bootstrap alone may have created separate clusters, whose logs must not mix. A Nomad server
    // cannot say which cluster it belongs to, so it is not added if both it and another member have the tag
    // `bootstrap`.
    let alsoBootstraps = { (other: ServerEntry) in other.bootstrapsAlone && other.gossipName != member.gossipName }
    if member.bootstrapsAlone, member.isNomad, members.contains(where: alsoBootstraps) { return nil }
    // Autopilot promotes the server when it has been healthy for a while.
    var step = Step(
      change: .addNonvoter(RaftServer(id: id, address: address, suffrage: .nonvoter)),
      reason: "adding server \(member.gossipName) as non-voter")
    // A sole voter elects itself even from a disk that predates the cluster's growth. To detect that, the member must
    // confirm that it has no newer configuration than ours.
    if configuration.voterCount == 1, !member.cluster.isEmpty {
      let expectation = IdentityClaim.Expectation.isNotAhead(of: configurationIndex, cluster: member.cluster)
      step.claims = [IdentityClaim(id: id, address: address, expectation: expectation)]
    }
    return step
  }

  private func claims(of member: ServerEntry, movedFrom old: String) -> [IdentityClaim] {
    let address = "\(member.address)"
    let isTaken = members.contains { $0.status == .alive && "\($0.address)" == old }
    return [
      IdentityClaim(id: member.raftID, address: address, expectation: .isThere),
      IdentityClaim(id: member.raftID, address: old, expectation: .isGone(to: address, isTaken: isTaken)),
    ]
  }

  /// Whether `holder`, which has the address in the Raft configuration, must give it up for `member`, which has it in
  /// gossip.
  private func mayTakeAddress(of holder: RaftServer, _ member: ServerEntry) -> Bool {
    guard holder.id != own else { return false }
    guard !trustsAddresses, let owner = owner(of: holder.id) else { return true }
    // If both are alive at the same address, gossip will soon declare one of them dead. If the holder is alive
    // elsewhere, its own move frees the address. Only servers that have swapped addresses would wait for each other
    // forever.
    return owner.address != member.address && isInAddressCycle(member)
  }

  /// Whether the member is in a ring of servers of which each has moved to the next one's configured address.
  private func isInAddressCycle(_ member: ServerEntry) -> Bool {
    var next = member
    for _ in configuration.servers {
      guard let holder = configuration.server(address: "\(next.address)"), holder.id != next.raftID,
        let owner = owner(of: holder.id)
      else { return false }
      if owner.gossipName == member.gossipName { return true }
      next = owner
    }
    return false
  }

  /// The live gossip member for this server.
  private func owner(of id: String) -> ServerEntry? {
    members.first { $0.raftID == id && ($0.status == .alive || $0.status == .leaving) }
  }

  private func otherClusterRemoval(of member: ServerEntry) -> Step? {
    guard let server = configuration.server(id: member.raftID) else { return nil }
    return Step(
      change: .remove(id: server.id), reason: "removing server \(member.gossipName), which belongs to another cluster",
      claims: [IdentityClaim(id: server.id, address: server.address, expectation: .belongs(to: member.cluster))])
  }

  /// The step that removes a server that has left. The server is matched by its Raft ID, since its address may be
  /// reused.
  private func removal(of member: ServerEntry) -> Step? {
    // A server that was added under Raft protocol 2 has its address as its ID, even if it speaks protocol 3 now.
    let address = "\(member.address)"
    let old = trustsAddresses ? configuration.server(address: address) : configuration.server(id: address)
    guard let server = configuration.server(id: member.raftID) ?? old, server.id != own,
      trustsAddresses || !members.contains(where: { $0.raftID == server.id && $0.status != .left })
    else { return nil }
    return Step(
      change: .remove(id: server.id), reason: "removing server by ID: \(server.id) (\(member.gossipName))",
      claims: [IdentityClaim(id: server.id, address: server.address, expectation: .isGone(to: "", isTaken: true))])
  }
}

extension RaftConfiguration {
  var hasRoomForNonvoter: Bool { servers.count - voterCount < ConfigurationPlan.nonvotersMax }

  /// One of the `departed` members, by gossip name, for each server of this configuration. The others remove no server.
  func removable(among departed: [String: ServerEntry]) -> [String: ServerEntry] {
    var seen: Set<String> = []
    var kept: [String: ServerEntry] = [:]
    for (name, entry) in departed.sorted(by: { $0.key < $1.key }) {
      guard let peer = server(id: entry.raftID) ?? server(id: "\(entry.address)") else { continue }
      if seen.insert(peer.id).inserted { kept[name] = entry }
    }
    return kept
  }
}
