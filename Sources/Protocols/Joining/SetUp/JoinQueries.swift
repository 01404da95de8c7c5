import Base
import Crypto

/// A server's reply to a successful join request, with the server that issued it and the key that it was issued for.
public struct ReceivedGrant: Sendable {
  public let grant: JoinGrant
  /// Where the granting server was reached.
  public let server: SocketAddress
  public let key: PrivateKey

  /// The CA that a grant for a server holds, acting for `region`.
  public func authority(for region: String) throws(CryptoError) -> ClusterAuthority {
    try ClusterAuthority(pem: grant.authorityKey + Certificate(der: grant.authority).pem, region: region)
  }

  /// The credential for further requests to the granting region.
  public func credential(at now: WallTime) throws(CryptoError) -> JoinDialer.Credential {
    guard grant.authorityKey.isEmpty else { return try authority(for: grant.region).ownCredential(at: now) }
    return .certificate(try Certificate(der: grant.certificate), authority: try Certificate(der: grant.authority))
  }

  /// The RPC addresses of a grant for a client, beginning with the one that is known to work.
  var servers: [SocketAddress] { [server] + grant.servers.compactMap { SocketAddress($0) } }
}

/// The requests that `init` and `join` send to servers, one at a time.
public struct JoinQueries {
  /// Runs the dialer that its argument makes until that has an outcome, on a real or a simulated network.
  public typealias Transport = ((Instant, inout Effects) -> JoinDialer) throws -> JoinDialer

  private let servers: [SocketAddress]
  private let name: String
  private let region: String?
  private let transport: Transport

  /// `name` is the agent's. `region` is the one that the servers must belong to; nil for any.
  public init(servers: [SocketAddress], name: String, region: String? = nil, transport: @escaping Transport) {
    self.servers = servers
    self.name = name
    self.region = region
    self.transport = transport
  }

  /// The same requests, sent to other servers of any region.
  public func at(_ others: [SocketAddress]) -> JoinQueries {
    JoinQueries(servers: others, name: name, transport: transport)
  }

  /// Sends a join request. The result is in the returned dialer's `outcome`.
  public func sendRequest(
    _ credential: JoinDialer.Credential, key: PrivateKey, for purpose: JoinDialer.Purpose = .admission,
    retryTimeout: Interval = JoinDialer.retryTimeout
  ) throws -> JoinDialer {
    try transport { now, effects in
      JoinDialer(
        with: credential, key: key, name: name, region: region, servers: servers, for: purpose,
        retryTimeout: retryTimeout, at: now, effects: &effects)
    }
  }

  /// The grant of the first server; nil if the request fails or is redirected.
  public func grant(_ credential: JoinDialer.Credential, key: PrivateKey) throws -> JoinGrant? {
    let dialer = try sendRequest(credential, key: key, retryTimeout: .zero)
    guard case .success(let grant) = dialer.outcome, dialer.server == servers.first else { return nil }
    return grant
  }

  /// Why no server sees the agent in the cluster within `timeout`; nil if one does.
  public func absence(
    of agent: AgentIdentity?, _ credential: JoinDialer.Credential, key: PrivateKey, within timeout: Interval = .zero
  ) throws -> String? {
    guard let agent else { return "this host's agent has not started" }
    let dialer = try sendRequest(credential, key: key, for: .confirmation(of: agent), retryTimeout: timeout)
    if case .failure(let failure) = dialer.outcome { return "\(failure)" }
    return nil
  }

  /// Why the host is not a working part of the cluster that has made the grant, in each of its roles; nil if it is.
  /// `patience` is how long a host that is only a client may be unseen.
  public func absence(of host: HostState, from received: ReceivedGrant, patience: Interval = .zero, at now: WallTime)
    throws -> String?
  {
    let credential = try received.credential(at: now)
    let cluster = at([received.server])
    guard let server = host.server else {
      return try cluster.absence(of: host.client?.identity, credential, key: received.key, within: patience)
    }
    if let reason = try cluster.absence(of: server.identity, credential, key: received.key) { return reason }
    // Being listed by the others is not enough: the server may lead a separate cluster, be behind a firewall, or have a
    // certificate that they reject. So it is asked too.
    let local = at([server.address])
    let answer = try local.sendRequest(credential, key: received.key, retryTimeout: .zero)
    if let reason = Self.mismatch(of: answer.outcome, isOwn: answer.server == server.address, with: received.grant) {
      return "this host's server " + reason
    }
    guard let client = host.client, received.grant.details.hasLeader else { return nil }
    return try local.absence(of: client.identity, credential, key: received.key)
  }

  /// How the answer of the host's own server differs from the cluster's. `isOwn` is false if it was redirected, as it
  /// is by a server without the cluster's state.
  static func mismatch(of answer: Result<JoinGrant, JoinFailure>?, isOwn: Bool, with cluster: JoinGrant) -> String? {
    let region = cluster.details
    switch answer {
    case nil: return "does not answer"
    case .failure(let failure): return "does not answer: \(failure)"
    case .success where !isOwn: return region.hasLeader ? "has not received the cluster's state from the leader" : nil
    case .success(let own):
      if !own.details.raftCluster.isEmpty, !region.raftCluster.isEmpty, own.details.raftCluster != region.raftCluster {
        return "belongs to another cluster"
      }
      // Raft works without gossip, and the others need up to 45 seconds to count a server with another key as failed.
      if own.gossipKey != cluster.gossipKey { return "has another gossip key" }
      return region.hasLeader && !own.details.hasLeader ? "does not hear from the leader" : nil
    }
  }
}

extension JoinDialer {
  /// Returns the grant, or throws the dialer's failure.
  public func admission(for key: PrivateKey) throws -> ReceivedGrant {
    guard let grant = try outcome?.get(), let server else {
      throw JoinFailure("joining was interrupted; run the command again")
    }
    return ReceivedGrant(grant: grant, server: server, key: key)
  }
}
