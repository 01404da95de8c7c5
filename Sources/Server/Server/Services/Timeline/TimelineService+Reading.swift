import ACL
import Base
import Diagnostics
import History
import RPC
import Raft
import Region
import State
import Wire

extension TimelineService {
  /// A read that waits for the answers of the servers.
  struct Reading: Sendable {
    let query: TimelineQuery
    let rights: Rights
    let host: IPAddress
    var awaited = 1
    /// Each is an encoded `TimelineExchange`, with the name of its server.
    var answers: [(server: String, bytes: [UInt8])] = []
    var failures: [(server: String, cause: Omission.Cause, text: String)] = []
  }

  private static let readingsMax = 128, readingsPerHostMax = 16
  private static let patience = Interval.seconds(3)

  /// Handles `Nomadd.Timeline`. It needs no leader, since an outage is when it is wanted most.
  mutating func read(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws
  {
    guard core.configuration.timelineStore != nil else {
      throw RequestError.coded(501, "this server keeps no timeline")
    }
    let (caller, rights) = (request.caller, request.from.rights)
    let query = try Self.query(of: request, core)
    let host = request.from.address
    guard readings.count < Self.readingsMax, readings.values.count(where: { $0.host == host }) < Self.readingsPerHostMax
    else { throw RequestError.coded(429, "too many reads of the timeline are waiting; try again") }

    var reading = Reading(query: query, rights: rights, host: host)
    var exchange = TimelineExchange()
    exchange.query = query
    for other in core.region.directory.local where other.status != .left && Self.isPeer(other, core) {
      let name = Overview.Cluster.name(other.gossipName, in: other.region)
      guard other.status == .alive else {
        reading.failures.append((name, .down, "it is down"))
        continue
      }
      reading.awaited += 1
      core.call(.nomaddShareTimeline, to: other.address, within: Self.patience, exchange.packed, &effects) {
        server, answer, _ in server.timeline.received(answer, from: name, for: caller, &server.core)
      }
    }
    readings[caller] = reading
    let own = core.configuration.region.serverName
    readOwn(query, &core) { server, answer, _ in server.timeline.received(answer, from: own, for: caller, &server.core)
    }
  }

  /// Handles `Nomadd.ShareTimeline`.
  mutating func exchange(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    // Without TLS anybody can call, and could forge entries.
    guard case .remote(_, let session) = request.caller, let peer = core.rpc.peer(of: session),
      core.region.raft.admits(peer.host)
    else { throw RequestError.refused("only servers of the region may ask this") }
    let exchange: TimelineExchange = try request.decoded()
    let caller = request.caller
    write(exchange.entries, &core)
    guard let query = exchange.query else { return core.respond(caller, &effects, with: TimelineExchange()) }
    readOwn(query, &core) { server, answer, effects in
      switch answer {
      case .reply(let bytes): server.core.respond(caller, &effects, encoded: bytes)
      case .refused(let text), .none(let text): server.core.fail(caller, text, &effects)
      }
    }
  }

  private static func query(of request: borrowing AuthorizedRequest, _ core: ServerCore) throws -> TimelineQuery {
    let wanted: TimelineRequest = try request.decoded()
    var query = TimelineQuery()
    (query.jobID, query.nodeID, query.limit) = (wanted.jobID, wanted.nodeID, wanted.limit)
    guard query.jobID.utf8.count + query.nodeID.utf8.count <= 4096 else {
      throw RequestError.coded(400, "the ID is too long")
    }
    query.scopes = try scopes(of: query, request, core.replica.state)
    guard (1...TimelineQuery.limitMax).contains(query.limit) else {
      throw RequestError.coded(400, "limit must be between 1 and \(TimelineQuery.limitMax)")
    }
    do throws(PeriodError) {
      let period = try Period(since: wanted.since, until: wanted.until, now: core.now.wall, length: .hours(24))
      (query.since, query.until) = (period.since, period.until)
    } catch {
      throw RequestError.coded(400, error.text())
    }
    return query
  }

  /// What the caller may see of what it asks for; empty for everything. A forbidden job or node is refused.
  private static func scopes(of query: TimelineQuery, _ request: borrowing AuthorizedRequest, _ state: StateStore)
    throws -> [String]
  {
    typealias Scope = TimelineEntry.Scope
    let (caller, rights) = (request.from, request.from.rights)
    let namespace = request.options.namespace.isEmpty ? "default" : request.options.namespace
    func denial(_ permission: Permission) -> RequestError {
      .forbidden(caller.denial(lacking: permission, on: Caller.Target(namespace: namespace)))
    }
    if !query.nodeID.isEmpty, !rights.allows(.read, on: .node) { throw denial(.level(.read, on: .node)) }
    if !query.jobID.isEmpty, namespace != "*" {
      // The name becomes a line in a list of scopes.
      guard !namespace.utf8.contains(10), rights.allows(.readJob, in: namespace) else {
        throw denial(.namespace([.readJob]))
      }
      return [Scope.jobs(in: namespace)]
    }
    if rights.isManagement { return [] }
    var scopes = state.namespaces.filter { rights.allows(.readJob, in: $0.name) }.map { Scope.jobs(in: $0.name) }
    if rights.allows(.read, on: .node) { scopes.append(Scope.nodes) }
    if rights.allows(.read, on: .node) || rights.allows(.read, on: .agent) { scopes.append(Scope.servers) }
    if scopes.isEmpty { throw denial(.namespace([.readJob])) }
    return scopes
  }

  private mutating func readOwn(
    _ query: TimelineQuery, _ core: inout ServerCore, then finish: @escaping Continuation<PeerResponse>
  ) {
    withStore(&core) { (store: any TimelineStore) -> PeerResponse in
      switch store.read(query) {
      case .success(let answer): return .reply(answer.packed)
      case .failure(let failure): return .refused(failure.text)
      }
    } then: { server, answer, effects in
      finish(&server, answer ?? .refused("it is too busy"), &effects)
    }
  }

  private mutating func received(
    _ answer: PeerResponse, from name: String, for caller: CallerID, _ core: inout ServerCore
  ) {
    guard var reading = readings[caller] else { return }
    switch answer {
    case .reply(let bytes): reading.answers.append((name, bytes))
    case .refused(let text) where RPCErrorCode(parsing: text) == .unknownMethod:
      reading.failures.append((name, .unsupported, "it needs an upgrade"))
    case .refused(let text): reading.failures.append((name, .failed, text))
    case .none: reading.failures.append((name, .silent, "it does not answer"))
    }
    reading.awaited -= 1
    readings[caller] = reading
    guard reading.awaited == 0 else { return }
    let foundedAt = (core.replica.state.cluster?.createTime ?? 0) / 1_000_000
    core.offLoop("timeline", in: .replies) { [reading, now = core.now.wall, state = core.replica.state] in
      reading.timeline(foundedAt: foundedAt, in: state, at: now).packed
    } then: { server, reply, effects in
      server.timeline.readings[caller] = nil
      server.core.respond(caller, &effects, encoded: reply)
    }
  }
}

extension TimelineService.Reading {
  func timeline(foundedAt: Int64, in state: StateStore, at now: WallTime) -> Timeline {
    var failures = failures
    var parts: [TimelineExchange] = []
    for answer in answers.sorted(by: { $0.server < $1.server }) {
      let bytes = answer.bytes
      do { parts.append(try TimelineExchange(decoding: bytes.bytes)) } catch {
        failures.append((answer.server, .failed, "its answer cannot be read"))
      }
    }
    for position in parts.indices { parts[position].removeEntries(ofFormerNamespacesIn: state) }
    var timeline = Timeline(parts, to: query, foundedAt: foundedAt, now: now.unixMilliseconds)
    let showsServers = rights.allows(.read, on: .node) || rights.allows(.read, on: .agent)
    for failure in failures.sorted(by: { $0.server < $1.server }) {
      let server =
        showsServers ? "The server \(failure.server) was not read: \(failure.text)." : "A server was not read."
      timeline.omissions.append(Omission(failure.cause, server + " What only it has seen is missing."))
    }
    timeline.entries = timeline.entries.map { entry in
      var entry = entry
      if !rights.allows(anyOf: [.readLogs, .readFs], in: entry.namespace) { entry.lines = [] }
      // Causes were found with management rights. That of a job may name nodes, and any other may name jobs.
      let seesCause = entry.jobID.isEmpty ? rights.isManagement : rights.allows(.read, on: .node)
      if entry.kind == .problem, !seesCause { entry.detail = "" }
      return entry
    }
    return timeline
  }
}

extension TimelineExchange {
  /// The deletion of a namespace purges its jobs, and those entries are made a moment later.
  private static let purgeMilliseconds: Int64 = 2000

  fileprivate mutating func removeEntries(ofFormerNamespacesIn state: StateStore) {
    for namespace in Set(entries.map(\.namespace)) where !namespace.isEmpty {
      // If the record of the deletion cannot be read, no entry is known to be this namespace's.
      let start = (try? NamespaceRemains.historyStart(of: namespace, in: state)) ?? Period.latest
      guard start > 0 else { continue }
      entries.removeAll { $0.namespace == namespace && $0.at < start + Self.purgeMilliseconds }
    }
  }
}
