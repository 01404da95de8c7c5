import Base
import Configuration
import Crypto
import Durable
import Joining

/// The files of the `tls` block, read and checked.
struct AgentCertificates {
  let context: TLSContext
  let certificate: Certificate
  /// The intermediate or root CA certificate in the chain that expires first; nil if none is known.
  let authority: Certificate?
  /// A message that explains why other agents will reject the certificate. The agent starts anyway, because the clock
  /// may be corrected soon, and a client has tasks to manage.
  let rejectionReason: String?

  /// Nil if the configuration asks for no TLS.
  init?(_ configuration: AgentConfiguration, at now: WallTime) throws(StartFailure) {
    let tls = configuration.tls
    guard tls.rpc || tls.http else { return nil }
    let authorities =
      tls.caFile.isEmpty ? [] : try Self.read("ca_file", tls.caFile, "the CA's certificate", Certificate.all(inPEM:))
    let chain = try Self.read("cert_file", tls.certFile, "this agent's certificate", Certificate.all(inPEM:))
    let key = try Self.read("key_file", tls.keyFile, "the key of \(tls.certFile)", PrivateKey.init(pem:))
    guard let credentials = TLSContext.Credentials(chain: chain, key: key) else {
      throw StartFailure(
        sentence: "tls.key_file \(tls.keyFile) is not the key of the first certificate in \(tls.certFile); "
          + "name the two files that were made together" + Self.repairAdvice(of: tls.keyFile))
    }
    let suites = tls.cipherSuites.split(separator: ",").map { String($0.filter { !$0.isWhitespace }) }
    do throws(CryptoError) {
      context = try TLSContext(
        trusting: authorities, showing: credentials, versionMin: .init(rawValue: tls.minVersion) ?? .tls12,
        cipherSuites: suites.isEmpty ? TLSContext.defaultCipherSuites : suites)
    } catch {
      throw StartFailure(sentence: "tls: \(error); check tls_cipher_suites and \(tls.certFile)")
    }
    certificate = chain[0]
    // A file may hold a CA twice, with the old dates and the new, so take the copy that expires last.
    let root = authorities.filter { $0.subject == chain.last?.issuer }.max { $0.notAfter < $1.notAfter }
    authority = (chain.dropFirst() + [root].compactMap { $0 }).min { $0.notAfter < $1.notAfter }
    rejectionReason = Self.rejectionReason(of: chain, authorities, configuration, at: now)
  }

  private static func read<Value>(
    _ setting: String, _ path: String, _ content: String, _ parse: (String) throws(CryptoError) -> Value
  ) throws(StartFailure) -> Value {
    func failure(_ reason: String) -> StartFailure {
      StartFailure(
        sentence: "tls.\(setting) \(path): \(reason); name a readable PEM file with \(content)" + repairAdvice(of: path)
      )
    }
    let bytes: [UInt8]?
    do throws(DurableError) { bytes = try SmallFile(path).read() } catch { throw failure("\(error)") }
    guard let bytes else { throw failure("there is no such file") }
    do throws(CryptoError) { return try parse(String(decoding: bytes, as: UTF8.self)) } catch {
      throw failure(error.description)
    }
  }

  /// Advice to append to the error about a damaged file; empty unless `nomadd init` or `nomadd join` wrote the file.
  private static func repairAdvice(of path: String) -> String {
    SmallFile.exists(path.parentDirectory.parentDirectory + "/" + SetUpDirectory.optionsName)
      ? ", or let `nomadd join` with a new token write it again (`nomadd init` on the only server)" : ""
  }

  private static func rejectionReason(
    of chain: [Certificate], _ authorities: [Certificate], _ configuration: AgentConfiguration, at now: WallTime
  ) -> String? {
    let tls = configuration.tls
    let region = configuration.region
    let role: PeerIdentity.Role = configuration.isServer ? .server : .client
    let command = "`nomad tls cert create -\(role.rawValue) -region \(region)`"
    do throws(CryptoError) {
      // A certificate that is used only for HTTPS may be issued by any CA.
      try chain[0].verify(against: tls.rpc ? authorities : [chain[0]], through: Array(chain.dropFirst()), at: now)
    } catch {
      if chain[0].isRenewable, now.unixSeconds > chain[0].notAfter {
        return "tls.cert_file \(tls.certFile) expired at \(chain[0].end); the agent renews it as soon as it can"
      }
      if chain[0].isRenewable, authorities.contains(where: chain[0].isSigned) {
        return
          "tls.cert_file \(tls.certFile) will not be trusted: \(error); if the clock is right, the agent renews it "
          + "as soon as it can"
      }
      return "tls.cert_file \(tls.certFile) will not be trusted: \(error); make a new one with \(command), or check "
        + "tls.ca_file and the clock"
    }
    let identity = chain[0].identity
    guard tls.rpc, tls.verifiesServerHostname, !identity.isNamed(role, of: region),
      !identity.isNamed(.server, of: region)
    else { return nil }
    return
      "tls.cert_file \(tls.certFile) is for \(identity), not for \(role.name(in: region)); make one with \(command)"
  }
}
