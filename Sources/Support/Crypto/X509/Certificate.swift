import Base
import COpenSSL

/// A parsed X.509 certificate. Parsing does not verify it.
public struct Certificate: Hashable, Sendable {
  /// The binary (DER) encoding.
  public let der: [UInt8]
  public let publicKey: PublicKey
  /// In decimal.
  public let serialNumber: String
  public let subject: DistinguishedName
  public let issuer: DistinguishedName
  /// The first second of the validity period, in Unix time.
  public let notBefore: Int64
  /// The last second of the validity period, in Unix time.
  public let notAfter: Int64
  /// Whether this is a CA certificate.
  public let isAuthority: Bool
  /// The subject's alternative names.
  public let dnsNames: [String]
  /// The IP addresses among the subject's alternative names.
  public let addresses: [IPAddress]
  /// The DNS name constraints of a CA; empty if it has none.
  public let permittedDomains: [String]

  private static let texts: Decoded<[Certificate]> = .init()
  private static let objects: Decoded<SharedObject> = .init()

  /// The DNS names and the common name, which give the holder's role and region.
  public var identity: PeerIdentity { PeerIdentity(names: dnsNames + (subject.commonName.map { [$0] } ?? [])) }

  /// The text form, between `BEGIN CERTIFICATE` and `END CERTIFICATE` lines.
  public var pem: String {
    unsafe OpenSSL.text { unsafe PEM_write_bio($0, PEM_STRING_X509, "", der, der.count) }
  }

  /// Throws if the bytes cannot be read as a certificate.
  public init(der: [UInt8]) throws(CryptoError) {
    let certificate = try unsafe Self.load(der)
    defer { unsafe X509_free(certificate) }
    try unsafe self.init(certificate)
  }

  /// The first certificate in the text.
  public init(pem: String) throws(CryptoError) { self = try Self.all(inPEM: pem)[0] }

  /// Every certificate in the text, in order. Throws if there is none, or one is damaged.
  public static func all(inPEM text: String) throws(CryptoError) -> [Certificate] {
    try texts.value(of: text.utf8) { () throws(CryptoError) in try read(text) }
  }

  private static func read(_ text: String) throws(CryptoError) -> [Certificate] {
    let stream = unsafe OpenSSL.stream(of: text)
    defer { unsafe BIO_free(stream) }
    var all: [Certificate] = []
    // The callback keeps OpenSSL from asking the terminal for a passphrase.
    while let certificate = unsafe PEM_read_bio_X509(stream, nil, { _, _, _, _ in -1 }, nil) {
      defer { unsafe X509_free(certificate) }
      all.append(try unsafe Certificate(certificate))
    }
    // "No start line" is how OpenSSL reports the normal end of the text.
    guard copenssl_reason(ERR_peek_last_error()) == PEM_R_NO_START_LINE else {
      throw OpenSSL.failure("its certificate number \(all.count + 1) is damaged")
    }
    ERR_clear_error()
    guard !all.isEmpty else { throw CryptoError("it holds no certificate in PEM form") }
    return all
  }

  init(_ certificate: OpaquePointer) throws(CryptoError) {
    guard let der = unsafe OpenSSL.encode({ unsafe i2d_X509(certificate, $0) }),
      let notBefore = unsafe Self.seconds(X509_get0_notBefore(certificate)),
      let notAfter = unsafe Self.seconds(X509_get0_notAfter(certificate))
    else { throw OpenSSL.failure("the certificate is damaged") }
    self.der = der
    self.notBefore = notBefore
    self.notAfter = notAfter
    publicKey = try unsafe PublicKey(X509_get0_pubkey(certificate))
    subject = unsafe DistinguishedName(X509_get_subject_name(certificate))
    issuer = unsafe DistinguishedName(X509_get_issuer_name(certificate))
    isAuthority = unsafe X509_check_ca(certificate) != 0
    (dnsNames, addresses) = unsafe Self.alternativeNames(of: certificate)
    permittedDomains = unsafe Self.permittedDomains(of: certificate)

    let serial = unsafe ASN1_INTEGER_to_BN(X509_get0_serialNumber(certificate), nil)
    defer { unsafe BN_free(serial) }
    guard unsafe serial != nil, let digits = unsafe BN_bn2dec(serial) else {
      throw OpenSSL.failure("its serial number is damaged")
    }
    defer { unsafe copenssl_free(digits) }
    serialNumber = unsafe String(cString: digits)
  }

  // MARK: Verifying

  /// Throws unless this certificate chains to one of `authorities`, and the whole chain is valid at `time`. The caller
  /// must check the names.
  public func verify(
    against authorities: [Certificate], through intermediates: [Certificate] = [], at time: WallTime
  ) throws(CryptoError) {
    let store = try unsafe Self.store(of: authorities)
    defer { unsafe X509_STORE_free(store) }
    let chain = unsafe OPENSSL_sk_new_null()
    defer { unsafe OPENSSL_sk_pop_free(chain) { unsafe X509_free(OpaquePointer($0)) } }
    for link in [self] + intermediates { try unsafe OPENSSL_sk_push(chain, UnsafeRawPointer(Self.load(link.der))) }
    let context = unsafe X509_STORE_CTX_new()
    defer { unsafe X509_STORE_CTX_free(context) }
    guard unsafe context != nil,
      unsafe X509_STORE_CTX_init(context, store, OpaquePointer(OPENSSL_sk_value(chain, 0)), chain) == 1
    else { throw OpenSSL.failure("it cannot be verified") }
    unsafe X509_STORE_CTX_set_time(context, 0, Int(time.unixSeconds))
    guard unsafe X509_verify_cert(context) != 1 else { return }
    ERR_clear_error()
    throw unsafe CryptoError(Self.verificationError(in: context, at: time.unixSeconds))
  }

  /// Whether this certificate names `authority` as its issuer and has its signature. Validity dates are not checked.
  public func isSigned(by authority: Certificate) -> Bool {
    guard issuer == authority.subject, let certificate = try? unsafe Self.load(der) else { return false }
    let key = unsafe authority.publicKey.load()
    defer {
      unsafe X509_free(certificate)
      unsafe EVP_PKEY_free(key)
      ERR_clear_error()
    }
    return unsafe key != nil && X509_verify(certificate, key) == 1
  }

  /// Describes a verification failure. Date errors include the local time, because the local clock may be wrong.
  static func verificationError(in context: OpaquePointer?, at now: Int64) -> String {
    func date(_ seconds: Int64?) -> String { CalendarTime(clamping: seconds ?? 0).text + "Z" }
    let code = unsafe X509_STORE_CTX_get_error(context)
    let reason = unsafe String(cString: X509_verify_cert_error_string(Int(code)))
    guard let rejected = unsafe X509_STORE_CTX_get_current_cert(context) else { return reason }
    let it = unsafe X509_STORE_CTX_get_error_depth(context) == 0 ? "it" : "its CA"
    switch code {
    case X509_V_ERR_CERT_HAS_EXPIRED:
      return
        unsafe "\(it) expired at \(date(seconds(X509_get0_notAfter(rejected)))), and it is \(date(now)) here"
    case X509_V_ERR_CERT_NOT_YET_VALID:
      return
        unsafe "\(it) is valid from \(date(seconds(X509_get0_notBefore(rejected)))), and it is \(date(now)) here"
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT, X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY,
      X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN, X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT,
      X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE, X509_V_ERR_CERT_SIGNATURE_FAILURE:
      let issuer = unsafe DistinguishedName(X509_get_issuer_name(rejected))
      return "it is signed by an unknown CA, \((issuer.commonName ?? issuer.description).quoted)"
    case X509_V_ERR_INVALID_PURPOSE:
      return "its extended key usage does not allow this use; agents need both serverAuth and clientAuth"
    default:
      return reason
    }
  }

  /// The caller frees the result.
  static func store(of authorities: [Certificate]) throws(CryptoError) -> OpaquePointer {
    guard let store = unsafe X509_STORE_new() else { throw OpenSSL.failure("the CAs cannot be loaded") }
    // Like Go, treat every listed certificate as a trust anchor, even an intermediate.
    unsafe X509_STORE_set_flags(store, UInt(X509_V_FLAG_PARTIAL_CHAIN))
    do {
      for authority in authorities {
        let certificate = try unsafe load(authority.der)
        unsafe X509_STORE_add_cert(store, certificate)
        unsafe X509_free(certificate)
      }
    } catch {
      unsafe X509_STORE_free(store)
      throw error
    }
    return unsafe store
  }

  // MARK: Reading

  /// The caller frees the result, and must not change it.
  static func load(_ der: [UInt8]) throws(CryptoError) -> OpaquePointer {
    let object: SharedObject = try objects.value(of: der) { () throws(CryptoError) in
      let certificate = unsafe OpenSSL.decode(der) { unsafe d2i_X509(nil, $0, $1) }
      return try unsafe SharedObject(certificate, isKey: false, failure: "it is not a certificate")
    }
    return unsafe object.retained()
  }

  /// Extracts only the names, which is much cheaper than parsing the whole certificate.
  static func identity(of certificate: OpaquePointer) -> PeerIdentity {
    let commonName = unsafe DistinguishedName(X509_get_subject_name(certificate)).commonName
    return unsafe PeerIdentity(names: alternativeNames(of: certificate).dns + (commonName.map { [$0] } ?? []))
  }

  /// The SHA-256 of the certificate's public key, computed without decoding the key; empty for a nil certificate.
  static func keyFingerprint(of certificate: OpaquePointer?) -> [UInt8] {
    guard unsafe certificate != nil,
      let der = unsafe OpenSSL.encode({ unsafe i2d_X509_PUBKEY(X509_get_X509_PUBKEY(certificate), $0) })
    else { return [] }
    return Digest.sha256.of(der) ?? []
  }

  private static func alternativeNames(of certificate: OpaquePointer) -> (dns: [String], addresses: [IPAddress]) {
    let list = unsafe OpaquePointer(X509_get_ext_d2i(certificate, NID_subject_alt_name, nil, nil))
    defer { unsafe GENERAL_NAMES_free(list) }
    let names = unsafe OpenSSL.members(of: list).map { unsafe $0.assumingMemoryBound(to: GENERAL_NAME.self).pointee }
    let addresses = unsafe names.compactMap {
      unsafe $0.type == GEN_IPADD ? IPAddress(networkBytes: OpenSSL.bytes(of: $0.d.iPAddress)) : nil
    }
    return unsafe (names.compactMap(dnsName), addresses)
  }

  private static func permittedDomains(of certificate: OpaquePointer) -> [String] {
    guard let found = unsafe X509_get_ext_d2i(certificate, NID_name_constraints, nil, nil) else { return [] }
    let constraints = unsafe found.assumingMemoryBound(to: NAME_CONSTRAINTS.self)
    defer { unsafe NAME_CONSTRAINTS_free(constraints) }
    return unsafe OpenSSL.members(of: constraints.pointee.permittedSubtrees).compactMap {
      unsafe dnsName($0.assumingMemoryBound(to: GENERAL_SUBTREE.self).pointee.base.pointee)
    }
  }

  private static func dnsName(_ name: GENERAL_NAME) -> String? {
    unsafe name.type == GEN_DNS ? String(decoding: OpenSSL.bytes(of: name.d.dNSName), as: UTF8.self) : nil
  }

  private static func seconds(_ time: UnsafePointer<ASN1_TIME>?) -> Int64? {
    var parts = unsafe tm()
    guard unsafe time != nil, unsafe ASN1_TIME_to_tm(time, &parts) == 1 else { return nil }
    return unsafe CalendarTime(
      year: Int(parts.tm_year) + 1900, month: Int(parts.tm_mon) + 1, day: Int(parts.tm_mday), hour: Int(parts.tm_hour),
      minute: Int(parts.tm_min), second: Int(parts.tm_sec)
    ).seconds
  }
}
