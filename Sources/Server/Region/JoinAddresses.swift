import Base
import Membership

/// Tracks the join addresses of a server, and which of them may belong to a server that it has not reached yet.
/// docs/internals/decisions/0001-first-quorum.md has the reasons.
struct JoinAddresses: Sendable {
  /// How long an address must refuse connections before it counts as a host without a server. Until then, a server
  /// there may be restarting.
  static let refusalGracePeriod = Interval.seconds(5)
  /// How long the first dial of an address is waited for; enough for one lost packet.
  static let firstDialTimeout = Interval.seconds(3)
  /// The most addresses that are kept from one round of name resolution.
  static let countMax = 256
  /// An address that is no member's own may be a load balancer, which leads to another server each time. Its servers
  /// count as seen after this many answers.
  static let indirectAnswersMin = 8

  enum Contact: Hashable {
    /// The first dial has not ended, or the address is indirect and has yet to answer often enough.
    case awaited(since: Instant)
    /// The server there has answered, and is a member since. Final.
    case reached
    /// It has led only to this server so far.
    case ourselves
    case refusing(since: Instant, until: Instant)
    case wrongPort
    /// The address did not respond, or its server rejected the join.
    case failed
  }

  /// The addresses that this server advertises and listens at. They alone are never dialled.
  private(set) var own: Set<SocketAddress>
  /// The resolved join entries and remembered members, without `own`.
  private(set) var all: [SocketAddress] = []
  /// For each DNS name with several addresses, those addresses.
  private var names: [[SocketAddress]] = []
  private var contacts: [SocketAddress: Contact] = [:]
  private var answerCounts: [SocketAddress: Int] = [:]

  init(own: [SocketAddress]) { self.own = Set(own) }

  mutating func replace(with addresses: [SocketAddress], names: [[SocketAddress]], at now: Instant) {
    var seen = own
    all = Array(addresses.filter { seen.insert($0).inserted }.prefix(Self.countMax))
    self.names = names.filter { $0.count > 1 }
    contacts = Dictionary(uniqueKeysWithValues: all.map { ($0, contacts[$0] ?? .awaited(since: now)) })
    answerCounts = answerCounts.filter { contacts[$0.key] != nil }
  }

  /// `isDirect` says that an alive member advertises the address.
  mutating func recordOutcome(_ outcome: JoinOutcome, isDirect: Bool, at now: Instant) {
    let address = outcome.address
    guard let before = contacts[address], before != .reached else { return }
    var since = now
    if case .refusing(let first, _) = before { since = first }
    if outcome.isSuccess || outcome.result == .ownAddress { answerCounts[address, default: 0] += 1 }
    let isRead = isDirect || answerCounts[address, default: 0] >= Self.indirectAnswersMin
    contacts[address] =
      switch outcome.result {
      case .joined: isRead ? .reached : .awaited(since: now)
      case .ownAddress: isRead ? .ourselves : .awaited(since: now)
      case .failed(.refused): .refusing(since: since, until: now)
      case .wrongPort: .wrongPort
      case .refused, .failed: .failed
      }
  }

  /// Only a planted bug believes this for ever.
  mutating func recordAsOwn(_ address: SocketAddress) {
    own.insert(address)
    all.removeAll { $0 == address }
    contacts[address] = nil
  }

  /// Whether we have read the view of the other servers at this address.
  func isRead(_ address: SocketAddress) -> Bool { contacts[address] == .reached }

  func hasAnswered(_ address: SocketAddress) -> Bool { isRead(address) || contacts[address] == .ourselves }

  /// Whether the address has just answered, and may lead to further servers.
  func needsFurtherAnswers(_ address: SocketAddress) -> Bool {
    guard case .awaited? = contacts[address] else { return false }
    return answerCounts[address] != nil
  }

  /// Whether the first dial of each address has ended.
  var haveAllBeenTried: Bool { !contacts.values.contains { if case .awaited = $0 { true } else { false } } }

  /// Whether the address refers to this server, possibly with the wrong port.
  func isOurs(_ address: SocketAddress) -> Bool {
    own.contains(address) || contacts[address] == .ourselves
      || (contacts[address] == .wrongPort && own.contains { $0.host == address.host })
  }

  /// Whether the first answer of this address may still be on its way.
  func isAwaited(_ address: SocketAddress, at now: Instant) -> Bool {
    guard case .awaited(let since)? = contacts[address] else { return false }
    return now - since < Self.firstDialTimeout
  }

  /// One address for each host that may run a server which we have not reached. `known` are the gossip addresses of all
  /// members. With `isStrict`, two addresses of one family are always two hosts.
  func unreached(known: Set<SocketAddress>, isStrict: Bool) -> [SocketAddress] {
    let hosts = Set(known.map(\.host))
    func isUnreached(_ address: SocketAddress) -> Bool {
      if known.contains(address) || own.contains(address) { return false }
      switch contacts[address] {
      case .reached, .ourselves, nil: return false
      case .refusing(let since, let until): return until - since < Self.refusalGracePeriod
      case .wrongPort: return !hosts.contains(address.host)
      case .awaited, .failed: return true
      }
    }
    var aliases: Set<SocketAddress> = []
    var needed: Set<SocketAddress> = []
    for name in names {
      // A host has an address in each IP family, so one family covers all hosts of a name. Use a family that works, or
      // else the family with more addresses.
      let families = [name.filter(\.isIPv4), name.filter { !$0.isIPv4 }]
      let working = families.filter { !$0.allSatisfy(isUnreached) }.map { $0.filter(isUnreached) }
      // If some address of the name is accounted for and at most one is a member's, assume that all are one host's.
      let isOneHost = !isStrict && !working.isEmpty && name.count(where: known.contains) <= 1
      let hostAddresses = working.min { $0.count < $1.count } ?? families.max { $0.count < $1.count } ?? []
      aliases.formUnion(name)
      if !isOneHost { needed.formUnion(hostAddresses) }
    }
    return all.filter { isUnreached($0) && (needed.contains($0) || !aliases.contains($0)) }
  }
}

extension SocketAddress {
  fileprivate var isIPv4: Bool { host.networkBytes.count == 4 }
}

/// The kinds of refused join that need different advice.
private enum JoinRefusalCode {
  case encryptionMismatch
  /// The message already has a remedy, after a semicolon.
  case includesRemedy
  case other

  /// Classifies a refusal. A gossip peer sends no codes, so this is the one place that searches its message.
  init(_ message: String) {
    if message.contains("crypt") {
      self = .encryptionMismatch
    } else {
      self = message.contains(";") ? .includesRemedy : .other
    }
  }
}

extension JoinOutcome {
  /// The address, the cause and the remedy; nil for a success. Causes are worded as Go words them, which is what
  /// runbooks search for.
  var failure: String? {
    let useGossipPort = "servers join at the gossip port, which is 4648 unless ports.serf changes it"
    let check = "check that the host is up, and that TCP and UDP port \(address.port) are open between the servers"
    return switch result {
    case .joined: nil
    case .ownAddress: "\(address) is the address of this server; name another server"
    case .wrongPort(.rpc): "\(address) is an RPC port, which clients use; \(useGossipPort)"
    case .wrongPort(.http): "\(address) is an HTTP port; \(useGossipPort)"
    case .wrongPort(.tls): "\(address) is a TLS port; \(useGossipPort)"
    case .wrongPort(.ssh): "\(address) is an SSH port; \(useGossipPort)"
    case .refused(let text):
      switch JoinRefusalCode(text) {
      case .encryptionMismatch:
        "\(address): \(text); it has another secret than this server, or only one of them has any. Give all servers "
          + "the same cluster.secret, or the same encrypt key (a stored serf.keyring overrides the setting). If "
          + "`nomadd rotate-ca` has ended this server's secret, give it the new one, or use `nomadd join` with a token"
      case .includesRemedy: "\(address): \(text)"
      case .other: "\(address): \(text); check that a server runs there: \(useGossipPort)"
      }
    case .failed(.refused):
      "dial tcp \(address): connect: connection refused; no server listens there: start it, or correct the address"
    case .failed(.timedOut): "dial tcp \(address): i/o timeout; \(check)"
    case .failed(.unreachable): "dial tcp \(address): connect: no route to host; \(check)"
    case .failed(.reset), .failed(.finished), .failed(.tls):
      "read tcp \(address): connection closed by the peer, as an RPC port does; \(useGossipPort)"
    case .failed(.local):
      "dial tcp \(address): this host cannot open the connection; check that bind_addr is of the same address "
        + "family, and the limit on open files"
    }
  }

  /// Whether the failure points to a configuration mistake: the address responded, so a retry will not help.
  var isMisconfiguration: Bool {
    switch result {
    case .wrongPort, .refused, .failed(.reset), .failed(.finished): true
    case .joined, .ownAddress, .failed: false
    }
  }
}
