import Base
import RPC
import Raft
import Region
import State
import Wire

/// Operator commands and queries served by the leader.
struct OperatorService: Service {
  /// Callers that wait for the end of a leadership transfer.
  private var transfers: [(caller: CallerID, target: RaftServer)] = []
  /// Leadership is gone, and until then these callers wait for the name of the new leader.
  private var transferDue: Instant?

  func deadline(_ core: borrowing ServerCore) -> Instant? { transferDue }

  /// A server of the Raft configuration, by its ID or else by its address.
  private struct PeerRequest: Record {
    var address = ""
    var id = ""

    mutating func declare(_ field: inout Fields) {
      field("Address", &address)
      field("ID", &id)
    }
  }

  static func autopilot(_ request: borrowing Request, _ core: borrowing ServerCore) -> Reading {
    Reading(packing: { (core.replica.state.autopilot ?? core.configuration.region.autopilot).pack(into: &$0) })
  }

  /// The reply is a bare bool: whether the check-and-set succeeded.
  static func setAutopilot(_ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects) throws {
    let entry = try core.replica.state.prepareAutopilot(request.body)
    core.propose(entry, .made { entry, _ in entry.isChecked }, request.caller, &effects)
  }

  static func setScheduler(_ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects) throws {
    let answer = ProposalAnswer.made { entry, _ in
      EncodedFields { field in
        field.derived("Index", entry.index)
        field.derived("Updated", entry.isChecked)
      }
    }
    core.propose(try core.replica.state.prepareScheduler(request.body), answer, request.caller, &effects)
  }

  static func scheduler(_ query: StateQuery) -> Reading {
    Reading(topic: .scheduler, index: query.state.scheduler?.modifyIndex ?? 0) { meta in
      var out: [UInt8] = []
      query.state.packScheduler(meta, into: &out)
      return out
    }
  }

  static func raftConfiguration(_ request: borrowing Request, _ core: borrowing ServerCore) -> Reading {
    Reading(packing: { packRaftConfiguration(core, into: &$0) })
  }

  private static func packRaftConfiguration(_ core: borrowing ServerCore, into out: inout [UInt8]) {
    let servers = core.region.raft.configuration.servers
    let leader = core.region.raft.leader
    out.packMapHeader(2)
    out.pack("Index" as StaticString)
    out.pack(unsigned: 0)
    out.pack("Servers" as StaticString)
    out.packArrayHeader(servers.count)
    for server in servers {
      let entry = core.region.directory.local.first { "\($0.address)" == server.address }
      out.packMapHeader(6)
      out.pack("Address" as StaticString)
      out.pack(server.address)
      out.pack("ID" as StaticString)
      out.pack(server.id)
      out.pack("Leader" as StaticString)
      out.pack(server.address == leader?.address)
      out.pack("Node" as StaticString)
      out.pack(entry?.gossipName ?? "(unknown)")
      out.pack("RaftProtocol" as StaticString)
      out.pack(entry.map { "\($0.raftVersion)" } ?? "unknown")
      out.pack("Voter" as StaticString)
      out.pack(server.isVoter)
    }
  }

  /// `Operator.RaftRemovePeerByID` and `RaftRemovePeerByAddress`.
  static func removePeer(_ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects) throws {
    let (caller, peer) = (request.caller, try request.decoded(as: PeerRequest.self))
    let isByID = request.method == .operatorRaftRemovePeerByID
    let known = core.region.raft.configuration.servers.first { isByID ? $0.id == peer.id : $0.address == peer.address }
    guard let known else {
      let what = isByID ? "id \"\(peer.id)\"" : "address \"\(peer.address)\""
      throw RequestError.refused("\(what) was not found in the Raft configuration")
    }
    do throws(RaftError) {
      let index = try core.region.raft.changeConfiguration(
        .remove(id: known.id), at: core.now.instant, effects: &effects)
      core.requests.proposals[index] = RequestTable.Proposal(caller: caller, answer: .made { _, _ in EncodedFields() })
      effects.log.log(.warn, "nomad", "removed Raft peer", ["peer-id": known.id, "peer-address": known.address])
    } catch {
      core.fail(caller, error.text, &effects)
    }
  }

  // MARK: Leadership transfer

  mutating func transferLeadership(
    _ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects
  ) throws {
    let (caller, peer) = (request.caller, try request.decoded(as: PeerRequest.self))
    let (id, address) = (peer.id, peer.address)
    let target = core.region.raft.configuration.servers.first {
      (!id.isEmpty && $0.id == id) || (!address.isEmpty && $0.address == address)
    }
    guard let target else {
      let what = id.isEmpty ? "address \"\(address)\"" : "id \"\(id)\""
      return core.fail(
        caller, RPCErrorText.coded(400, "\(what) was not found in the Raft configuration"), &effects)
    }
    guard target.isVoter else {
      return core.fail(
        caller, RPCErrorText.coded(400, "cannot transfer leadership to \(target.id): not a voter"), &effects)
    }
    if target.id == core.configuration.region.raftID {
      return Self.respond(caller, to: target, isNoop: true, &core, &effects)
    }
    do throws(RaftError) {
      try core.region.raft.transferLeadership(to: target.id, at: core.now.instant, effects: &effects)
      transfers.append((caller, target))
      core.region.isTransferWanted = true
    } catch {
      core.fail(caller, error.text, &effects)
    }
  }

  /// Raft has given up on a transfer. If leadership is gone, an election is in progress, and the callers wait for the
  /// result.
  mutating func transferEnded(_ core: inout ServerCore, _ effects: inout Effects) {
    if core.region.raft.role == .leader {
      effects.log.log(.warn, "nomad.raft", "leadership transfer timed out")
      failTransfers(&core, &effects)
    } else if !transfers.isEmpty {
      transferDue = core.now.instant + ServerCore.leaderHold
      leaderChanged(&core, &effects)
    }
  }

  /// The new leader is known: the one that was asked for, or another.
  mutating func leaderChanged(_ core: inout ServerCore, _ effects: inout Effects) {
    guard !transfers.isEmpty, core.region.raft.role != .leader, let leader = core.region.raft.leader else { return }
    for (caller, target) in takeTransfers(&core) {
      if target.address == leader.address {
        Self.respond(caller, to: target, isNoop: false, &core, &effects)
      } else {
        core.fail(caller, "leadership transfer failed: \(leader.address) was elected instead", &effects)
      }
    }
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    failTransfers(&core, &effects)
  }

  private mutating func failTransfers(_ core: inout ServerCore, _ effects: inout Effects) {
    for (caller, _) in takeTransfers(&core) { core.fail(caller, "leadership transfer timeout", &effects) }
  }

  private mutating func takeTransfers(_ core: inout ServerCore) -> [(caller: CallerID, target: RaftServer)] {
    defer {
      transfers = []
      transferDue = nil
      core.region.isTransferWanted = false
    }
    return transfers
  }

  private static func respond(
    _ caller: CallerID, to target: RaftServer, isNoop: Bool, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    let configuration = core.configuration.region
    let own = RaftServer(id: configuration.raftID, address: "\(configuration.raftAddress)")
    core.respond(caller, &effects) { out in
      out.packMapHeader(5)
      for (key, server) in [("From", own), ("To", target)] {
        out.pack(key)
        out.packMapHeader(2)
        out.pack("Address" as StaticString)
        out.pack(server.address)
        out.pack("ID" as StaticString)
        out.pack(server.id)
      }
      out.pack("Noop" as StaticString)
      out.pack(isNoop)
      out.pack("Err" as StaticString)
      out.packNil()
      out.pack("Index" as StaticString)
      out.pack(unsigned: 0)
    }
  }

  // MARK: Health

  static func health(_ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects) {
    let reply = packedHealth(core)
    core.respond(request.caller, &effects) { $0 += reply }
  }

  private static func packedHealth(_ core: borrowing ServerCore) -> [UInt8] {
    let health = core.region.serverHealth
    let summary = core.region.autopilotSummary
    var out: [UInt8] = []
    out.packMapHeader(5)
    out.pack("FailureTolerance" as StaticString)
    out.pack(signed: Int64(summary.failureTolerance))
    out.pack("Healthy" as StaticString)
    out.pack(summary.isHealthy)
    out.pack("Leader" as StaticString)
    out.pack(core.configuration.region.raftID)
    out.pack("Servers" as StaticString)
    out.packArrayHeader(health.count)
    for one in health { pack(one, lastTerm: core.region.raft.lastLogTerm, at: core.now, into: &out) }
    out.pack("Voters" as StaticString)
    out.pack(health.filter(\.server.isVoter).map(\.server.id))
    return out
  }

  private static func pack(_ one: ServerHealth, lastTerm: Term, at now: Moment, into out: inout [UInt8]) {
    let status: Int64
    switch one.entry?.status {
    case .alive: status = 1
    case .leaving: status = 2
    case .left: status = 3
    case .failed: status = 4
    case nil: status = 0
    }
    let since = one.stableSince.map {
      WallTime(unixNanoseconds: now.wall.unixNanoseconds - (now.instant - $0).nanoseconds)
    }
    out.packMapHeader(12)
    out.pack("Address" as StaticString)
    out.pack(one.server.address)
    out.pack("Healthy" as StaticString)
    out.pack(one.isHealthy)
    out.pack("ID" as StaticString)
    out.pack(one.server.id)
    out.pack("LastContact" as StaticString)
    out.pack(one.lastContact)
    out.pack("LastIndex" as StaticString)
    out.pack(unsigned: one.lastIndex.value)
    out.pack("LastTerm" as StaticString)
    out.pack(unsigned: lastTerm.value)
    out.pack("Leader" as StaticString)
    out.pack(one.isLeader)
    out.pack("Name" as StaticString)
    out.pack(one.entry?.gossipName ?? "(unknown)")
    out.pack("SerfStatus" as StaticString)
    out.pack(signed: status)
    out.pack("StableSince" as StaticString)
    out.pack(since.map { GoTime($0) } ?? .zero)
    out.pack("Version" as StaticString)
    out.pack(one.entry?.build ?? "")
    out.pack("Voter" as StaticString)
    out.pack(one.server.isVoter)
  }
}
