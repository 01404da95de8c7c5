import Base
import HTTP
import Workload

/// A client's DNS server and Consul-compatible catalog, both answered from one replica of the service catalog.
///
/// Calling order: pass what happened to the `handle...` methods. At the end of a turn, and at `deadline`, call
/// `endTurn`, and then carry out `takeDirectives()` and the outbox.
public struct DiscoveryMachine {
  /// The socket on which a connection was accepted.
  public enum Listener: Sendable {
    /// DNS on a configured address, which answers any peer with a private IP address.
    case dns
    /// DNS at the address of a bridge, for the host and its tasks only.
    case taskDNS
    case catalog
  }

  private var view: CatalogView
  private var follower: CatalogFollower
  private var names = NameServer()
  private var catalog = CatalogServer()

  /// Agents add this header to their Consul requests. The catalog rejects requests that have it, so that no agent
  /// mistakes the catalog of a nomadd client for a real Consul.
  public static let agentHeader = "x-nomadd-agent"

  /// The indexes of blocking queries start at the time in milliseconds, so that they also grow across restarts.
  public init(_ settings: DiscoverySettings, at now: WallTime) {
    let index = UInt64(clamping: now.unixNanoseconds / 1_000_000) + 1
    view = CatalogView(settings: settings, replica: CatalogReplica(index: index, settings))
    follower = CatalogFollower(namespaces: settings.namespaces)
  }

  /// The value of the last `setHost`.
  public var host: DiscoveryHost { view.host }
  /// For the `SearchDomain.label` of each job on this node, its `SearchDomain.serviceNames`.
  public var declaredServices: [String: Set<String>] {
    get { view.declaredServices }
    set { view.declaredServices = newValue }
  }
  /// The value of the last `setPrivateNames`.
  public var privateNames: PrivateNames { view.privateNames }
  /// Whether a server has confirmed `shards`, and is sending their changes.
  public var isCurrent: Bool { follower.isCurrent }
  /// Changes whenever `shards` does.
  public var revision: UInt64 { follower.hasCatalog && !follower.isIdle ? view.replica.index : 0 }
  /// The shards of the replica, to be saved for `restore`; nil unless the replica is being kept current. A shard holds
  /// the services and nodes whose names hash to its number. Empty shards have the checksum 0 and are left out.
  public var shards: [CatalogShard]? { revision == 0 ? nil : view.replica.shards.filter { $0.checksum != 0 } }
  /// How many instances and nodes the replica has.
  public var rowCount: Int { view.replica.rowCount }
  /// The IDs of the nodes that share a service with another node, which could answer in their place, and of those with
  /// instances that the leader does not reach, whose connections may have to be reset. It reads all instances.
  public var nodesToWatch: Set<String> {
    let spreads = view.replica.services.values.map { service in Set(service.instances.map(\.host.id)) }
    let doubted = view.replica.services.values.flatMap { $0.instances.filter { !$0.host.isReachable }.map(\.host.id) }
    return Set(spreads.filter { $0.count > 1 }.joined()).union(doubted)
  }
  /// Changes whenever `members` does; nil unless a server has sent them all in this run.
  public var membersRevision: UInt64? { follower.hasAllLists ? view.replica.membersIndex : nil }
  /// The nodes of the private network, in the order of their IDs.
  public var members: [PrivateNetwork.Member] {
    PrivateNetwork.Member.resolvingSightings(view.replica.shards.flatMap(\.members))
  }
  /// When `endTurn` must be called at the latest.
  public var deadline: Instant? { earliest(follower.deadline, earliest(names.deadline, catalog.deadline)) }

  /// Whether a connection is one of this machine's.
  public func owns(_ id: ConnectionID) -> Bool { names.owns(id) || catalog.http.isOpen(id) }

  /// Replaces what the machine knows about the agent and its host.
  public mutating func setHost(_ host: DiscoveryHost, at now: Instant) {
    guard host != view.host else { return }
    view.host = host
    view.replica.advanceIndex()
    catalog.reviewAll(view, follower, at: now)
  }

  /// Call it when the private network has loaded its rules. It answers the queries that have waited for them.
  public mutating func setPrivateNames(_ privateNames: PrivateNames, at now: Instant, effects: inout Effects) {
    view.privateNames = privateNames
    names.advance(view, follower, at: now, &effects)
  }

  /// Loads the `shards` that an earlier run has saved, and starts following the servers' catalog. Queries are answered
  /// from the saved shards until a server responds.
  public mutating func restore(_ shards: [CatalogShard], at now: Instant) {
    view.replica.apply(shards)
    follower.recordRestore()
    follower.recordUse(of: nil, at: now)
  }

  /// Follows the catalog for the next ten minutes, even if no name is looked up.
  public mutating func follow(at now: Instant) { follower.recordUse(of: nil, at: now) }

  /// Keeps following the catalog if it is in use. A task that has looked up a name may need it again at any time.
  public mutating func keepFollowing(at now: Instant) {
    if !follower.isIdle { follower.recordUse(of: nil, at: now) }
  }

  /// Stops answering from the replica until a server responds. Other names are still forwarded.
  public mutating func expireCatalog() { follower.expire() }

  /// A datagram has arrived at the DNS socket with the address `local`.
  public mutating func handleDatagram(
    _ bytes: [UInt8], from peer: SocketAddress, to local: SocketAddress, on listener: Listener, at now: Instant,
    effects: inout Effects
  ) {
    guard allowsDNS(to: peer.host, on: listener) else {
      guard let query = DNSQuery(bytes) else { return }
      let refusal = DNSResponse(to: query, overTCP: false).finished(.refused)
      return names.directives.append(.send(refusal, to: peer, from: local))
    }
    let caller = DNSCaller(address: peer, route: .datagram(local), listener: listener)
    names.handleQuery(bytes, from: caller, view, &follower, at: now, &effects)
  }

  /// A peer has connected.
  public mutating func handleAccepted(
    _ id: ConnectionID, from peer: SocketAddress, on listener: Listener, at now: Instant, effects: inout Effects
  ) {
    if listener == .catalog { return catalog.handleAccepted(id, from: peer, view, at: now, &effects) }
    guard allowsDNS(to: peer.host, on: listener) else { return effects.outbox.abort(id) }
    names.handleAccepted(id, from: peer, on: listener, at: now, &effects)
  }

  /// Bytes have arrived on a connection, in any chunks.
  public mutating func handleReceived(_ id: ConnectionID, _ bytes: RawSpan, at now: Instant, effects: inout Effects) {
    guard names.owns(id) else { return catalog.http.handleReceived(id, bytes, at: now, effects: &effects) }
    names.handleReceived(id, bytes.copy(), view, &follower, at: now, &effects)
  }

  /// A connection has ended.
  public mutating func handleDisconnected(_ id: ConnectionID, _ end: StreamEnd, at now: Instant, effects: inout Effects)
  {
    names.handleDisconnected(id)
    catalog.http.handleDisconnected(id, end, at: now, effects: &effects)
  }

  /// Handles the result of a `.forward` directive. `response` is nil if the upstream DNS server cannot be reached.
  public mutating func handleForwarded(
    _ id: UInt64, _ response: [UInt8]?, from server: SocketAddress, at now: Instant, effects: inout Effects
  ) {
    names.handleForwarded(id, response, from: server, view, at: now, &effects)
  }

  /// A server has replied to the last `.call` directive. After a part, the call goes on.
  public mutating func handleReply(_ reply: [UInt8], isPart: Bool = false, at now: Instant, effects: inout Effects) {
    follower.handleReply(reply, isPart: isPart, &view.replica, at: now, &effects)
    wakeCallers(at: now, &effects)
  }

  /// The last `.call` directive has failed.
  public mutating func handleCallFailure(_ reason: String, at now: Instant, effects: inout Effects) {
    follower.fail(reason, at: now, &effects)
    wakeCallers(at: now, &effects)
  }

  /// Serves HTTP requests, and runs the timers that are due.
  public mutating func endTurn(at now: Instant, effects: inout Effects) {
    if let due = names.deadline, due <= now { names.advance(view, follower, at: now, &effects) }
    catalog.serve(view, &follower, at: now, &effects)
    if let call = follower.nextCall(at: now, effects: &effects) {
      names.directives.append(.call(call))
    }
  }

  /// Removes and returns the directives, oldest first.
  public mutating func takeDirectives() -> [DiscoveryDirective] {
    defer { names.directives = [] }
    return names.directives
  }

  private mutating func wakeCallers(at now: Instant, _ effects: inout Effects) {
    names.advance(view, follower, at: now, &effects)
    catalog.reviewAll(view, follower, at: now)
  }

  /// Whether `peer` may send queries. Only local and private peers may, because the source address of a datagram can be
  /// forged, and a resolver that answers everyone could be used for DNS amplification attacks.
  private func allowsDNS(to peer: IPAddress, on listener: Listener) -> Bool {
    view.host.isOwn(peer) || view.host.network(of: peer) != nil || (listener == .dns && peer.isPrivate)
  }
}
