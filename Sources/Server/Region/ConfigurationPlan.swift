import Raft
import Wire

/// How the Raft configuration follows gossip, one change at a time.
///
/// A server is identified by its ID, not by its address. A server is not removed as departed while a live member has
/// its ID, and if two live servers claim one address, neither is changed until one of them is gone. So the plan
/// converges: no step undoes an earlier one.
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
  /// A bug that only tests inject: addresses count as identities, so one step undoes another.
  var trustsAddresses = false

  /// What to change next, if anything.
  var next: Step? {
    let duplicates = duplicateIDs
    for member in members where member.status == .alive && !duplicates.contains(member.id) {
      if let step = admission(of: member), !refused.contains(step) { return step }
    }
    for member in members.filter({ $0.status == .left }) + departed {
      if let step = removal(of: member), !refused.contains(step) { return step }
    }
    for member in inOtherCluster {
      if let step = otherClusterRemoval(of: member), !refused.contains(step) { return step }
    }
    return nil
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

  private func admission(of member: ServerEntry) -> Step? {
    let id = member.raftID
    let address = "\(member.address)"
    let known = configuration.server(id: id)
    if known?.address == address { return nil }
    if let holder = configuration.server(address: address) {
      guard mayTakeAddress(of: holder, member) else { return nil }
      return Step(
        change: .remove(id: holder.id), reason: "removed server with duplicate address: \(address)",
        claims: [IdentityClaim(id: id, address: address, expectation: .isThere)])
    }
    if let known {
      // The same server with a new address: changed in place, so that it keeps its vote.
      let moved = RaftServer(id: id, address: address, suffrage: known.suffrage)
      return Step(
        change: known.isVoter ? .addVoter(moved) : .addNonvoter(moved),
        reason: "server \(member.gossipName) moved to \(address)",
        claims: id == own ? [] : claims(of: member, movedFrom: known.address))
    }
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

  /// Whether `holder`, which has the address in the Raft configuration, may be removed in favor of `member`, which has
  /// it in gossip.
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
