import Base
import COpenSSL

/// A PKCS #10 request: a public key, signed with its private half.
public struct CertificateRequest: Hashable, Sendable {
  /// The binary (DER) encoding.
  public let der: [UInt8]
  /// The key that is to be certified.
  public let publicKey: PublicKey

  /// Signs a new request with the key and SHA-256. Its subject is empty, and it asks for no name but `host`.
  /// Throws if that is not a DNS name, or if OpenSSL cannot load the key or sign.
  public init(for privateKey: PrivateKey, host: String? = nil) throws(CryptoError) {
    let key = try unsafe privateKey.load()
    defer { unsafe EVP_PKEY_free(key) }
    let request = unsafe X509_REQ_new()
    defer { unsafe X509_REQ_free(request) }
    if let host {
      let value = try CertificateDraft.dnsName(host)
      let name = unsafe X509V3_EXT_nconf_nid(nil, nil, NID_subject_alt_name, value)
      defer { unsafe X509_EXTENSION_free(name) }
      let extensions = unsafe OPENSSL_sk_new_null()
      defer { unsafe OPENSSL_sk_free(extensions) }
      guard unsafe name != nil, unsafe OPENSSL_sk_push(extensions, UnsafeRawPointer(name)) == 1,
        unsafe X509_REQ_add_extensions(request, extensions) == 1
      else { throw OpenSSL.failure("\(host.quoted) cannot be put into a certificate request") }
    }
    guard unsafe X509_REQ_set_pubkey(request, key) == 1, unsafe X509_REQ_sign(request, key, EVP_sha256()) > 0,
      let der = unsafe OpenSSL.encode({ unsafe i2d_X509_REQ(request, $0) })
    else { throw OpenSSL.failure("no certificate request can be made") }
    self.der = der
    publicKey = privateKey.publicKey
  }

  /// Throws unless the request is signed with its own key, which is ECDSA or RSA of at least 2048 bits.
  public init(der: [UInt8]) throws(CryptoError) {
    guard let request = unsafe OpenSSL.decode(der, { unsafe d2i_X509_REQ(nil, $0, $1) }) else {
      throw OpenSSL.failure("it is not a certificate request")
    }
    defer { unsafe X509_REQ_free(request) }
    // 112 bits of security is the strength of a 2048-bit RSA key.
    guard let key = unsafe X509_REQ_get0_pubkey(request), unsafe EVP_PKEY_get_security_bits(key) >= 112,
      unsafe [EVP_PKEY_EC, EVP_PKEY_RSA].contains(EVP_PKEY_get_base_id(key))
    else { throw OpenSSL.failure("its key is neither ECDSA nor RSA of at least 2048 bits") }
    guard unsafe X509_REQ_verify(request, key) == 1 else { throw OpenSSL.failure("it is not signed by its own key") }
    self.der = der
    publicKey = try unsafe PublicKey(key)
  }
}
