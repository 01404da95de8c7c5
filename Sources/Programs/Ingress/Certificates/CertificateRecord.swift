import Base
import Crypto

/// A name's certificate and the state of its orders. They share one variable, so one check-and-set covers both.
struct CertificateRecord: Equatable {
  /// A certificate chain with its private key, both in PEM.
  struct KeyPair: Equatable {
    let chain: String
    let key: String
    /// The period of validity in Unix seconds; `nil` if the pair cannot serve the name.
    private(set) var validity: ClosedRange<Int64>?
    /// The names for which Traefik would serve the certificate.
    private(set) var names: [String] = []
    /// The first certificate of the chain in DER.
    private(set) var leaf: [UInt8] = []
    /// Why the pair cannot serve the name, as a clause.
    private(set) var defect: String?

    init(chain: String, key: String, for name: String) {
      self.chain = chain
      self.key = key
      guard let certificate = try? Certificate(pem: chain), certificate.notBefore <= certificate.notAfter else {
        defect = "its item crt is not a certificate chain in PEM"
        return
      }
      defect = findDefect(of: certificate, for: name)
      guard defect == nil else { return }
      leaf = certificate.der
      validity = certificate.notBefore...certificate.notAfter
      names = (certificate.dnsNames + [certificate.subject.commonName]).compactMap { $0?.lowercased() }
    }

    private func findDefect(of certificate: Certificate, for name: String) -> String? {
      guard let privateKey = try? PrivateKey(pem: key) else {
        return "its item key is not an RSA or ECDSA key in PEM without a passphrase"
      }
      guard privateKey.publicKey == certificate.publicKey else { return "its key is not that of its first certificate" }
      let accepted = [name, AllowedDomain.wildcard(for: name)]
      guard certificate.dnsNames.contains(where: { accepted.contains($0.lowercased()) }) else {
        return "its certificate is for other names"
      }
      // The proxies' template skips a pair that contains any other character. Such a pair is rejected here, so that it
      // does not overwrite the last good copy and leave the name without a certificate.
      let lines = (chain + key).split { ["\n", "\r", "\r\n"].contains($0) }
      return lines.allSatisfy { $0.isAlphanumeric(or: "+/= -") } ? nil : "it has text outside its PEM blocks"
    }

    func isValid(at now: Int64) -> Bool { validity?.contains(now) == true }
  }

  let name: String
  /// The variable's modify index; 0 if it does not exist.
  var index = "0"
  var pair: KeyPair?
  /// The ACME server that has issued `pair`; `nil` for a certificate that the operator has stored.
  var issuedBy: String?
  /// The ACME server of the last order, to which `attempts` and `retryAt` apply.
  var orderedFrom: String?
  /// The ID of the order whose result is not known yet.
  var order: String?
  /// The private key for the next certificate. All attempts use the same key, so that a certificate that arrives late
  /// from an earlier attempt can still be used.
  var nextKey: String?
  /// The number of orders since the last one that succeeded.
  var attempts: UInt8 = 0
  /// No order is placed before this time, in Unix seconds.
  var retryAt: Int64 = 0
  /// The CA itself has named `retryAt`.
  var isRateLimited: Bool = false
  var failure: IngressProblem?
  /// Set by `nomad ingress renew`, or on the advice of the CA.
  var isRenewalRequested = false

  var isBroken: Bool { pair != nil && pair?.validity == nil }

  /// The time when two thirds of the certificate's life have passed; 0 without a certificate.
  var renewAt: Int64 { pair?.validity.map { $0.upperBound - Int64($0.count / 3) } ?? 0 }

  var path: String { IngressClient.Path.certificates + encodedName }
  /// The path of the copy that the proxies load.
  var livePath: String { IngressClient.Path.live + encodedName }

  /// The name as part of a variable's path, which may contain neither `.` nor `*`. Their replacements cannot occur in a
  /// host name, so no two names get the same path.
  private var encodedName: String { name.replacing(".", with: "_").replacing("*", with: "~") }
}

extension CertificateRecord {
  init(path: String, _ variable: IngressClient.Variable) {
    let encoded = String(path.drop { $0 != "/" }.dropFirst())
    self.init(name: encoded.replacing("_", with: ".").replacing("~", with: "*"), index: variable.index)
    let items = variable.items
    if items["crt"] != nil || items["key"] != nil {
      pair = KeyPair(chain: items["crt", default: ""], key: items["key", default: ""], for: name)
    }
    issuedBy = items["issued_by"]
    orderedFrom = items["ordered_from"]
    order = items["order"]
    nextKey = items["next_key"]
    attempts = UInt8(items["attempts", default: ""]) ?? 0
    retryAt = Int64(UInt32(items["retry_at", default: ""]) ?? 0)
    failure = items["cause"].map { IngressProblem($0, remedy: items["remedy", default: ""]) }
    failure?.needsOperator = items["needs_operator"] != nil
    isRenewalRequested = items["renew"] != nil
    isRateLimited = items["rate_limited"] != nil
  }

  var items: [String: String] {
    let all: [String: String?] = [
      "crt": pair?.chain, "key": pair?.key, "issued_by": issuedBy, "ordered_from": orderedFrom, "order": order,
      "next_key": nextKey, "attempts": "\(attempts)", "retry_at": "\(retryAt)", "cause": failure?.cause,
      "remedy": failure?.remedy, "needs_operator": failure?.needsOperator == true ? "true" : nil,
      "renew": isRenewalRequested ? "true" : nil, "rate_limited": isRateLimited ? "true" : nil,
    ]
    return all.compactMapValues { $0 }
  }
}

extension IngressClient {
  /// Asks the issuer to order the certificate that serves `host`, and returns that certificate's name.
  package func requestRenewal(of host: String) throws -> String {
    let settings = try self.settings()
    let name = settings.certificateName(of: host)
    let path = CertificateRecord(name: name).path
    let report = try IngressStatus.report(self)
    let isListed = report.names.contains { $0.state != .refused && settings.certificateName(of: $0.name) == name }
    guard isListed || report.omitted > 0, case let variable = try read(path), !variable.items.isEmpty else {
      throw IngressProblem(
        "No service has a certificate or an order for \(host.quoted).",
        remedy: "'nomad ingress status' lists the names.")
    }
    var record = CertificateRecord(path: path, variable)
    record.isRenewalRequested = true
    try write(record.items, to: path, at: record.index)
    return name
  }
}
