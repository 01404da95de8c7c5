import Agent
import Base
import Configuration
import Crypto
import Durable
import Joining
import Reactor
import Wire
import Workload

/// The credentials and join state that `nomadd init` or `nomadd join` has stored, as loaded at agent startup.
struct StoredMembership {
  /// The state machines that renew this agent's certificate and, on a server, answer `nomadd join`.
  @Shared var machines = ClusterMembership()
  /// The secret of the cluster's first management token, derived from the CA's key. Nil on clients.
  var managementSecret: String?
  /// The one-time token in the web UI link that `nomadd init` prints.
  var signInSecret: String?
  var origin: ServerOrigin?
  /// Whether this agent can answer `nomadd join`. That requires the CA's key, as does deriving `managementSecret`.
  var acceptsJoiners: Bool { managementSecret != nil }

  /// Loads the files. Before its first handshake, a server reissues its own certificate if that is due for renewal, is
  /// damaged, lacks one of the server's addresses or was not issued by the current CA.
  init(_ configuration: AgentConfiguration, _ resolved: ResolvedAddresses, at now: Moment) throws(StartFailure) {
    let tls = configuration.tls
    if configuration.serverDirectory != nil, configuration.isServer, !tls.rpc, !configuration.acl.isEnabled {
      let key = try ServerSecrets(configuration).authorityFile.path
      guard !SmallFile.exists(key) else {
        throw StartFailure(
          sentence: "\(key) belongs to a secure cluster, whose secrets this agent would serve without TLS and ACLs; "
            + "start it with --config and the directory of `nomadd init` or `nomadd join`, or move that file away to "
            + "open the cluster")
      }
    }
    // Errors in these files are reported when they are loaded for TLS.
    guard tls.rpc, var certificate = try? SmallFile(tls.certFile).certificate(), certificate.isRenewable,
      let key = try? SmallFile(tls.keyFile).decoded(PrivateKey.init(pem:)),
      let trusted = try? SmallFile(tls.caFile).decoded(Certificate.all(inPEM:)),
      let issuer = trusted.first(where: { $0.subject == certificate.issuer })
    else { return }
    guard configuration.isServer else {
      let signer = CertificateRenewal.Signer.servers(
        trusted.filter(\.isClusterAuthority), name: configuration.name, region: configuration.region)
      var renewal = CertificateRenewal(certificate, key: key, signedBy: signer, at: now.instant)
      // The start has warned of a secret that cannot be used.
      renewal.secretToken = try? configuration.secretToken(at: now.wall)
      machines = ClusterMembership(renewal: renewal)
      return
    }
    let secrets = try ServerSecrets(configuration)
    guard var authority = try secrets.authority(),
      authority.trusted.contains(where: { $0.publicKey == issuer.publicKey })
    else {
      throw StartFailure(
        sentence:
          "\(secrets.authorityFile.path) does not hold the key of the CA in \(tls.caFile), so this server could "
          + "not renew its certificate; name the right data_dir, or run `nomadd join` with a token for a server")
    }
    origin = secrets.origin
    let names = configuration.certificateNames(resolved)
    do throws(CryptoError) {
      managementSecret = try authority.managementSecret()
      signInSecret = try authority.signInSecret()
      let update = try CertificateUpdate(
        signedBy: authority, stored: authority, key: key.publicKey, hosts: names.hosts, addresses: names.addresses,
        at: now.wall)
      // If storing fails, `CertificateRenewal` retries later and logs the error.
      if update.isNeeded(having: certificate, trusting: trusted, at: now.wall) || !certificate.isSigned(by: issuer),
        configuration.store(update, trusting: trusted) == nil
      {
        certificate = update.certificate
        authority = update.authority ?? authority
      }
    } catch {
      throw StartFailure(sentence: "\(secrets.authorityFile.path): \(error)")
    }
    machines = ClusterMembership(
      acceptor: JoinAcceptor(authority, founderUses: try secrets.founderUses(), boundUses: try secrets.boundUses()),
      renewal: CertificateRenewal(
        certificate, key: key, signedBy: .own(authority, hosts: names.hosts, addresses: names.addresses),
        at: now.instant),
      original: try secrets.makeDuplicateWatch(configuration, key: key, at: now.instant))
    machines.networkInquiry = secrets.makeNetworkInquiry(key: key)
  }
}

extension AgentConfiguration {
  /// The DNS names and IP addresses that a server's certificate must cover.
  package func certificateNames(_ resolved: ResolvedAddresses) -> (hosts: [String], addresses: [IPAddress]) {
    let advertised = [advertise.http, advertise.rpc].compactMap {
      if case .name(let name, _) = $0 { name } else { nil }
    }
    return (
      [HostSystem.name] + advertised + agent.api.hosts,
      ([resolved.advertiseHTTP, resolved.advertiseRPC] + resolved.bindHTTP).map(\.host)
    )
  }

  /// Replaces the files that the update changes, and returns the error, if any. `known` are the CAs in `tls.ca_file`.
  fileprivate func store(_ update: CertificateUpdate, trusting known: [Certificate]) -> String? {
    for (file, text) in update.files(trusting: known) {
      do {
        switch file {
        case .trusted: try SmallFile(tls.caFile).replace(Array(text.utf8), mode: 0o644)
        case .authority: try ServerSecrets(self).authorityFile.replace(Array(text.utf8), mode: 0o600)
        case .certificate: try SmallFile(tls.certFile).replace(Array(text.utf8), mode: 0o644)
        }
      } catch {
        return "\(error); the agent must be allowed to write to that directory"
      }
    }
    return nil
  }
}

/// Stores certificates and join token uses. The files are small and rarely change, so they are written on the loop.
extension AgentShell {
  func store(_ update: CertificateUpdate) {
    // After a start under the next CA, this server would no longer look after the token.
    keptToken.replaceIfInvalid(asking: &agent)
    var failure: String?
    do throws(StartFailure) {
      let known = try SmallFile(configuration.tls.caFile).decoded(Certificate.all(inPEM:)) ?? []
      if update.dropsFormerAuthority, configuration.isServer {
        try ServerSecrets(configuration).recordEndedSecrets(of: known, except: update.trusted)
      }
      failure = configuration.store(update, trusting: known) ?? reloadCertificates()
      if failure == nil, let shouldClose = update.connectionsToClose(trusting: known) {
        network.endStreams(whosePeer: shouldClose)
      }
    } catch {
      failure = error.sentence
    }
    agent.certificateStored(update, failure: failure, at: loop.moment)
  }

  func store(_ uses: [TokenUse], for id: ConnectionID) {
    var failure: String?
    do {
      let secrets = try ServerSecrets(configuration)
      // The existence of `usesFile` identifies the first server, so no other server may create it.
      let file = SmallFile.exists(secrets.usesFile.path) ? secrets.usesFile : secrets.boundUsesFile
      try file.replace(uses.packed)
    } catch {
      failure = "\(error)"
    }
    agent.tokenUsesStored(for: id, failure: failure, at: loop.moment)
  }
}
