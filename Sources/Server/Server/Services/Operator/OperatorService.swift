import Base
import RPC
import Raft
import Region
import State
import Wire
import Workload

/// Operator commands and queries served by the leader.
struct OperatorService: Service {
  /// Callers that wait for the end of a leadership transfer.
  private var transfers: [(caller: CallerID, target: RaftServer)] = []
  /// After leadership is lost, the callers wait until this time for the new leader to become known.
  private var transferDue: Instant?

  func deadline(_ core: ServerCore) -> Instant? { transferDue }

  static func autopilot(_ request: borrowing AuthorizedRequest, _ core: ServerCore) -> PreparedRead {
    PreparedRead(of: core.replica.state.autopilot ?? core.configuration.region.autopilot)
  }

  /// The reply is a bare bool: whether the check-and-set succeeded.
  static func setAutopilot(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    let entry = try core.replica.state.prepareAutopilot(request.body)
    core.propose(entry, .computedReply { entry, _ in entry.isChecked }, request.caller, &effects)
  }

  static func setScheduler(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    let answer = ProposalAnswer.computedReply { entry, _ in
      EncodedFields { field in
        field.derived("Index", entry.index)
        field.derived("Updated", entry.isChecked)
      }
    }
    core.propose(try core.replica.state.prepareScheduler(request.body), answer, request.caller, &effects)
  }

  static func scheduler(_ query: StateQuery) -> PreparedRead {
    PreparedRead(topic: .scheduler, index: query.state.scheduler?.modifyIndex ?? 0) { meta in
      var out: [UInt8] = []
      query.state.packScheduler(meta, into: &out)
      return out
    }
  }

  static func raftConfiguration(_ request: borrowing AuthorizedRequest, _ core: ServerCore) -> PreparedRead {
    var reply = RaftConfigurationReply()
    for server in core.region.raft.configuration.servers {
      let entry = core.region.directory.local.first { "\($0.address)" == server.address }
      var report = RaftServerReport()
      report.peer = RaftPeer(server)
      report.name = entry?.gossipName ?? "(unknown)"
      report.isLeader = server.address == core.region.raft.leader?.address
      report.isVoter = server.isVoter
      report.raftProtocol = entry.map { "\($0.raftVersion)" } ?? "unknown"
      reply.servers.append(report)
    }
    return PreparedRead(of: reply)
  }

  /// `Operator.UpgradeCheckVaultWorkloadIdentity`. Lists the jobs without a Vault identity, and the nodes older than
  /// 1.7.
  static func checkVaultUpgrade(_ query: StateQuery) -> PreparedRead {
    let state = query.state
    return PreparedRead(
      nil, index: max(1, state.lastIndex), isLong: state.isSlowToScan || state.nodeCount > LongList.length
    ) {
      var reply = VaultUpgradeReply()
      state.forEachJob { job in
        let lacksIdentity = job.groups.flatMap(\.tasks).contains { task in
          task.vault.map { vault in !task.identities.contains { $0.name == "vault_" + vault.cluster } } ?? false
        }
        if lacksIdentity { reply.jobs.append(JobStub(job, summary: nil, withMeta: false)) }
      }
      state.forEachNode { node in
        if let version = BuildNumber(node.version), let first = BuildNumber("1.7.0"), version >= first { return }
        reply.nodes.append(NodeStub(node, NodeStubFields()))
      }
      return EncodedFields(of: reply)
    }
  }

  /// `Operator.RaftRemovePeerByID` and `RaftRemovePeerByAddress`.
  static func removePeer(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    let caller = request.caller
    let peer = try request.decoded(as: RaftPeer.self)
    let isByID = request.method == .operatorRaftRemovePeerByID
    let known = core.region.raft.configuration.servers.first { isByID ? $0.id == peer.id : $0.address == peer.address }
    guard let known else {
      let what = isByID ? "id \"\(peer.id)\"" : "address \"\(peer.address)\""
      throw RequestError.refused("\(what) was not found in the Raft configuration")
    }
    do throws(RaftError) {
      let index = try core.region.raft.changeConfiguration(
        .remove(id: known.id), at: core.now.instant, effects: &effects)
      core.requests.proposals[index] = RequestTable.Proposal(
        caller: caller, answer: .computedReply { _, _ in EncodedFields() })
      effects.log.log(.warn, "nomad", "removed Raft peer", ["peer-id": known.id, "peer-address": known.address])
    } catch {
      core.fail(caller, error.text, &effects)
    }
  }

  // MARK: Leadership transfer

  mutating func transferLeadership(
    _ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects
  ) throws {
    let caller = request.caller
    let peer = try request.decoded(as: RaftPeer.self)
    let id = peer.id
    let address = peer.address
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
      return Self.respond(caller, to: target, &core, &effects)
    }
    do throws(RaftError) {
      try core.region.raft.transferLeadership(to: target.id, at: core.now.instant, effects: &effects)
      transfers.append((caller, target))
      core.region.hasPendingOperatorTransfer = true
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
      transferDue = core.now.instant + ServerCore.rpcHoldTimeout
      leaderChanged(&core, &effects)
    }
  }

  /// Answers the callers of a transfer once a new leader is known. The transfer has failed unless that is their target.
  mutating func leaderChanged(_ core: inout ServerCore, _ effects: inout Effects) {
    guard !transfers.isEmpty, core.region.raft.role != .leader, let leader = core.region.raft.leader else { return }
    for (caller, target) in takeTransfers(&core) {
      if target.address == leader.address {
        Self.respond(caller, to: target, &core, &effects)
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
      core.region.hasPendingOperatorTransfer = false
    }
    return transfers
  }

  private static func respond(
    _ caller: CallerID, to target: RaftServer, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    var reply = LeadershipTransferReply()
    reply.from = RaftPeer(id: core.configuration.region.raftID, address: "\(core.configuration.region.raftAddress)")
    reply.to = RaftPeer(target)
    core.respond(caller, &effects, with: reply)
  }

  // MARK: Health

  static func health(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) {
    let summary = core.region.autopilotSummary
    let term = core.region.raft.lastLogTerm
    let now = core.now
    var reply = ClusterHealthReply()
    reply.isHealthy = summary.isHealthy
    reply.failureTolerance = summary.failureTolerance
    reply.leader = core.configuration.region.raftID
    reply.servers = core.region.serverHealth.map { one in
      var report = ServerHealthReport()
      report.peer = RaftPeer(one.server)
      report.isVoter = one.server.isVoter
      report.isLeader = one.isLeader
      report.name = one.entry?.gossipName ?? "(unknown)"
      report.version = one.entry?.build ?? ""
      // The position in this array is Serf's number for the member status.
      report.status = [nil, .alive, .leaving, .left, .failed].firstIndex(of: one.entry?.status) ?? 0
      report.isHealthy = one.isHealthy
      report.lastContact = one.lastContact
      report.stableSince = one.stableSince.map { GoTime(now.wall - (now.instant - $0)) } ?? .zero
      report.lastIndex = one.lastIndex.value
      report.lastTerm = term.value
      return report
    }
    core.respond(request.caller, &effects, with: reply)
  }
}

extension RaftPeer {
  fileprivate init(_ server: RaftServer) { self.init(id: server.id, address: server.address) }
}
