import Base
import Workload

/// Answers DNS queries for services, and forwards all others, so that a task needs only one name server.
struct NameServer: Sendable {
  private struct Forward {
    /// The caller's query, or one for `alias`.
    let query: DNSQuery
    let alias: String?
    /// The servers that have not been asked yet. Those that have may still respond.
    var remaining: [SocketAddress]
    var awaited: Set<SocketAddress> = []
  }

  private struct Pending {
    let query: DNSQuery
    let caller: DNSCaller
    var name: DNSName?
    /// Whether `dueAt` is the end of the wait for the rule of a stable address.
    var awaitsRule = false
    /// Nil while the query waits for the catalog, or for that rule.
    var forward: Forward?
    var dueAt: Instant
  }

  private struct Connection {
    let caller: DNSCaller
    var stream = DNSStream()
    var queryCount = 0
    var responseBytes = 0
    var closesAt: Instant
  }

  var directives: [DiscoveryDirective] = []
  private var pending: [UInt64: Pending] = [:]
  private var nextID: UInt64 = 0
  private var connections: [ConnectionID: Connection] = [:]
  private var pendingCounts = PerAddressCounter()
  private var connectionCounts = PerAddressCounter()
  /// How many instances were looked at for each address in the second that ends at `workResetsAt`.
  private var work = PerAddressCounter()
  private var workResetsAt = Instant.start
  /// The upstream servers that seem to be down: a server later in the list answered a query first, and they have not
  /// responded since. They keep their place in the order. Otherwise a task could look up a slow name on purpose, and so
  /// redirect everyone's queries to a fallback server that does not know the local names.
  private var overtaken: Set<SocketAddress> = []
  /// No later than the earliest timeout of a query or a connection.
  private(set) var deadline: Instant?

  /// An address may have this many instances of large services looked at in a second. Small services are not counted.
  static let instancesPerSecondMax = 500_000
  static let smallServiceInstancesMax = 64
  /// The instances of `nomad-client` are built from the nodes for each query, so each node is charged as this many
  /// ordinary instances.
  private static let instancesPerNode = 32
  static let pendingMax = 1024, connectionsMax = 512
  /// These bound the responses that are queued for a peer that does not read.
  static let queriesPerConnectionMax = 256, responseBytesPerConnectionMax = 128 << 10
  static let queryBytesMax = 4096
  /// Resolvers give up after five seconds, by when three servers must have been tried.
  static let nextServerDelay = Interval.seconds(1), lastServerTimeout = Interval.milliseconds(3500)
  /// Replaces `nextServerDelay` after a server that seems to be down.
  static let overtakenServerDelay = Interval.milliseconds(150)
  /// How long a query waits for the catalog if there is an older copy (RFC 8767), and if there is none.
  static let refreshTimeout = Interval.milliseconds(500), catalogTimeout = Interval.seconds(2)
  static let idleTimeout = Interval.seconds(10)

  // MARK: Queries

  mutating func handleQuery(
    _ bytes: [UInt8], from caller: DNSCaller, _ view: CatalogView, _ follower: inout CatalogFollower, at now: Instant,
    _ effects: inout Effects
  ) {
    guard bytes.count <= Self.queryBytesMax, let query = DNSQuery(bytes) else { return }
    var request = Pending(query: query, caller: caller, dueAt: now)
    // The host's name server may allow zone transfers to the host's address, which is not meant for tasks.
    if query.type == .axfr || query.type == .ixfr { return respond(.refused, to: request, &effects) }
    guard let name = view.name(in: query, from: caller) else {
      if DNSName.isSearchExpansion(query.labels, of: view.host.searchDomains) {
        return respond(.noSuchName, to: request, &effects)
      }
      // The caller may be the host's own resolver, to which the query would return. systemd-resolved asks a global
      // server for every name, whatever its `Domains`.
      if caller.listener == .dns, view.host.isOwn(caller.address.host),
        view.host.upstreams.first?.host.isLoopback == true
      {
        return respond(.refused, to: request, &effects)
      }
      return forward(request, to: view.host.upstreams, at: now, &effects)
    }
    if name.domain == .consul, let consul = view.host.consulDNS {
      return forward(request, to: [consul], at: now, &effects)
    }
    guard query.extensions?.version ?? 0 == 0 else { return respond(.success, to: request, &effects) }
    request.name = name
    if name.needsCatalog {
      follower.recordUse(of: name.namespace, at: now)
      if !follower.isReady(for: name.namespace) {
        request.dueAt = now + (follower.covers(name.namespace) ? Self.refreshTimeout : Self.catalogTimeout)
        if !follower.isFailing, insert(request, at: now, &effects) != nil { return }
      }
    }
    answer(request, about: name, view, follower, at: now, &effects)
  }

  /// Serves the queries for which the catalog has arrived, and handles all timeouts.
  mutating func advance(_ view: CatalogView, _ follower: CatalogFollower, at now: Instant, _ effects: inout Effects) {
    for (id, request) in pending.sorted(by: { first, second in first.key < second.key }) {
      if request.forward != nil {
        if request.dueAt <= now { askNextServer(id, at: now, &effects) }
      } else if let name = request.name, request.dueAt <= now || follower.isReady(for: name.namespace) {
        remove(id)
        answer(request, about: name, view, follower, at: now, &effects)
      }
    }
    for id in connections.filter({ entry in entry.value.closesAt <= now }).keys.sorted() { close(id, &effects) }
    deadline = earliest(pending.values.map(\.dueAt).min(), connections.values.map(\.closesAt).min())
  }

  private mutating func answer(
    _ request: Pending, about name: DNSName, _ view: CatalogView, _ follower: CatalogFollower, at now: Instant,
    _ effects: inout Effects
  ) {
    if name.needsCatalog, !follower.covers(name.namespace) {
      // A plain name may be a host of the local network. It gets NXDOMAIN, because after SERVFAIL musl would not try
      // the remaining search domains.
      if case .plainService = name.subject { return respond(.noSuchName, to: request, &effects) }
      return respond(.failure, to: request, &effects)
    }
    guard charge(request.caller, for: name, view.replica, at: now) else {
      effects.log.logRateLimited(
        .warn, "discovery", "too many DNS queries for large services", ["from": "\(request.caller.holder)"], at: now)
      return respond(.failure, to: request, &effects)
    }
    switch view.answer(request.query, about: name, to: request.caller, using: &effects.random) {
    case .packet(let bytes): send(bytes, to: request.caller, &effects)
    case .awaitsRule:
      var request = request
      if !exchange(&request.awaitsRule, with: true) { request.dueAt = now + Self.catalogTimeout }
      if request.dueAt <= now || insert(request, at: now, &effects) == nil { respond(.failure, to: request, &effects) }
    case .truncated(let namespace):
      effects.log.logRateLimited(.warn, "discovery", CatalogFollower.truncationText, ["namespace": namespace], at: now)
      respond(.failure, to: request, &effects)
    case .alias(let alias):
      // An alias in the client's own domains could lead back here through the host's resolver.
      guard [.a, .aaaa].contains(request.query.type), let query = request.query.asking(about: alias),
        DNSName(query.labels) == nil
      else { return respond(alias: alias, [], to: request, &effects) }
      forward(request, as: (alias, query), to: view.host.upstreams, at: now, &effects)
    }
  }

  /// Returns false if the caller has used up its share of the loop's time.
  private mutating func charge(_ caller: DNSCaller, for name: DNSName, _ replica: CatalogReplica, at now: Instant)
    -> Bool
  {
    let count =
      switch name.subject {
      case .service("nomad-client", _): replica.hostCount * Self.instancesPerNode
      case .service(let service, _), .plainService(let service, _): replica.targets(of: service, coveredBy: name).count
      case .node(let node): replica.shards[CatalogShard.number(of: node)].hosts.count
      case .address, .parent, .unknown: 0
      }
    guard count > Self.smallServiceInstancesMax else { return true }
    if workResetsAt <= now {
      work = PerAddressCounter()
      workResetsAt = now + .seconds(1)
    }
    guard work[caller.holder] < Self.instancesPerSecondMax else { return false }
    work.add(count, to: caller.holder)
    return true
  }

  // MARK: Forwarding

  private mutating func forward(
    _ request: Pending, as alias: (name: String, query: DNSQuery)? = nil, to servers: [SocketAddress], at now: Instant,
    _ effects: inout Effects
  ) {
    var request = request
    request.forward = Forward(query: alias?.query ?? request.query, alias: alias?.name, remaining: servers)
    request.dueAt = now + Self.lastServerTimeout
    guard let id = insert(request, at: now, &effects) else { return respond(.failure, to: request, &effects) }
    askNextServer(id, at: now, &effects)
  }

  private mutating func askNextServer(_ id: UInt64, at now: Instant, _ effects: inout Effects) {
    guard var request = pending[id], var forward = request.forward else { return }
    guard !forward.remaining.isEmpty else {
      remove(id)
      return respond(.failure, to: request, &effects)
    }
    let server = forward.remaining.removeFirst()
    forward.awaited.insert(server)
    request.forward = forward
    let delay = overtaken.contains(server) ? Self.overtakenServerDelay : Self.nextServerDelay
    request.dueAt = now + (forward.remaining.isEmpty ? Self.lastServerTimeout : delay)
    pending[id] = request
    deadline = earliest(deadline, request.dueAt)
    directives.append(.forward(id: id, forward.query.bytes, to: server, overTCP: request.caller.usesTCP))
  }

  /// Handles the result of a forwarded query. `response` is nil if the upstream DNS server cannot be reached.
  mutating func handleForwarded(
    _ id: UInt64, _ response: [UInt8]?, from server: SocketAddress, _ view: CatalogView, at now: Instant,
    _ effects: inout Effects
  ) {
    guard let request = pending[id], let forward = request.forward, forward.awaited.contains(server),
      response.map(forward.query.isAnswered) ?? true
    else { return }
    if response != nil { overtaken.remove(server) }
    let isLast = forward.remaining.isEmpty && forward.awaited.count == 1
    guard let response, isLast || ![.failure, .refused].contains(DNSResponse.Status(rawValue: response[3] & 15)) else {
      pending[id]?.forward?.awaited.remove(server)
      if isLast || !forward.remaining.isEmpty { askNextServer(id, at: now, &effects) }
      return
    }
    remove(id)
    overtaken.formUnion(view.host.upstreams.prefix { earlier in earlier != server }.filter(forward.awaited.contains))
    overtaken.formIntersection(view.host.upstreams)
    guard let alias = forward.alias else { return send(response, to: request.caller, &effects) }
    let status = DNSResponse.Status(rawValue: response[3] & 15)
    guard status == .success || status == .noSuchName else { return respond(.failure, to: request, &effects) }
    respond(alias: alias, forward.query.addresses(in: response), to: request, &effects)
  }

  // MARK: Connections

  func owns(_ id: ConnectionID) -> Bool { connections[id] != nil }

  mutating func handleAccepted(
    _ id: ConnectionID, from peer: SocketAddress, on listener: DiscoveryMachine.Listener, at now: Instant,
    _ effects: inout Effects
  ) {
    let caller = DNSCaller(address: peer, route: .stream(id), listener: listener)
    guard connectionCounts.hasRoom(for: caller.holder, within: Self.connectionsMax) else {
      return effects.outbox.abort(id)
    }
    connectionCounts.add(1, to: caller.holder)
    connections[id] = Connection(caller: caller, closesAt: now + Self.idleTimeout)
    deadline = earliest(deadline, now + Self.idleTimeout)
  }

  mutating func handleReceived(
    _ id: ConnectionID, _ bytes: [UInt8], _ view: CatalogView, _ follower: inout CatalogFollower, at now: Instant,
    _ effects: inout Effects
  ) {
    for message in connections[id]?.stream.receive(bytes) ?? [] {
      guard let connection = connections[id] else { return }
      guard connection.queryCount < Self.queriesPerConnectionMax else {
        return close(id, &effects)
      }
      connections[id]?.queryCount += 1
      connections[id]?.closesAt = now + Self.idleTimeout
      handleQuery(message, from: connection.caller, view, &follower, at: now, &effects)
    }
  }

  mutating func handleDisconnected(_ id: ConnectionID) {
    guard let connection = connections.removeValue(forKey: id) else { return }
    connectionCounts.add(-1, to: connection.caller.holder)
  }

  private mutating func close(_ id: ConnectionID, _ effects: inout Effects) {
    handleDisconnected(id)
    effects.outbox.close(id)
  }

  // MARK: Helpers

  private mutating func insert(_ request: Pending, at now: Instant, _ effects: inout Effects) -> UInt64? {
    let host = request.caller.holder
    if !pendingCounts.hasRoom(for: host, within: Self.pendingMax) {
      effects.log.logRateLimited(.warn, "discovery", "too many open DNS queries", ["from": "\(host)"], at: now)
      // Many programs share the loopback address, so refusing new queries would let one of them block the rest. Drop
      // the address's oldest query instead, which is the least likely to get a response.
      let own = pending.lazy.filter { entry in entry.value.caller.holder == host }
      guard let oldest = own.min(by: { first, second in first.key < second.key }) else { return nil }
      remove(oldest.key)
      respond(.failure, to: oldest.value, &effects)
    }
    pendingCounts.add(1, to: host)
    nextID += 1
    pending[nextID] = request
    deadline = earliest(deadline, request.dueAt)
    return nextID
  }

  private mutating func remove(_ id: UInt64) {
    guard let request = pending.removeValue(forKey: id) else { return }
    pendingCounts.add(-1, to: request.caller.holder)
    if request.forward != nil { directives.append(.endForward(id: id)) }
  }

  private mutating func respond(_ status: DNSResponse.Status, to request: Pending, _ effects: inout Effects) {
    send(DNSResponse(to: request.query, overTCP: request.caller.usesTCP).finished(status), to: request.caller, &effects)
  }

  private mutating func respond(alias: String, _ addresses: [IPAddress], to request: Pending, _ effects: inout Effects)
  {
    guard let name = DNSResponse.encode(alias) else { return respond(.noSuchName, to: request, &effects) }
    var response = DNSResponse(to: request.query, overTCP: request.caller.usesTCP)
    response.add(.cname, name)
    for address in addresses { response.add(address, named: name) }
    send(response.finished(.success), to: request.caller, &effects)
  }

  private mutating func send(_ bytes: [UInt8], to caller: DNSCaller, _ effects: inout Effects) {
    switch caller.route {
    case .datagram(let local): directives.append(.send(bytes, to: caller.address, from: local))
    case .stream(let id):
      guard let sent = connections[id]?.responseBytes else { return }
      effects.outbox.send(id, bytes: DNSStream.frame(bytes))
      connections[id]?.responseBytes += bytes.count
      if sent + bytes.count > Self.responseBytesPerConnectionMax { close(id, &effects) }
    }
  }
}

extension DNSCaller {
  fileprivate var holder: IPAddress { address.host.holder }
}

extension DNSName {
  /// The namespace that the name spells out.
  fileprivate var namespace: String? { domain == .nomad ? qualifier : nil }
}

extension PerAddressCounter {
  /// Whether `host` may take another slot. It may only while it holds fewer slots than remain free, so that one address
  /// cannot take all of them.
  func hasRoom(for host: IPAddress, within maximum: Int) -> Bool { self[host] < maximum - total }
}
