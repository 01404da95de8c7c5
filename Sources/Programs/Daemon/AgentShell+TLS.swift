import Agent
import Base
import Configuration
import Crypto
import Glibc
import Joining
import RPC
import Reactor
import Runner

/// Applies new certificates and a changed `tls` block without a restart.
extension AgentShell {
  /// Reads the files of the `tls` block again, for the handshakes that begin from now on. If they are unusable, nothing
  /// changes; the reason is logged and returned.
  @discardableResult
  func reloadCertificates() -> String? { applyTLS(configuration.tls) }

  /// Like `reloadCertificates`, but applies all settings of the given `tls` block.
  func applyTLS(_ tls: TLSSettings) -> String? {
    var wanted = configuration
    wanted.adopt(tls)
    let certificates: AgentCertificates?
    do throws(StartFailure) {
      certificates = try AgentCertificates(wanted, at: loop.wall)
      if let rejectionReason = certificates?.rejectionReason { throw StartFailure(sentence: rejectionReason) }
    } catch {
      agent.effects.log.log(.error, "agent", "TLS stays as it was", ["error": error.sentence])
      return error.sentence
    }
    let endsPlainRPC = configuration.tls.admitsPlainRPC && !tls.admitsPlainRPC
    configuration = wanted
    network.tls = certificates?.context
    runner?.nodeCredentials = configuration.nodeCredentials
    agent.setSecurity(rpc: configuration.server.rpc.tls, https: configuration.agent.https, at: loop.moment)
    agent.settings.description = configuration.answer
    if endsPlainRPC { network.endPlainStreams(acceptedOn: .rpc) }
    if let certificates {
      if tls.rpc {
        let key = certificates.certificate.publicKey.name
        if let keyName, keyName != key { agent.handleKeyReplaced(at: loop.moment) }
        keyName = key
      }
      logAndWatchExpiry(certificates)
    } else {
      agent.watchExpiry(of: nil, authority: nil, at: loop.moment)
    }
    return nil
  }

  /// Logs the certificate in use, starts watching its expiry, and warns about weak TLS settings.
  func logAndWatchExpiry(_ certificates: AgentCertificates) {
    let tls = configuration.tls
    let certificate = certificates.certificate
    agent.effects.log.log(
      .info, "agent", "using a TLS certificate",
      [
        "name": certificate.identity.names.first ?? "", "serial": certificate.serialNumber,
        "expires": CalendarTime(clamping: certificate.notAfter).text + "Z", "rpc": "\(tls.rpc)", "http": "\(tls.http)",
        "key": certificate.publicKey.name,
      ])
    agent.watchExpiry(of: certificate, authority: certificates.authority, at: loop.moment)
    if let rejectionReason = certificates.rejectionReason { agent.effects.log.log(.error, "agent", rejectionReason) }
    if tls.rpc, !tls.verifiesServerHostname {
      agent.effects.log.log(
        .warn, "agent", "any certificate from the CA can impersonate a server; set tls.verify_server_hostname = true")
    }
    if tls.rpc, tls.isUpgradeMode {
      agent.effects.log.log(
        .warn, "agent", "connections without TLS still work; remove tls.rpc_upgrade_mode when all agents have TLS")
    }
  }
}

extension AgentConfiguration {
  /// The TLS files and accepted peer names for fetching an ephemeral disk from another node; nil without TLS.
  var nodeCredentials: NodeCredentials? {
    guard tls.rpc || tls.http else { return nil }
    // The paths must be absolute, because the fetcher has a different working directory.
    let absolute = { (path: String) in path.isEmpty || path.hasPrefix("/") ? path : "/proc/\(getpid())/cwd/" + path }
    let roles = [PeerIdentity.Role.client, .server].map { $0.name(in: region) }
    return NodeCredentials(
      caFile: absolute(tls.caFile), certFile: absolute(tls.certFile), keyFile: absolute(tls.keyFile),
      names: tls.verifiesServerHostname ? roles : roles + [""])
  }
}
