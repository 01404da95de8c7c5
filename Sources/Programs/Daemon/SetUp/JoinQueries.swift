import Base
import Configuration
import Crypto
import Durable
import Glibc
import Joining
import Reactor

/// A server's reply to a successful join request (the grant, which holds a certificate and the cluster's settings),
/// with the server that issued it and the key that it was issued for.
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

/// The requests that `init` and `join` send to the servers that a token names.
struct JoinQueries {
  let servers: [SocketAddress]
  /// This host's agent configuration.
  let given: AgentConfiguration
  /// The region that the server must belong to; nil for any.
  var region: String?

  /// How long to wait for the agent to appear in the cluster. A new server is added within seconds, but a server that
  /// has moved only after its old address has timed out.
  private static let confirmationTimeout = Interval.seconds(90)

  /// Sends a join request to `servers`, or to `others` if given, and blocks until it ends. The result is in the
  /// returned dialer's `outcome`.
  func sendRequest(
    _ credential: JoinDialer.Credential, key: PrivateKey, for purpose: JoinDialer.Purpose = .admission,
    retryTimeout: Interval = JoinDialer.retryTimeout, at others: [SocketAddress]? = nil
  ) throws -> JoinDialer {
    try JoinShell.run(as: given) { now, effects in
      JoinDialer(
        with: credential, key: key, name: given.name, region: region, servers: others ?? servers, for: purpose,
        retryTimeout: retryTimeout, at: now, effects: &effects)
    }
  }

  /// Spends a use of the token on a new key.
  ///
  /// The key is saved before the request is sent. Repeats with the same key count as one use, so a command that is
  /// killed or loses the response can be retried. If the token is known to be unspent, no files are left behind.
  func useToken(_ token: JoinToken, for setUp: SetUp) throws -> ReceivedGrant {
    let file = SmallFile(setUp.directory.joiningKey)
    if let earlier = try? file.decoded(PrivateKey.init(pem:)) {
      return try sendRequest(.token(token), key: earlier).admission(for: earlier)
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
    let dialer = try sendRequest(.token(token), key: key)
    if dialer.isRefused || !dialer.hasSentRequest {
      try file.remove()
      // `rmdir` leaves a directory alone if another process has put files into it meanwhile.
      for path in created { unsafe rmdir(path) }
    }
    return try dialer.admission(for: key)
  }

  /// Nil if a server sees the agent in the cluster within `timeout`; otherwise the failure that the servers report.
  func membershipFailure(
    of agent: AgentIdentity, _ credential: JoinDialer.Credential, key: PrivateKey, within timeout: Interval = .zero
  ) throws -> JoinFailure? {
    let dialer = try sendRequest(credential, key: key, for: .confirmation(of: agent), retryTimeout: timeout)
    if case .failure(let failure) = dialer.outcome { return failure }
    return nil
  }

  /// Why the local server is not part of the region that `region` describes; nil if it is.
  ///
  /// Being listed by the other servers is not enough: the local server may lead a separate cluster, be behind a
  /// firewall, or have a certificate that they reject. So it is asked directly.
  func localServerMismatch(from region: RegionDetails, _ credential: JoinDialer.Credential, key: PrivateKey) throws
    -> String?
  {
    let address = try Self.localServerAddress(given)
    let dialer = try sendRequest(credential, key: key, retryTimeout: .zero, at: [address])
    switch dialer.outcome {
    case nil: return "this host's server does not answer"
    case .failure(let failure): return "this host's server does not answer: \(failure)"
    case .success where dialer.server != address:
      // A server without the cluster's state redirects to the other servers.
      return region.hasLeader ? "this host's server has not received the cluster's state from the leader" : nil
    case .success(let grant):
      // An agent that still runs an earlier version sends no details.
      guard let own = grant.details else { return nil }
      if !own.raftCluster.isEmpty, !region.raftCluster.isEmpty, own.raftCluster != region.raftCluster {
        return "this host's server belongs to another cluster"
      }
      return region.hasLeader && !own.hasLeader ? "this host's server does not hear from the leader" : nil
    }
  }

  /// The grant of the server at `address`; nil if the request fails or is redirected.
  func grant(at address: SocketAddress, _ credential: JoinDialer.Credential, key: PrivateKey) throws -> JoinGrant? {
    let dialer = try sendRequest(credential, key: key, retryTimeout: .zero, at: [address])
    guard case .success(let grant) = dialer.outcome, dialer.server == address else { return nil }
    return grant
  }

  /// Where the server on this host listens.
  static func localServerAddress(_ given: AgentConfiguration) throws -> SocketAddress {
    let bound = try ResolvedAddresses(given).bindRPC
    return bound.host.isUnspecified ? SocketAddress(.loopback, port: bound.port) : bound
  }

  /// Waits until a server sees the agent in the cluster, and throws on timeout. `identity` returns nil until the agent
  /// has generated its ID. If `region` is given, the agent is a server and must itself confirm that it is in that
  /// region.
  func confirm(
    _ credential: JoinDialer.Credential, key: PrivateKey, in region: RegionDetails? = nil,
    identity: () throws -> AgentIdentity?
  ) throws {
    var failure: String?
    let isConfirmed = try waitUntil(within: Self.confirmationTimeout) {
      guard let agent = try identity() else { return false }
      failure = try membershipFailure(of: agent, credential, key: key).map { "\($0)" }
      if failure == nil, let region { failure = try localServerMismatch(from: region, credential, key: key) }
      return failure == nil
    }
    guard !isConfirmed else { return }
    let needs =
      given.isServer
      ? "Servers need ports 4647 and 4648 open between them, and unique names"
      : "A client needs access to port 4647 on the servers, and the node secret that it registered with"
    throw StartFailure(
      sentence: "the files are written, but after \(Int(Self.confirmationTimeout.seconds)) s the agent is not in the "
        + "cluster; its log says why. \(needs). This command can be repeated" + (failure.map { "\n\($0)" } ?? ""))
  }
}

extension JoinQueries {
  /// Creates queries that go to the server on this host.
  init(ownServerOf given: AgentConfiguration) throws {
    self.init(servers: [try Self.localServerAddress(given)], given: given)
  }
}

extension JoinDialer {
  /// Returns the grant, or throws the dialer's failure.
  func admission(for key: PrivateKey) throws -> ReceivedGrant {
    guard let grant = try outcome?.get(), let server else {
      throw StartFailure(sentence: "joining was interrupted; run the command again")
    }
    return ReceivedGrant(grant: grant, server: server, key: key)
  }
}

extension ClusterAuthority {
  /// The same as `ownCredential(uses:at:)`, by this host's clock.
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
