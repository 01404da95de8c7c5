import Base
import Flags
import HTTP

/// `nomad server remove`: takes a lost server out of gossip, Raft and the clients' lists in one step. Not in Nomad's
/// CLI; it only uses requests that every Nomad server answers.
enum RemoveCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["server", "remove"], synopsis: "Remove a lost server from gossip, Raft and the clients' lists",
      usage: "[options] <server>",
      help: "Takes the server's name, ID or address. A live server is not removed; use\n"
        + "nomad server leave instead. Not in HashiCorp's Nomad CLI.",
      options: [
        Option(.dryRun, help: "Show what would be done, without doing it."),
        Option(.force, help: "Remove the server even if the remaining servers have no quorum."),
      ], run: run)
  }

  /// How many times to check the Raft configuration before giving up.
  private static let attemptsMax = 50

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <server>") }
    guard let client = call.client() else { return 1 }
    return remove(named: call.arguments[0], client, call)
  }

  static func remove(named name: String, _ client: APIClient, _ call: Invocation) -> Int32 {
    call.attempt("Error removing server \(name)") {
      let members = try client.get("/v1/agent/members", as: MembersView.self).members
      let peers = try client.get("/v1/operator/raft/configuration", [("stale", "")], as: RaftConfigurationView.self)
        .servers
      let member = ServerCommands.member(name, of: members)
      // Never remove a live server from Raft, even if a lost server had the same name or address before.
      let aliveIDs = members.filter { $0.status == "alive" }.map { $0.tags.id }
      let peer = peer(name, member, peers.filter { !aliveIDs.contains($0.id) })
      guard member != nil || peer != nil else {
        return call.fail("No server has the name, ID or address \"\(name)\"")
      }
      if let member, let current = renamedMember(of: member, in: members, peers) {
        call.console.print(
          "\(member.name) is a former name of \(current.name): both have the ID "
            + "\(member.tags.id). It is the same server, and nothing is to be done.")
        return 0
      }
      if let member, aliveIDs.count(where: { $0 == member.tags.id }) > 1 {
        return call.fail(
          "\(member.name) has the same ID as another server that is alive, and was not removed. A former name "
            + "of a server goes away by itself; on a copy of one, run 'nomadd join'")
      }
      if let member, member.status == "alive" {
        return call.fail(
          "\(member.name) is alive and was not removed; if it is meant to go for good, "
            + "run 'nomad server leave' on its own host"
        )
      }
      if let quorumError = quorumError(removing: peer, peers, members), !call.flags.bool(.force) {
        return call.fail(quorumError)
      }
      return try remove(member, peer, client, call)
    }
  }

  /// The live member that is the same server as `member` under another name.
  private static func renamedMember(of member: MemberView, in members: [MemberView], _ peers: [RaftPeerView])
    -> MemberView?
  {
    let id = member.tags.id
    guard !id.isEmpty else { return nil }
    // Gossip takes a while to mark the old name as failed, but the Raft configuration already has the current name.
    let current = peers.first { $0.id == id }?.node ?? ""
    return members.first { other in
      other.name != member.name && other.status == "alive"
        && other.tags.id == id && (member.status != "alive" || other.name == current)
    }
  }

  private static func peer(_ name: String, _ member: MemberView?, _ peers: [RaftPeerView]) -> RaftPeerView? {
    let id = member.map { $0.tags.id } ?? ""
    return peers.first { peer in
      [peer.id, peer.address, peer.node].contains(name)
        || (!id.isEmpty && peer.id == id)
        || (member != nil && peer.node == member?.name)
    }
  }

  /// Checks that the remaining voters are a quorum: without one, no removal can be committed.
  private static func quorumError(
    removing peer: RaftPeerView?, _ peers: [RaftPeerView], _ members: [MemberView]
  ) -> String? {
    guard let peer, peer.voter else { return nil }
    let staying = peers.filter { $0.voter && $0.id != peer.id }
    let alive = staying.filter { one in
      members.contains { $0.status == "alive" && $0.name == one.node }
    }
    if staying.isEmpty { return "It is the only voter; removing it would leave no cluster" }
    guard alive.count < peers.count(where: { $0.voter }) / 2 + 1 else { return nil }
    return "only \(alive.count) of \(staying.count + 1) voters are alive, which is not a quorum: start other servers "
      + "before removing one"
  }

  private static func remove(
    _ member: MemberView?, _ peer: RaftPeerView?, _ client: APIClient, _ call: Invocation
  ) throws(ClientError) -> Int32 {
    let isDryRun = call.flags.bool(.dryRun)
    func report(_ text: String) { call.console.print((isDryRun ? "would be " : "") + text) }
    if let member {
      let name = member.name
      if !isDryRun { try client.put("/v1/agent/force-leave", [("node", name), ("prune", "1")]) }
      report("removed from gossip: \(name) (\(member.status))")
    } else {
      call.console.print("not in gossip")
    }
    guard let peer else {
      call.console.print("not in Raft")
      return 0
    }
    if !isDryRun, try !removePeer(peer.id, client) {
      return call.fail("\(peer.id) is still in Raft; try again, or use nomad operator raft remove-peer")
    }
    report("removed from Raft: \(peer.id) (\(peer.address))")
    report("removed from the clients' lists: nomadd clients immediately, others at their next heartbeat")
    return 0
  }

  /// Waits for the leader to remove the peer after it left gossip, and removes it explicitly if that takes too long.
  private static func removePeer(_ id: String, _ client: APIClient) throws(ClientError) -> Bool {
    for attempt in 0..<attemptsMax {
      let peers = try client.get("/v1/operator/raft/configuration", as: RaftConfigurationView.self).servers
      guard peers.contains(where: { $0.id == id }) else { return true }
      if attempt == attemptsMax / 2 { _ = try client.sendUnchecked("DELETE", "/v1/operator/raft/peer", [("id", id)]) }
      sleepBriefly()
    }
    return false
  }
}
