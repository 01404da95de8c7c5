import Base
import RPC
import Wire
import Workload

/// The blocking query for the list of this node's allocations, which a client keeps open at one server.
struct AllocationPoll: Sendable {
  /// What an answer means for the rest of the client.
  enum Outcome {
    case nothing
    /// `AllocationTable` has accepted the list. `isRolledBack` is true if the servers' state is older than before, as
    /// after a snapshot restore.
    case listed(isRolledBack: Bool)
    /// The list contradicts an earlier one, and the leader is being asked.
    case contradicted
    /// The servers have a different secret ID for this node.
    case secretMismatch
  }

  /// Not due while the node is not registered.
  private(set) var query = BlockingQuery(
    backoff: Backoff(minimum: ClientTiming.pollSpacing, maximum: ClientTiming.pollRetryMax))
  private var server: SocketAddress?
  private var startedAt = Instant.start
  /// A list contradicted the client's state, so only the leader's answer counts.
  private(set) var requiresLeader = false
  /// By allocation: the token for fetching the previous allocation's disk.
  private(set) var migrateTokens: NameMap<String> = [:]
  /// The epoch of the last `digest`. A server sends a new digest only if its own epoch differs.
  private var epoch = NodeDigest.noEpoch
  /// The node's secret when the servers last accepted the node.
  private var acceptedSecret: String?
  /// The server's summary of what it knows about this node, until `ClientMachine` takes it. The allocations' statuses
  /// have already been compared with it.
  var digest: (content: NodeDigest, isFirst: Bool)?
  var failure = FetchFailure()
  /// The last query failed because no server or leader was available. The next successful heartbeat retries it.
  private var awaitsHeartbeat = false

  /// Keeps the query at the server that receives the heartbeats, so that a client needs only one session.
  mutating func follow(to address: SocketAddress, _ core: inout ClientCore, _ effects: inout Effects) {
    guard core.configuration.watchesAllocations, core.status.isRegistered else { return }
    let soon = max(core.now, startedAt + ClientTiming.pollSpacing)
    defer { acceptedSecret = core.persisted.secretID }
    if let acceptedSecret, acceptedSecret != core.persisted.secretID {
      // A thief of the former secret may have registered services in this node's name, and a digest shows them.
      epoch = NodeDigest.noEpoch
      query.reset(nextAt: soon, &core, &effects)
    } else if query.call != nil {
      if server != address { query.reset(nextAt: soon, &core, &effects) }
    } else if query.nextAt == nil {
      query.nextAt = core.now
    } else if awaitsHeartbeat || server != address {
      query.nextAt = earliest(query.nextAt, soon)
    }
  }

  mutating func start(_ core: inout ClientCore, _ effects: inout Effects) {
    guard let address = core.servers.first else {
      query.nextAt = nil
      return
    }
    server = address
    startedAt = core.now
    var request = EncodedFields(of: NodeRequest(core.persisted.nodeID, secretID: core.persisted.secretID))
    // A follower may not know yet that the volume has been replaced.
    if !core.allocations.hasServerAnswered,
      core.allocations.machines.values.contains(where: { $0.startBarrier == .unconfirmedVolume })
    {
      requiresLeader = true
    }
    // The epoch is not sent to the leader, because it belongs to the server that is normally queried.
    if !requiresLeader { request.append(NodeDigest.epochField, epoch) }
    query.sendQuery(
      RPCMethod.nodeGetClientAllocations.name, core.queryOptions(allowStale: !requiresLeader),
      wait: ClientTiming.pollWait,
      for: .poll, &core, &effects
    ) { options, bytes in request.pack(with: options, into: &bytes) }
  }

  mutating func finish(
    _ answer: Answer, from address: SocketAddress, _ core: inout ClientCore, _ effects: inout Effects
  ) -> Outcome {
    var answer = answer
    if case .reply(let bytes) = answer {
      var reader = MessagePackReader(bytes.bytes)
      do throws(WireError) { return take(try AllocationList(&reader), &core, &effects) } catch {
        answer = .failure(.malformed, address)
      }
    }
    query.failed(at: core.now, using: &effects.random)
    awaitsHeartbeat = answer.isOutage || answer == .failure(.ended, address)
    failure.recordFailedFetch(by: answer, from: address, &core, &effects)
    effects.log.log(.debug, ClientCore.logModule, "error querying node allocations", ["error": answer.errorText])
    return answer.errorCode == .nodeSecretMismatch ? .secretMismatch : .nothing
  }

  mutating func stop(_ core: inout ClientCore, _ effects: inout Effects) {
    query.reset(&core, &effects)
    self = AllocationPoll()
  }

  private mutating func take(_ list: AllocationList, _ core: inout ClientCore, _ effects: inout Effects) -> Outcome {
    let index = list.meta.index
    let now = core.now
    // Changes often come in bursts, and any delay here delays the start of tasks.
    let hasChanged = query.index > 0 && index > query.index
    let spacing = hasChanged ? ClientTiming.pollSpacingAfterChange : ClientTiming.pollSpacing
    query.answered(index: index, nextAt: max(now, startedAt + spacing))
    failure = FetchFailure()
    awaitsHeartbeat = false
    guard let allocations = list.allocations else { return .nothing }
    if let content = list.digest {
      digest = (content, epoch == NodeDigest.noEpoch)
      epoch = content.epoch
      core.allocations.compareReports(with: content, list: allocations)
    }
    if !requiresLeader, core.allocations.isContradicted(by: allocations, index: index) {
      requiresLeader = true
      query.reset(nextAt: now, &core, &effects)
      return .contradicted
    }
    requiresLeader = false
    migrateTokens = list.migrateTokens
    guard core.allocations.awaitsRestore(allocations, index: index, at: now) else {
      return .listed(isRolledBack: core.allocations.take(list: allocations, index: index))
    }
    effects.log.logRateLimited(
      .warn, ClientCore.logModule, "the servers have lost their data; restore a backup, or this node's tasks will stop",
      ["index": "\(index)", "known": "\(core.allocations.highestIndex)"], at: now)
    return .nothing
  }
}
