import Audit
import Base
import RPC
import Raft
import Region
import State
import Wire
import Workload

/// A subsystem's callback for an event that it waits for: a call is answered, an entry is applied, or work off the
/// event loop has finished. Continuations keep the core independent of the subsystems.
typealias Continuation<Result> = @Sendable (inout ServerMachine, Result, inout Effects) -> Void

/// The state that all subsystems share: the region, the replicated state, the connections, and the pending requests.
/// Its own parts are in `Router`, `Access` and `Replica`. A subsystem neither extends it nor keeps state here.
///
/// It has one owner and is never copied on purpose. It is not declared noncopyable, because the checker of such values
/// doubles this module's compile time.
struct ServerCore {
  private(set) var now: Moment
  var events: [ServerEvent] = []
  /// Outstanding calls to other agents and their purposes. Replies to any other call are ignored.
  var calls: [CallID: CallPurpose] = [:]
  /// Requests that waited for a subsystem, and are to be served again.
  var resumed: ArraySlice<RequestTable.RetainedRequest> = []
  /// Large reads that wait for a worker thread.
  var longLists = LongLists()
  /// For each client session, the path of the Nomad variable whose existence bans the session's TLS key.
  var bans: [SessionID: ScopedName] = [:]
  /// The barrier entry that this new leader waits for. Once it is applied, so is all that earlier leaders committed.
  var barrier: LogIndex?
  /// The leader's own entries, held during a leadership transfer. They are proposed if the transfer fails.
  private var postponed: [[UInt8]] = []
  /// The time of the server's next timer, cached across gossip packets that change nothing. Computing it costs more
  /// than handling such a packet.
  var cachedDeadline: Instant?
  /// Since when this server has known no leader; nil while it knows one.
  private(set) var leaderlessSince: Instant?
  /// Saves parsing the leader's address for every forwarded request.
  var parsedLeader: (text: String, address: SocketAddress?)?
  /// The writes that have arrived at the RPC port, until they are answered.
  var audits = PendingAuditEntries<AuditKey>()
  var keyringRequests = KeyringRequests()
  var backupReports = BackupReports()
  var volumeActivities: [VolumeActivity] = []
  /// The IDs of the `MirrorSet`s whose second copy is complete, and cut off from its primary. Empty unless it leads.
  var detachedMirrors: Set<String> = []
  var clients = ClientSessions()
  var turnedAwayClients = TurnedAwayClients()
  /// The public addresses from which registered nodes have called without TLS.
  var clientHosts: [IPAddress: NodeID] = [:]
  var connectionLookups = ConnectionLookups()
  var forwardedReads = ForwardedReads()
  /// The writes that are proposed but not yet applied.
  var pending = PendingWrites()
  var requests = RequestTable()
  var authenticator = Authenticator()
  var replica: Replica
  let configuration: ServerConfiguration
  var rpc: RPCMachine
  var activity = ServerActivity()
  var region: RegionMachine

  init(_ configuration: ServerConfiguration, region: RegionMachine, state: StateStore, at now: Moment) {
    self.configuration = configuration
    self.region = region
    self.now = now
    replica = Replica(state)
    // The epoch only has to differ from all earlier ones, so a wrong clock does no harm.
    replica.epoch = UInt64(truncatingIfNeeded: now.wall.unixNanoseconds)
    rpc = RPCMachine(configuration: configuration.rpc)
    // `dial()` only returns the TLS settings for outgoing connections.
    self.region.raft.handshake = configuration.rpc.tls?.dial()
    replica.watches.eventBuffer.capacity = configuration.eventBufferSize
    activity.stopwatch = configuration.region.stopwatch
  }

  mutating func advance(to now: Moment) {
    self.now = now
    region.now = now
    cachedDeadline = nil
    leaderlessSince = region.raft.role == .leader || region.raft.leader != nil ? nil : leaderlessSince ?? now.instant
  }

  func isDue(_ deadline: Instant?) -> Bool { deadline.map { $0 <= now.instant } ?? false }

  var hasPostponed: Bool { !postponed.isEmpty }

  /// Nomad servers check tokens and claim volumes when they place work, which nomadd cannot do for them. So nomadd
  /// leaves their jobs alone until the last of them has left the region.
  var leavesSchedulingToNomad: Bool {
    replica.state.hasUnsupportedData && !nomadServers.isEmpty
  }

  /// Whether a test has injected this bug. Always false unless planted bugs are compiled in.
  func hasPlantedBug(_ plantedBug: PlantedBug) -> Bool {
    PlantedBugs.areCompiledIn && configuration.region.testOverrides.plantedBug == plantedBug
  }

  // MARK: Answers

  mutating func respond(_ caller: CallerID, _ effects: inout Effects, _ body: (inout [UInt8]) -> Void) {
    activity.calls.answered(caller, at: now.instant)
    switch caller {
    case .remote(let id, _) where audits.contains(.request(id)):
      var bytes: [UInt8] = []
      body(&bytes)
      audits.end(.request(id)) { $0.setOutcome(reply: bytes.bytes) }
      rpc.respond(to: id, at: now.instant, effects: &effects) { $0 += bytes }
    case .remote(let id, _): rpc.respond(to: id, at: now.instant, effects: &effects, body: body)
    case .local(let id):
      var bytes: [UInt8] = []
      body(&bytes)
      events.append(.answered(id, .success(bytes)))
    }
  }

  /// Sends a reply that is already encoded. A local caller gets the array itself, without a copy.
  mutating func respond(_ caller: CallerID, _ effects: inout Effects, encoded reply: [UInt8]) {
    if case .local = caller {
      respond(caller, &effects) { $0 = reply }
    } else {
      respond(caller, &effects) { $0 += reply }
    }
  }

  mutating func respond(_ caller: CallerID, _ effects: inout Effects, with reply: some WireValue) {
    respond(caller, &effects) { reply.pack(into: &$0) }
  }

  mutating func fail(_ caller: CallerID, _ text: String, _ effects: inout Effects) {
    activity.calls.answered(caller, at: now.instant)
    switch caller {
    case .remote(let id, _):
      audits.end(.request(id)) { $0.setOutcome(error: text) }
      // This is the one place that both the leader's refusal and a relayed one pass.
      if ClusterMismatch(error: text) != nil { recordTurnedAway(caller, .otherCluster, &effects) }
      rpc.fail(id, error: text, at: now.instant, effects: &effects)
    case .local(let id): events.append(.answered(id, .failure(RPCErrorMessage(text))))
    }
  }

  /// Rejects a call of a method that nomadd does not implement.
  mutating func reject(_ caller: CallerID, _ name: String, _ effects: inout Effects) {
    switch caller {
    case .remote(let id, _):
      audits.end(.request(id)) { $0.setOutcome(.failed) }
      rpc.reject(id, at: now.instant, effects: &effects)
    case .local: fail(caller, "rpc: can't find method \(name)", &effects)
    }
  }

  var queryMeta: QueryMeta {
    QueryMeta(
      index: 0, lastContact: region.raft.lastContact(at: now.instant) ?? .zero, knownLeader: region.raft.leader != nil)
  }

  /// The host whose per-address limits a request counts against. A caller that has disconnected gets the unspecified
  /// address, which is never trusted.
  func host(of caller: CallerID) -> IPAddress {
    switch caller {
    case .remote(_, let session): rpc.peer(of: session)?.host ?? .any4
    case .local(let id): id.host
    }
  }

  // MARK: The log

  /// Builds a log entry. Throws if a Nomad server in the region is older than the release that introduced the message
  /// type, or than `first` if that is given.
  func entry(_ type: MessageType, _ message: some Record, since first: String? = nil) throws(RequestError) -> [UInt8] {
    if let release = first ?? Self.firstReleases[type] { try requireServers(since: release) }
    var message = EncodedFields(of: message)
    message.append("Region", configuration.region.name)
    return [type.rawValue] + message.packed
  }

  /// Refuses while the region has a Nomad server from before this release.
  func requireServers(since release: String) throws(RequestError) {
    for server in nomadServers {
      if let build = BuildNumber(server.build), let needed = BuildNumber(release), build >= needed { continue }
      throw .refused(
        "all servers should be running version \(release) or later; \(server.gossipName) runs \(server.build)")
    }
  }

  /// The oldest Nomad release that can apply each message type.
  private static let firstReleases: [MessageType: String] = [
    .serviceUpsert: "1.3.0", .serviceDelete: "1.3.0", .nodePoolUpsert: "1.6.0", .nodePoolDelete: "1.6.0",
    .variable: "1.4.0", .rootKeyUpsert: "1.9.0", .rootKeyDelete: "1.9.0", .jobVersionTag: "1.9.0",
  ]

  /// Proposes an entry; when it is applied, the caller gets `answer`.
  mutating func propose(_ data: [UInt8], _ answer: ProposalAnswer, _ caller: CallerID, _ effects: inout Effects) {
    do throws(RaftError) {
      let index = try region.raft.proposeLater(data, at: now.instant, effects: &effects)
      requests.proposals[index] = RequestTable.Proposal(caller: caller, answer: answer)
    } catch {
      fail(caller, error.text, invitesRetry: answer.isRepeatable, &effects)
    }
  }

  /// Proposes one of the leader's own entries. No caller would retry the write, so it is never rejected because of
  /// load.
  mutating func proposeInternal(_ data: [UInt8], _ effects: inout Effects) {
    do throws(RaftError) {
      _ = try region.raft.proposeLater(data, isOwn: true, at: now.instant, effects: &effects)
    } catch {
      if error == .leadershipTransferInProgress { return postponed.append(data) }
      effects.log.log(.error, "nomad", "failed to write the leader's own entry", ["error": error.text])
    }
  }

  /// The write options for log entries that this server originates.
  var leaderWriteOptions: WriteRequest { WriteRequest(region: configuration.region.name) }

  /// Writes a workload log entry. `caller` is nil if the leader initiated it; no reply is sent then.
  mutating func write(
    _ type: MessageType, _ message: some WorkMessage, _ answer: any WriteReply, _ caller: CallerID?,
    _ effects: inout Effects
  ) {
    guard let caller else { return writeInternal(type, message, &effects) }
    propose(workEntry(type, message), .reply(answer), caller, &effects)
  }

  mutating func writeInternal(_ type: MessageType, _ message: some WorkMessage, _ effects: inout Effects) {
    proposeInternal(workEntry(type, message), &effects)
  }

  /// Encodes a log entry about jobs, allocations, evaluations or deployments. If it adds a job version, it includes the
  /// number of versions to keep, so that servers with different settings do not diverge.
  func workEntry(_ type: MessageType, _ message: some WorkMessage) -> [UInt8] {
    var data = [type.rawValue]
    message.pack(leaderWriteOptions, into: &data)
    guard let count = configuration.retention.versions, type.addsJobVersion,
      var fields = try? EncodedFields(decoding: data.bytes(1..<data.count))
    else { return data }
    fields.append("TrackedVersions", count)
    return [type.rawValue] + fields.packed
  }

  mutating func respond(_ answer: any WriteReply, index: UInt64, to caller: CallerID?, _ effects: inout Effects) {
    var answer = answer
    answer.written(at: index)
    if let caller { respond(caller, &effects, with: answer) }
  }

  /// Proposes the postponed entries after a leadership transfer has failed.
  mutating func proposePostponed(_ effects: inout Effects) {
    let waiting = postponed
    postponed = []
    for data in waiting { proposeInternal(data, &effects) }
    if !waiting.isEmpty { recordChange(to: [.anything]) }
  }

  mutating func leadershipLost() {
    barrier = nil
    postponed = []
    pending.release(through: nil)
  }
}
