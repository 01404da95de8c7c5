import Agent
import Base
import Configuration
import Crypto
import Durable
import Joining
import Reactor
import Wire

/// What an agent finds of `nomadd init` and `nomadd join` when it starts.
struct StoredMembership {
  var machines = ClusterMembership()
  /// On servers.
  var managementSecret: String?
  var signInSecret: String?
  var origin: ServerOrigin?
  var acceptsJoiners: Bool { managementSecret != nil }

  /// A server whose certificate is due, or lacks one of its addresses, signs a new one here, before it is first shown.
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
    // Whatever is wrong with these files is reported when they are loaded for TLS.
    guard tls.rpc, var certificate = try? SmallFile(tls.certFile).certificate(), certificate.isRenewable,
      let key = try? SmallFile(tls.keyFile).decoded(PrivateKey.init(pem:)),
      let trusted = try? SmallFile(tls.caFile).decoded(Certificate.all(inPEM:)),
      let issuer = trusted.first(where: { $0.subject == certificate.issuer })
    else { return }
    guard configuration.isServer else {
      let signer = CertificateRenewal.Signer.servers(issuer, name: configuration.name, region: configuration.region)
      machines = ClusterMembership(
        renewal: CertificateRenewal(certificate, key: key, signedBy: signer, at: now.instant))
      return
    }
    let secrets = try ServerSecrets(configuration)
    guard let authority = try secrets.authority(), authority.authority.certificate.publicKey == issuer.publicKey else {
      throw StartFailure(
        sentence:
          "\(secrets.authorityFile.path) does not hold the key of the CA in \(tls.caFile), so this server could "
          + "not renew its certificate; name the right data_dir, or run `nomadd join` with a token for a server")
    }
    origin = secrets.origin
    let names = configuration.certificateNames(resolved)
    do throws(CryptoError) {
      (managementSecret, signInSecret) = (try authority.managementSecret(), try authority.signInSecret())
      let fresh = try authority.certificate(
        for: key.publicKey, as: .server, hosts: names.hosts, addresses: names.addresses, at: now.wall)
      // The renewal tries again if this fails, and says why.
      if certificate.isDue(at: now.wall) || fresh.addresses != certificate.addresses
        || fresh.dnsNames != certificate.dnsNames, configuration.store(fresh) == nil
      {
        certificate = fresh
      }
    } catch {
      throw StartFailure(sentence: "\(secrets.authorityFile.path): \(error)")
    }
    machines = ClusterMembership(
      acceptor: JoinAcceptor(authority, founderUses: try secrets.founderUses()),
      renewal: CertificateRenewal(
        certificate, key: key, signedBy: .own(authority, hosts: names.hosts, addresses: names.addresses),
        at: now.instant))
  }
}

extension AgentConfiguration {
  /// By which a server may be reached.
  func certificateNames(_ resolved: ResolvedAddresses) -> (hosts: [String], addresses: [IPAddress]) {
    let advertised = [advertise.http, advertise.rpc].compactMap {
      if case .name(let name, _) = $0 { name } else { nil }
    }
    return (
      [HostSystem.name] + advertised + agent.api.hosts,
      ([resolved.advertiseHTTP, resolved.advertiseRPC] + resolved.bindHTTP).map(\.host)
    )
  }

  /// Replaces `tls.cert_file`; returns why that has failed.
  fileprivate func store(_ certificate: Certificate) -> String? {
    do throws(DurableError) { try SmallFile(tls.certFile).replace(Array(certificate.pem.utf8), mode: 0o644) } catch {
      return "\(error); the agent must be allowed to write to that directory"
    }
    return nil
  }
}

/// Both files are small and rarely written, so that is done on the loop.
extension AgentShell {
  func store(_ certificate: Certificate) {
    let failure = configuration.store(certificate) ?? reloadCertificates()
    agent.certificateStored(certificate, failure: failure, at: loop.moment)
  }

  func store(_ uses: [TokenUse], for id: ConnectionID) {
    var failure: String?
    do { try ServerSecrets(configuration).usesFile.replace(uses.packed) } catch { failure = "\(error)" }
    agent.tokenUsesStored(for: id, failure: failure, at: loop.moment)
  }
}
