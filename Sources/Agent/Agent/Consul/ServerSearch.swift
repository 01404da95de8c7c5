import Base
import Client
import JSON

/// Reads the servers' addresses from Consul's catalog, for as long as the agent is without its cluster.
///
/// An agent that knows no address asks at once. Any other first has `interval` to succeed with what it knows.
struct ServerSearch: Sendable {
  let service: String
  /// Servers look for `serf`, and clients for `rpc`.
  private let port: AgentService.Port
  /// A server with join entries asks no other datacenter, where it could draw in the new servers of another site.
  private let isLocal: Bool
  /// When the search began or will begin; nil while the agent has its cluster.
  private var startsAt: Instant?
  private var nextRemoteAt: Instant
  private var pending: Set<ConsulCall> = []
  private var queue: [ConsulCall] = []
  /// The local datacenter, whose name is empty here, and then the others, nearest first.
  private var datacenters = [""]
  private var found: [String: [SocketAddress]] = [:]
  /// When to call `poll`.
  private(set) var deadline: Instant

  /// The longest pause between two polls, and the shortest between two queries of other datacenters.
  private static let interval = Interval.seconds(5)
  /// After this time, the lack of a cluster is no longer put down to a start or an election.
  private static let patience = Interval.seconds(15)
  private static let datacentersMax = 25
  private static let addressesMax = 32

  init(service: String, port: AgentService.Port, knowsAddresses: Bool, isLocal: Bool, at now: Instant) {
    self.service = service
    self.port = port
    self.isLocal = isLocal
    deadline = knowsAddresses ? now + Self.interval : now
    startsAt = deadline
    nextRemoteAt = now
  }

  func isOverdue(at now: Instant) -> Bool { startsAt.map { now - $0 >= Self.patience } ?? false }

  mutating func poll(needsServers: Bool, at now: Instant) {
    deadline = now + Self.interval
    startsAt = needsServers ? startsAt ?? deadline : nil
    guard let startsAt, startsAt <= now else { return found.removeAll() }
    deadline = min(deadline, now + ConsulCall.pause(afterTryingFor: now - startsAt))
    ask(.listInstances(service: service, tag: port.rawValue, datacenter: ""))
  }

  mutating func nextCall() -> ConsulCall? { queue.isEmpty ? nil : queue.removeFirst() }

  /// If the reply lists instances, returns the addresses of all datacenters so far, those of the local one first.
  mutating func handle(
    _ call: ConsulCall, _ reply: ConsulMachine.Reply, at now: Instant, random: inout RandomSource
  ) -> [SocketAddress]? {
    pending.remove(call)
    guard case .success(.array(let rows)) = reply else { return nil }
    guard case .listInstances(_, _, let datacenter) = call else {
      // Consul sorts them by distance, so its own comes first.
      datacenters = [""] + rows.prefix(Self.datacentersMax).dropFirst().compactMap(\.string)
      found = found.filter { [datacenters] in datacenters.contains($0.key) }
      for name in datacenters.dropFirst() {
        ask(.listInstances(service: service, tag: port.rawValue, datacenter: name))
      }
      return nil
    }
    // Shuffling spreads the clients, and keeps stale entries from always taking the place of a live one.
    found[datacenter] = Array(rows.compactMap(Self.address).shuffled(using: &random).prefix(Self.addressesMax))
    // Servers federate with other datacenters, whereas a client goes there only for lack of a local server.
    if !isLocal, datacenter.isEmpty, now >= nextRemoteAt, port == .serf || rows.isEmpty || isOverdue(at: now) {
      nextRemoteAt = now + Self.interval
      ask(.listDatacenters)
    }
    return Array(datacenters.flatMap { found[$0] ?? [] }.prefix(Self.addressesMax))
  }

  /// Explains why a new agent with written addresses does not use what was found. Consul may list several clusters, so
  /// it only helps such an agent to find its own again.
  func passOver(_ addresses: [SocketAddress], at now: Instant, _ log: inout LogSink) {
    guard !addresses.isEmpty, isOverdue(at: now) else { return }
    let remedy = "start those servers, correct their addresses, or remove all addresses to let Consul decide"
    log.logRateLimited(
      .warn, "agent.consul", "waiting for the configured servers, and not using those that Consul lists",
      ["remedy": remedy], at: now)
  }

  private mutating func ask(_ call: ConsulCall) {
    if pending.insert(call).inserted { queue.append(call) }
  }

  /// The address of Consul's node stands in where a service has none, or has a host name.
  private static func address(of row: JSONValue) -> SocketAddress? {
    let hosts = ["ServiceAddress", "Address"].compactMap { key in IPAddress(row[key]?.string ?? "") }
    guard let host = hosts.first(where: { !$0.isUnspecified }),
      let port = UInt16(exactly: row["ServicePort"]?.integer ?? 0), port > 0
    else { return nil }
    return SocketAddress(host, port: port)
  }
}
