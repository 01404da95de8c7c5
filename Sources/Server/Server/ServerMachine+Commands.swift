import Base
import Membership
import RPC
import Raft
import Region
import State
import Wire

/// Commands and accessors for the enclosing agent.
extension ServerMachine {
  /// See `RegionMachine.awaitsVote`. Asking `region` from another module would copy all of it.
  public var awaitsVote: Bool { core.region.awaitsVote }
  /// The server's settings, fixed at startup.
  public var configuration: ServerConfiguration { core.configuration }
  /// The server's view of members and leader, borrowed and not copied.
  public var region: RegionMachine { _read { yield core.region } }
  /// Whether this server is the leader or follows one.
  public var knowsLeader: Bool { core.region.raft.leader != nil }
  /// Whether a known server has this address. Asking `region` from another module would copy all of it.
  public func knowsServer(at host: IPAddress) -> Bool { core.region.directory.hasServer(at: host) }
  /// This server's copy of the replicated state, which may lag behind the leader's.
  public var state: StateStore { _read { yield core.replica.state } }
  /// Index of the last entry in `state`.
  public var appliedIndex: LogIndex { core.replica.appliedIndex }
  /// The number of RPC connections; gossip is not counted.
  public var connectionCount: Int { core.rpc.connectionCount }
  /// The number of clients whose heartbeats the leader tracks; 0 on every other server.
  public var watchedNodeCount: Int { nodes.watchedCount }
  /// Whether the client is connected to this server, and so is notified at once when the server list changes.
  public func hasSession(of node: NodeID) -> Bool { core.clients.session(of: node) != nil }

  // MARK: RPC

  /// Calls this server as if over RPC; the HTTP API uses it. Answered by `.answered`.
  public mutating func call(
    _ id: LocalCallID, _ method: String, _ body: [UInt8], at now: Moment, effects: inout Effects
  ) {
    core.advance(to: now)
    serve(Request(.local(id), RPCMethod(rawValue: method) ?? .unrecognized, method, body.bytes), &effects)
    processEvents(&effects)
  }

  /// Abandons a call. A reply may still arrive.
  public mutating func cancel(_ id: LocalCallID, effects: inout Effects) {
    backlog.localCalls.remove(id)
    core.longLists.localCalls.remove(id)
    core.cancelForwardedRead(of: .local(id.number), &effects)
    core.activity.calls.forget(.local(id.number))
    if let waiter = core.requests.forget(id) { core.replica.watches.unwatch(waiter) }
  }

  // MARK: The region

  /// Runs `body` on the state machine for Raft and gossip, and processes the resulting events.
  public mutating func withRegion<Result>(
    at now: Moment, effects: inout Effects, _ body: (inout RegionMachine, inout Effects) -> Result
  ) -> Result {
    core.advance(to: now)
    let result = body(&core.region, &effects)
    processEvents(&effects)
    return result
  }

  // MARK: Work done off the loop

  /// Delivers the result of the work that `ServerEvent.encodeEvents` asked for.
  public mutating func eventsEncoded(_ outcome: EventWork.Outcome, at now: Moment, effects: inout Effects) {
    core.advance(to: now)
    streams.eventsEncoded(outcome, &core, &effects)
    processEvents(&effects)
  }

  // MARK: Streams

  /// Opens a streaming RPC. `request` is one encoded value, `input` everything that the caller sends after it. Answered
  /// by `.streamBytes` and one `.streamEnded`.
  public mutating func openStream(
    _ id: LocalStreamID, _ method: RPCMethod, request: [UInt8], input: [UInt8] = [], at now: Moment,
    effects: inout Effects
  ) {
    core.advance(to: now)
    streams.open(id, method, request: request, input: input, &core, &effects)
    processEvents(&effects)
  }

  /// Closes a stream that the I/O layer has opened; no event follows.
  public mutating func closeStream(_ id: LocalStreamID, at now: Moment, effects: inout Effects) {
    core.advance(to: now)
    streams.close(id, &core, &effects)
    processEvents(&effects)
  }

  /// Sends more input over an open stream.
  public mutating func sendStream(_ id: LocalStreamID, _ bytes: [UInt8], at now: Moment, effects: inout Effects) {
    core.advance(to: now)
    streams.send(id, bytes, &core, &effects)
    processEvents(&effects)
  }

  /// How many bytes of `sendStream` are waiting for their receiver.
  public func unsentInput(of id: LocalStreamID) -> Int { streams.unsentInput(of: id) }

  /// Pauses or resumes a stream's `.streamBytes`.
  public mutating func pauseStream(_ id: LocalStreamID, _ isPaused: Bool, at now: Moment, effects: inout Effects) {
    core.advance(to: now)
    streams.pause(id, isPaused, &core, &effects)
    processEvents(&effects)
  }

  /// Sends log output to a monitor: whole lines in the requested format, or an empty keepalive. Returns false if the
  /// reader is too slow and the lines were dropped.
  public mutating func monitored(
    _ monitor: MonitorID, _ payload: [UInt8], at now: Moment, effects: inout Effects
  ) -> Bool {
    core.advance(to: now)
    return streams.monitored(monitor, payload, &core, &effects)
  }

  // MARK: For simulations

  /// The Raft state that the simulator's checker reads in every turn. Through `region` each read would copy the Raft
  /// state machine.
  package var raftPosition: (isLeader: Bool, term: Term, commitIndex: LogIndex) {
    (core.region.raft.role == .leader, core.region.raft.term, core.region.raft.commitIndex)
  }

  /// Sizes of the tables that peers can grow. They are bounded, and shrink when the server is idle.
  public var tableSizes: [(name: String, count: Int)] {
    [
      ("requests held", core.requests.held.count), ("blocking queries", core.requests.blocked.count),
      ("proposals", core.requests.proposals.count), ("calls", core.calls.count),
      ("surveys", core.connectionLookups.count),
      ("waiting workers", evaluations.waitingCount), ("pending writes", core.pending.count),
      ("dry runs", planning.dryRunCount), ("watches", core.replica.watches.count),
      ("heartbeat timers", nodes.livenessTracker.timers.entryCount), ("registrations", nodes.clones.registering.count),
      ("streams", streams.tasks.count), ("clients", core.clients.sessions.count),
      ("connections", core.rpc.connectionCount), ("first quorum calls", status.waitingCount),
      ("Raft peers", core.region.raft.peers(at: core.now.instant).count),
      ("members", core.region.membership.members.count),
    ]
  }

  /// Writes an entry of any type, as a Nomad leader may.
  package mutating func proposeRawEntry(_ entry: [UInt8], at now: Moment, effects: inout Effects) {
    core.advance(to: now)
    core.proposeInternal(entry, &effects)
    processEvents(&effects)
  }

  /// Applies an entry on this server only, so that a test can check that the divergence is repaired.
  package mutating func applyUnreplicated(_ data: [UInt8]) {
    core.replica.state.apply(index: core.replica.state.lastIndex, data.bytes, waking: &core.replica.watches)
  }
}
