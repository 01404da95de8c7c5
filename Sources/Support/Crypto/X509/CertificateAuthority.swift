import Base
import COpenSSL

/// A CA with its key. It signs certificates like those of `nomad tls`, which Nomad's agents accept.
public struct CertificateAuthority: Hashable, Sendable {
  /// The CA's own certificate, which peers must trust.
  public let certificate: Certificate
  /// Signs the certificates that the CA issues.
  public let key: PrivateKey

  /// Throws unless the certificate is a CA's and the key belongs to it.
  public init(certificate: Certificate, key: PrivateKey) throws(CryptoError) {
    guard certificate.isAuthority else { throw CryptoError("the certificate is not that of a CA") }
    guard certificate.publicKey == key.publicKey else { throw CryptoError("the key does not belong to the CA") }
    self.certificate = certificate
    self.key = key
  }

  /// A new root, with a new P-256 key unless one is given. Without a subject it is called
  /// `Nomad Agent CA <serial number>`. With `permittedDomains` its certificates are valid only for names in those.
  public static func create(
    subject: DistinguishedName? = nil, key given: PrivateKey? = nil, permittedDomains: [String] = [],
    from start: WallTime, for life: Interval
  ) throws(CryptoError) -> CertificateAuthority {
    let key = if let given { given } else { try PrivateKey.generate() }
    let draft = try CertificateDraft(for: key.publicKey, from: start, for: life)
    try draft.name(subject ?? DistinguishedName([.init("CN", "Nomad Agent CA \(draft.serialNumber)")]), issuer: nil)
    try draft.add(NID_key_usage, "critical,digitalSignature,keyCertSign,cRLSign")
    try draft.add(NID_basic_constraints, "critical,CA:TRUE")
    if !permittedDomains.isEmpty {
      let domains = try permittedDomains.map(CertificateDraft.dnsName)
      try draft.add(NID_name_constraints, "critical," + domains.map { "permitted;" + $0 }.joined(separator: ","))
    }
    return try CertificateAuthority(certificate: draft.sign(with: key), key: key)
  }

  /// Reissues the CA certificate with the same key, subject and dates, but with name constraints that permit only
  /// `names` and `addresses` (RFC 5280, 4.2.1.10). Throws if a name is not a DNS name, or if either list is empty,
  /// which would leave that name type unconstrained.
  public func certificate(limitedTo names: [String], addresses: [IPAddress]) throws(CryptoError) -> Certificate {
    guard !names.isEmpty, !addresses.isEmpty else { throw CryptoError("a limit needs names and addresses") }
    var rules = try names.map(CertificateDraft.dnsName).map { "permitted;" + $0 }
    // Rebuilding an address from its bytes drops its IPv6 zone.
    for address in addresses.compactMap({ IPAddress(networkBytes: $0.networkBytes) }) {
      let mask = address.networkBytes.count == 4 ? "255.255.255.255" : "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff"
      rules.append("permitted;IP:\(address)/\(mask)")
    }
    // Exclude subdomains: a permitted name includes them, and a host name like `dev` is also a top-level domain.
    for name in names where !names.contains(where: { $0.lowercased().hasSuffix("." + name.lowercased()) }) {
      rules.append("excluded;DNS:." + name)
    }
    let start = WallTime(unixNanoseconds: Interval.seconds(certificate.notBefore).nanoseconds)
    let draft = try CertificateDraft(
      for: key.publicKey, from: start, for: .seconds(certificate.notAfter - certificate.notBefore))
    try draft.name(certificate.subject, issuer: nil)
    try draft.add(NID_key_usage, "critical,digitalSignature,keyCertSign,cRLSign")
    try draft.add(NID_basic_constraints, "critical,CA:TRUE")
    try draft.add(NID_ext_key_usage, "serverAuth")
    try draft.add(NID_name_constraints, "critical," + rules.joined(separator: ","))
    return try draft.sign(with: key)
  }

  /// Signs a certificate for both server and client authentication. The first name is also its common name; for an
  /// agent that is `PeerIdentity.Role.name(in:)`. Nothing is added, not even `localhost`.
  public func issue(
    to holder: PublicKey, names: [String], addresses: [IPAddress] = [], from start: WallTime, for life: Interval
  ) throws(CryptoError) -> Certificate {
    guard let commonName = names.first else { throw CryptoError("a certificate needs a name") }
    let draft = try CertificateDraft(for: holder, from: start, for: life)
    try draft.name(DistinguishedName([.init("CN", commonName)]), issuer: certificate)
    try draft.add(NID_key_usage, "critical,digitalSignature,keyEncipherment")
    try draft.add(NID_ext_key_usage, "serverAuth,clientAuth")
    try draft.add(NID_basic_constraints, "critical,CA:FALSE")
    // A certificate has no place for the zone of an address.
    let ipNames = addresses.compactMap { IPAddress(networkBytes: $0.networkBytes) }.map { "IP:\($0)" }
    try draft.add(NID_subject_alt_name, (names.map(CertificateDraft.dnsName) + ipNames).joined(separator: ","))
    return try draft.sign(with: key)
  }
}

/// A certificate that is not signed yet.
@safe final class CertificateDraft {
  private let certificate = unsafe X509_new()
  private var issuer: OpaquePointer?
  let serialNumber: String

  init(for holder: PublicKey, from start: WallTime, for life: Interval) throws(CryptoError) {
    guard let random = SecureRandom.bytes(16) else { throw OpenSSL.failure("there are no random numbers") }
    serialNumber = String(random.reduce(UInt128(0)) { $0 << 8 | UInt128($1) })
    let serial = unsafe s2i_ASN1_INTEGER(nil, serialNumber)
    defer { unsafe ASN1_INTEGER_free(serial) }
    let key = unsafe holder.load()
    defer { unsafe EVP_PKEY_free(key) }
    let end = start.unixSeconds + life.nanoseconds / 1_000_000_000
    guard unsafe certificate != nil, unsafe X509_set_version(certificate, Int(X509_VERSION_3)) == 1,
      unsafe X509_set_serialNumber(certificate, serial) == 1, unsafe X509_set_pubkey(certificate, key) == 1,
      unsafe ASN1_TIME_set(X509_getm_notBefore(certificate), Int(start.unixSeconds)) != nil,
      unsafe ASN1_TIME_set(X509_getm_notAfter(certificate), Int(end)) != nil
    else { throw OpenSSL.failure("no certificate can be made") }
  }

  deinit {
    unsafe X509_free(certificate)
    unsafe X509_free(issuer)
  }

  /// Sets the subject and the issuer. Without an issuer, the certificate is self-signed.
  func name(_ subject: DistinguishedName, issuer signer: Certificate?) throws(CryptoError) {
    if let signer { unsafe issuer = try Certificate.load(signer.der) }
    try unsafe subject.write(into: X509_get_subject_name(certificate))
    guard unsafe X509_set_issuer_name(certificate, X509_get_subject_name(issuer ?? certificate)) == 1 else {
      throw OpenSSL.failure("the name of the CA cannot be copied")
    }
    try add(NID_subject_key_identifier, "hash")
    if signer != nil { try add(NID_authority_key_identifier, "keyid,issuer") }
  }

  /// `value` is in the language of x509v3_config(5).
  func add(_ kind: Int32, _ value: String) throws(CryptoError) {
    var context = unsafe X509V3_CTX()
    unsafe X509V3_set_ctx(&context, issuer ?? certificate, certificate, nil, nil, 0)
    let made = unsafe X509V3_EXT_nconf_nid(nil, &context, kind, value)
    defer { unsafe X509_EXTENSION_free(made) }
    guard unsafe made != nil, unsafe X509_add_ext(certificate, made, -1) == 1 else {
      throw OpenSSL.failure("\(value.quoted) cannot be put into a certificate")
    }
  }

  /// Rejects characters that could inject a second name in the syntax of x509v3_config(5).
  static func dnsName(_ name: String) throws(CryptoError) -> String {
    let isPlain = name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-._*".contains($0)) }
    guard isPlain, !name.isEmpty else { throw CryptoError("\(name.quoted) is not a DNS name") }
    return "DNS:" + name
  }

  func sign(with privateKey: PrivateKey) throws(CryptoError) -> Certificate {
    let key = try unsafe privateKey.load()
    defer { unsafe EVP_PKEY_free(key) }
    guard unsafe X509_sign(certificate, key, EVP_sha256()) > 0,
      let der = unsafe OpenSSL.encode({ unsafe i2d_X509(certificate, $0) })
    else { throw OpenSSL.failure("the CA's key cannot sign") }
    return try Certificate(der: der)
  }
}
