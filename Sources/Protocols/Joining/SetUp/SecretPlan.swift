import Base
import Crypto

/// The decisions of an agent that starts with a cluster's secret. It sets its host up with the steps of `nomadd init`
/// and `nomadd join`: at the first start, and again if the host's identity is lost or is a copy.
public enum SecretPlan {
  /// What a secret means for a host.
  public enum Verdict: Hashable, Sendable {
    case setUp
    /// The host has what follows from this secret.
    case inPlace
    /// The host belongs to a cluster with another CA, and stays there.
    case unused
  }

  /// `pin` is the fingerprint of the secret's CA. A server takes another secret for as long as it has no cluster, so
  /// that a wrong one can be corrected. A client is set up only by a server that has accepted its secret.
  ///
  /// A member never moves to the CA of a secret that it does not trust. That may be the one which `nomadd rotate-ca`
  /// has ended, and its thief could pose as the servers.
  public static func verdict(on host: HostState, pin: [UInt8]) -> Verdict {
    guard host.isComplete else { return .setUp }
    let isTrusted: Bool = host.trusted.contains { $0.pin == pin }
    guard let server = host.server else {
      guard isTrusted else { return host.trusted.isEmpty ? .setUp : .unused }
      return host.credentials == nil || host.client?.isCopy == true ? .setUp : .inPlace
    }
    guard host.trusted.allSatisfy(\.isFromSecret) else { return isTrusted ? .inPlace : .unused }
    guard let own = server.authority else { return .setUp }
    if server.hasCommitted || server.origin?.hasFormed == true {
      return own.pin != pin ? .unused : server.isMemberCopy ? .setUp : .inPlace
    }
    return own.pin == pin && isTrusted && host.certifiedRegion == host.region && !server.isBlankCopy ? .inPlace : .setUp
  }

  /// The steps that make the host a server of the cluster with the CA `derived`. They need no other host.
  public static func steps(for host: HostState, under derived: ClusterAuthority) throws -> [SetUpStep] {
    guard let server = host.server else { preconditionFailure("the host is configured as a server") }
    var origin: ServerOrigin = server.origin ?? ServerOrigin(hasFormed: server.hasCommitted)
    origin.region = host.region
    origin.host = server.host
    origin.guessesNetwork = origin.guessesNetwork || server.guessesNetwork
    // A server that has only lost its configuration keeps its cluster's CA, which may have replaced the secret's.
    let kept: ClusterAuthority? = server.authority.flatMap {
      origin.hasFormed || server.hasCommitted || $0.pin == derived.pin ? $0 : nil
    }
    let authority: ClusterAuthority = kept ?? derived
    var steps: [SetUpStep] = []
    if server.configuredGossipKey == nil {
      // The other servers of a formerly open cluster have its key too. That of a wrong secret goes with the secret.
      let wrong: [UInt8]? = kept == nil ? try server.authority?.firstGossipKey() : nil
      let stored: [UInt8]? = server.storedGossipKey.flatMap { $0.isEmpty || $0 == wrong ? nil : $0 }
      let key: [UInt8] = try stored ?? authority.firstGossipKey()
      steps = [.useGossipKey(key), .updateKeyring(key)]
    }
    steps.append(.checkSettings)
    // These go before the origin, after which a repeated start would not recognize the copy.
    if server.isBlankCopy { steps += [.removeKey, .forgetServerID] }
    if server.isMemberCopy {
      origin.hasFormed = true
      let reason: String = "it is a copy of a server that is running"
      steps += [.removeKey, .setNodeAside(because: reason), .setServerAside(because: reason)]
    }
    let key: PrivateKey? = kept == nil || server.isBlankCopy || server.isMemberCopy ? nil : host.serverKey
    return steps + [
      .saveOrigin(origin), .installServer(authority, key: key, managementSecret: try authority.managementSecret()),
    ]
  }

  /// The steps that make the host a client with a server's grant. Its own files keep saying where it belongs.
  public static func steps(for host: HostState, granted answers: JoinAnswers) throws -> [SetUpStep] {
    try JoinPlan.steps(host, answers).filter { step in
      switch step {
      case .useRegion, .useDatacenter, .useServers: false
      default: true
      }
    }
  }
}
