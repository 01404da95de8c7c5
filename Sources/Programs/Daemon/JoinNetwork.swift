import Base
import Configuration
import Durable
import Reactor
import Workload

/// The network in which an agent meets its cluster, if no setting decides its address.
///
/// A new agent advertises the address from which it reaches its join addresses. Once it has a cluster, its peers and
/// its tasks depend on that address, so it keeps the network, whatever becomes of the join addresses and the routes.
struct JoinNetwork {
  @Shared private var configuration: AgentConfiguration

  init(_ configuration: AgentConfiguration) { self.configuration = configuration }

  /// The entries through which the agent finds its cluster.
  var entries: [JoinEntry] {
    if configuration.isServer { return configuration.serverJoin.entries }
    return configuration.servers.map(JoinEntry.endpoint) + configuration.clientJoin.entries
  }

  /// The addresses of those entries that need no lookup.
  var literalPeers: [IPAddress] {
    entries.compactMap { if case .endpoint(.address(let address)) = $0 { address.host } else { nil } }
  }

  /// A client that becomes a server too keeps its network, so both directories count.
  private var files: [SmallFile] {
    [configuration.serverDirectory, configuration.clientDirectory].compactMap { $0 }.map {
      SmallFile($0 + "/join-network")
    }
  }

  /// What `save` has written. An agent that cannot read its directory reports that when it opens its state.
  var saved: String? {
    files.lazy.compactMap { try? $0.read() }.map { String(decoding: $0, as: UTF8.self).filter { !$0.isWhitespace } }
      .first { !$0.isEmpty }
  }

  /// Whether the agent is a server that has been part of a quorum.
  var hasCommitted: Bool { (try? ServerSecrets(configuration))?.hasCommitted ?? false }

  /// The network to start in, as a value of `prefer_network`; nil for the default address. A start waits for no lookup,
  /// so `JoinNetworkWatch` follows the entries that need one.
  func preference(on host: HostFacts) -> String? {
    if let saved { return saved }
    let hasRun: Bool = configuration.clientDirectory.map { SmallFile.exists($0 + "/client-state") } ?? false
    guard !entries.isEmpty, !hasRun, !hasCommitted else { return nil }
    let guess: IPAddress? = configuration.isServer && configuration.tls.rpc ? host.addressForFirstServer : nil
    guard let address = configuration.address(toReach: literalPeers, on: host) ?? guess, address != host.defaultAddress
    else { return nil }
    return host.preference(for: address)
  }

  /// Makes later starts use this network. False if the agent keeps nothing on disk.
  func save(_ preference: String) throws(DurableError) -> Bool {
    try files.first?.replace(Array((preference + "\n").utf8)) != nil
  }
}

extension AgentConfiguration {
  /// The address that this agent should advertise to peers at these addresses; nil if they do not tell.
  package func address(toReach peers: [IPAddress], on host: HostFacts) -> IPAddress? {
    guard let source = host.address(toReach: peers, source: HostSystem.sourceAddress) else { return nil }
    // Without TLS, neither the agent's traffic nor the ports of its tasks move to a public address unasked.
    guard tls.rpc else { return source.isPrivate || host.defaultAddress?.isPrivate != true ? source : nil }
    guard isServer, source.isPrivate, peers.allSatisfy(\.isPublic) else { return source }
    // The route leads through NAT, and servers must be able to dial each other.
    let family: Int = source.networkBytes.count
    return host.candidates.map(\.address).first { $0.isPublic && $0.networkBytes.count == family } ?? source
  }
}
