import Base
import RPC
import Wire
import Workload

/// The blocking allocation query that a client keeps open at one server.
struct AllocationPoll: Sendable {
  var call: CallID?
  var address: SocketAddress?
  var startedAt = Instant.start
  /// When the next query starts; `nil` while one is open or the node is not registered.
  var nextAt: Instant?
  /// Index of the last answer; 0 asks for an immediate answer.
  var index: UInt64 = 0
  /// A list contradicted the client's state, so only the leader's answer counts.
  var asksLeader = false
  /// By allocation: the token for fetching the previous allocation's disk.
  var migrateTokens = DriverValue.null
  var failure: FetchFailure?
  /// The last query failed for want of a server or a leader, which the next answered heartbeat ends.
  var awaitsHeartbeat = false
  var backoff = Backoff(minimum: ClientTiming.pollSpacing, maximum: ClientTiming.pollRetryMax)
}

extension ClientMachine {
  /// Keeps the query at the server that receives the heartbeats, so that a client needs only one session.
  mutating func followPoll(to address: SocketAddress, at now: Instant, effects: inout Effects) {
    guard configuration.watchesAllocations, status.isRegistered else { return }
    if let call = poll.call {
      guard poll.address != address else { return }
      rpc.cancel(call, at: now, effects: &effects)
      (poll.call, poll.index) = (nil, 0)
      poll.nextAt = max(now, poll.startedAt + ClientTiming.pollSpacing)
    } else if poll.nextAt == nil {
      poll.nextAt = now
    } else if poll.awaitsHeartbeat || poll.address != address {
      poll.nextAt = earliest(poll.nextAt, max(now, poll.startedAt + ClientTiming.pollSpacing))
    }
  }

  mutating func startPoll(at now: Instant, effects: inout Effects) {
    poll.nextAt = nil
    guard poll.call == nil, let address = servers.first else { return }
    var query = QueryOptions(region: configuration.region, allowStale: !poll.asksLeader)
    query.authToken = token
    query.minimumQueryIndex = poll.index
    let persisted = persisted
    // Without an index the query does not block.
    let deadline = now + (poll.index == 0 ? ClientTiming.callTimeout : ClientTiming.pollTimeout)
    poll.call = rpc.call(.nodeGetClientAllocations, to: address, deadline: deadline, at: now, effects: &effects) {
      bytes in
      ClientRequest.encodeGetClientAllocations(
        nodeID: persisted.nodeID, secretID: persisted.secretID, query, into: &bytes)
    }
    poll.address = address
    poll.startedAt = now
  }

  mutating func finishPoll(_ answer: Answer, at now: Instant, effects: inout Effects) {
    poll.call = nil
    defer { announceStatus(at: now) }
    switch answer {
    case .reply(let bytes):
      var reader = MessagePackReader(bytes.bytes)
      do throws(WireError) {
        let list = try AllocationList(&reader)
        // Changes often come in bursts, and any delay here delays the start of tasks.
        let hasChanged = poll.index > 0 && list.meta.index > poll.index
        // A query with index 0 would never block.
        poll.index = max(1, list.meta.index)
        poll.backoff.reset()
        (poll.failure, poll.awaitsHeartbeat) = (nil, false)
        poll.nextAt = max(
          now, poll.startedAt + (hasChanged ? ClientTiming.pollSpacingAfterChange : ClientTiming.pollSpacing))
        take(list, at: now, effects: &effects)
      } catch {
        failPoll(.failure(.malformed, poll.address), at: now, effects: &effects)
      }
    case .remoteError(let text):
      failPoll(answer, at: now, effects: &effects)
      if text.contains(Self.secretMismatch), status.isRegistered { registerAgain(at: now, effects: &effects) }
    case .failure:
      failPoll(answer, at: now, effects: &effects)
    }
  }

  mutating func endPoll(at now: Instant, effects: inout Effects) {
    if let call = poll.call { rpc.cancel(call, at: now, effects: &effects) }
    poll = AllocationPoll()
  }

  private mutating func take(_ list: AllocationList, at now: Instant, effects: inout Effects) {
    guard let allocations = list.allocations else { return }
    let index = list.meta.index
    if !poll.asksLeader, allocationTable.isContradicted(by: allocations, index: index) {
      (poll.asksLeader, poll.index, poll.nextAt) = (true, 0, now)
      // The pull's result could be newer than the leader's answer, which would then look like a restored backup.
      return cancelPull(at: now, effects: &effects)
    }
    poll.asksLeader = false
    poll.migrateTokens = list.migrateTokens
    if allocationTable.awaitsRestore(allocations, index: index, at: now) {
      return effects.log.logSparingly(
        .warn, Self.logModule, "the servers have lost their data; restore a backup, or this node's tasks will stop",
        ["index": "\(index)", "known": "\(allocationTable.highestIndex)"], at: now)
    }
    if allocationTable.take(list: allocations, index: index) {
      allocationTable.reportAll()
      registerServicesAgain(at: now)
    }
    // A server would block the request for a purged allocation, and all new ones would wait behind it.
    if pull.call != nil, pull.ids.contains(where: { allocations[$0] == nil }) {
      cancelPull(at: now, effects: &effects)
    }
    if pull.call == nil { pull.nextAt = now }
    settle(at: now, effects: &effects)
  }

  private mutating func failPoll(_ answer: Answer, at now: Instant, effects: inout Effects) {
    // The next server may have a shorter history, and would never reach the index.
    poll.index = 0
    poll.nextAt = now + poll.backoff.next(using: &effects.random)
    poll.awaitsHeartbeat = answer.isOutage || answer == .failure(.ended, poll.address)
    poll.failure = prolong(poll.failure, by: answer, from: poll.address, at: now, effects: &effects)
    effects.log.log(.debug, Self.logModule, "error querying node allocations", ["error": answer.errorText])
  }
}
