import Base
import Configuration
import Crypto
import Durable
import Glibc
import Joining
import Reactor

/// A grant, and what it was given for.
struct ReceivedGrant {
  let grant: JoinGrant
  /// Where the granting server was reached.
  let server: SocketAddress
  let key: PrivateKey

  /// The CA that a grant for a server holds, acting for `region`.
  func authority(for region: String) throws(CryptoError) -> ClusterAuthority {
    try ClusterAuthority(pem: grant.authorityKey + Certificate(der: grant.authority).pem, region: region)
  }
}

/// The questions that `init` and `join` ask the servers that a token names.
struct JoinQueries {
  let servers: [SocketAddress]
  let given: AgentConfiguration
  /// The only region that will do; nil for any.
  var region: String?

  /// A new server is added within a second or two, but one that has moved only when its old address has been silent.
  private static let confirmationTime = Interval.seconds(90)

  /// Returns the dialer with its outcome.
  func ask(
    _ credential: JoinDialer.Credential, key: PrivateKey, for purpose: JoinDialer.Purpose = .admission,
    patience: Interval = JoinDialer.patience, at others: [SocketAddress]? = nil
  ) throws -> JoinDialer {
    try JoinShell.run(as: given) { now, effects in
      JoinDialer(
        with: credential, key: key, name: given.name, region: region, servers: others ?? servers, for: purpose,
        patience: patience, at: now, effects: &effects)
    }
  }

  /// Spends a use of the token on a new key.
  ///
  /// The key is on disk before it is sent. The same key again counts as the same use, so a command that is killed or
  /// loses its answer can be repeated. If the token is known not to be spent, nothing is left behind.
  func useToken(_ token: JoinToken, for setUp: SetUp) throws -> ReceivedGrant {
    let file = SmallFile(setUp.directory.joiningKey)
    if let earlier = try? file.decoded(PrivateKey.init(pem:)) {
      return try ask(.token(token), key: earlier).admission(for: earlier)
    }
    var created: [String] = []
    var path = setUp.directory.tls
    while !SmallFile.exists(path) {
      created.append(path)
      path = path.parentDirectory
    }
    let key = try PrivateKey.generate()
    try setUp.makeConfigurationDirectories()
    try setUp.writer().write(key.pem, to: file.path, mode: 0o600, .operator)
    let dialer = try ask(.token(token), key: key)
    if dialer.isRefused || !dialer.hasAsked {
      try file.remove()
      // A directory that is not empty belongs to somebody else by now.
      for path in created { unsafe rmdir(path) }
    }
    return try dialer.admission(for: key)
  }

  /// Whether a server sees the agent in the cluster now. Otherwise returns what the servers have said.
  func absence(of agent: AgentIdentity, _ credential: JoinDialer.Credential, key: PrivateKey) throws -> JoinFailure? {
    let dialer = try ask(credential, key: key, for: .confirmation(of: agent), patience: .zero)
    if case .failure(let failure) = dialer.outcome { return failure }
    return nil
  }

  /// Why the server on this machine is not part of the region that `region` describes; nil if it is.
  ///
  /// The others may list a server that does not follow them: it may lead a cluster of its own, be closed to them by a
  /// firewall, or have a certificate that they refuse. So it has to say the same itself.
  func dissent(from region: RegionDetails, _ credential: JoinDialer.Credential, key: PrivateKey) throws -> String? {
    let address = try Self.ownServer(given)
    let dialer = try ask(credential, key: key, patience: .zero, at: [address])
    switch dialer.outcome {
    case nil: return "this machine's server does not answer"
    case .failure(let failure): return "this machine's server does not answer: \(failure)"
    case .success where dialer.server != address:
      // A server without the cluster's state refers to the others.
      return region.hasLeader ? "this machine's server has not received the cluster's state from the leader" : nil
    case .success(let grant):
      // An agent of an earlier version, which has not been restarted yet, tells nothing.
      guard let own = grant.details else { return nil }
      if !own.raftCluster.isEmpty, !region.raftCluster.isEmpty, own.raftCluster != region.raftCluster {
        return "this machine's server belongs to another cluster"
      }
      return region.hasLeader && !own.hasLeader ? "this machine's server does not hear from the leader" : nil
    }
  }

  /// What the server at `address` itself says; nil if none answers there.
  func grant(at address: SocketAddress, _ credential: JoinDialer.Credential, key: PrivateKey) throws -> JoinGrant? {
    let dialer = try ask(credential, key: key, patience: .zero, at: [address])
    guard case .success(let grant) = dialer.outcome, dialer.server == address else { return nil }
    return grant
  }

  /// Where the server on this machine listens.
  static func ownServer(_ given: AgentConfiguration) throws -> SocketAddress {
    let bound = try ResolvedAddresses(given).bindRPC
    return bound.host.isUnspecified ? SocketAddress(.loopback, port: bound.port) : bound
  }

  /// Returns when a server sees the agent in the cluster, and throws if none does in time. `identity` is nil until the
  /// agent has made its own. With `region`, the agent is a server, and has to agree that it is part of that.
  func confirm(
    _ credential: JoinDialer.Credential, key: PrivateKey, in region: RegionDetails? = nil,
    identity: () throws -> AgentIdentity?
  ) throws {
    var failure: String?
    let isConfirmed = try waitUntil(within: Self.confirmationTime) {
      guard let agent = try identity() else { return false }
      failure = try absence(of: agent, credential, key: key).map { "\($0)" }
      if failure == nil, let region { failure = try dissent(from: region, credential, key: key) }
      return failure == nil
    }
    guard !isConfirmed else { return }
    let needs =
      given.isServer
      ? "Servers need ports 4647 and 4648 between each other, and names of their own"
      : "A client needs port 4647 of the servers, and the secret that they know its node by"
    throw StartFailure(
      sentence: "the files are written, but after \(Int(Self.confirmationTime.seconds)) s the agent is not in the "
        + "cluster; its log says why. \(needs). This command can be repeated" + (failure.map { "\n\($0)" } ?? ""))
  }
}

extension JoinQueries {
  /// Asks the server on this machine.
  init(ownServerOf given: AgentConfiguration) throws { self.init(servers: [try Self.ownServer(given)], given: given) }
}

extension JoinDialer {
  /// Throws why there is no grant.
  func admission(for key: PrivateKey) throws -> ReceivedGrant {
    guard let grant = try outcome?.get(), let server else {
      throw StartFailure(sentence: "joining was interrupted; run the command again")
    }
    return ReceivedGrant(grant: grant, server: server, key: key)
  }
}

extension ClusterAuthority {
  /// The same as `ownCredential(uses:at:)`, by this machine's clock.
  func ownCredential(uses: UInt8 = 0) throws(CryptoError) -> JoinDialer.Credential {
    try ownCredential(uses: uses, at: Loop.wallNow())
  }
}

extension JoinToken {
  /// Reads a token from the command line, or with `-` from standard input.
  init(argument: String) throws(JoinFailure) {
    try self.init((argument == "-" ? readLine() ?? "" : argument).filter { !$0.isWhitespace })
  }
}
