import Base

/// Judges a connection that proves nothing by its source. Without TLS, that is all that keeps the internet out.
///
/// It admits loopback, private addresses, and what the operator has named. Its owner adds the members that it knows.
/// The agent's own address does not count, because a cloud's NAT delivers the internet to a private one.
public struct SourceGate: Sendable {
  /// Where a stranger has knocked.
  public enum Port: String, Sendable {
    case gossip
    case rpc = "RPC"
    case http = "HTTP"
  }

  private struct Knock {
    var host: IPAddress
    var port: Port
    var at: Instant
  }

  /// An agent tries again within half a minute, and a person needs longer to look.
  private static let retention: Interval = .minutes(5)
  private static let knocksMax: Int = 8
  private static let namedMax: Int = 4096

  private let trustedNetworks: [IPNetwork]
  private var named: Set<IPAddress> = []
  /// The latest knock of each host, the oldest first.
  private var knocks: [Knock] = []

  public init(trusting networks: [IPNetwork]) { trustedNetworks = networks }

  /// Whether the address is admitted, whoever the members are.
  public func admits(_ host: IPAddress) -> Bool {
    host.isNearby || named.contains(host) || trustedNetworks.contains { $0.contains(host) }
  }

  /// What a stranger is told. It says nothing about the cluster.
  public static func refusal(of host: IPAddress, isServer: Bool = true) -> String {
    "\(host) is a public address, and this agent has no TLS; to admit it, "
      + (isServer ? "run 'nomad server join \(host)' on that server, or " : "")
      + "add it to trusted_networks there, or give all hosts a secret (nomadd secret)"
  }

  /// Admits the host from now on, and returns where it has last knocked.
  @discardableResult
  mutating func name(_ host: IPAddress) -> Port? {
    if !host.isNearby, named.count < Self.namedMax { named.insert(host) }
    return knocks.firstIndex { $0.host == host }.map { knocks.remove(at: $0).port }
  }

  /// Remembers a host that was turned away, in place of the one that has been silent longest.
  mutating func recordKnock(from host: IPAddress, at port: Port, _ now: Instant) {
    knocks.removeAll { $0.host == host }
    if knocks.count == Self.knocksMax { knocks.removeFirst() }
    knocks.append(Knock(host: host, port: port, at: now))
  }

  /// The hosts that have been turned away lately, the latest first.
  func strangers(at now: Instant) -> [(host: IPAddress, port: Port)] {
    knocks.reversed().filter { now - $0.at < Self.retention }.map { ($0.host, $0.port) }
  }
}

extension IPAddress {
  /// Whether no host of the internet can have this address.
  public var isNearby: Bool {
    if isPrivate || isLoopback { return true }
    switch self {
    // The link-local networks are 169.254.0.0/16 and fe80::/10.
    case .v4(let value): return value >> 16 == 0xA9FE
    case .v6(let high, _, _): return high >> 54 == 0xFE80 >> 6
    }
  }
}
