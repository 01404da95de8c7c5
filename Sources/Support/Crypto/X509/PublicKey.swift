import COpenSSL

/// The public key of a certificate.
public struct PublicKey: Hashable, Sendable {
  /// SubjectPublicKeyInfo (RFC 5280, 4.1).
  public let der: [UInt8]
  /// The SHA-256 of `der`, 32 bytes: the pin of RFC 7469.
  public let fingerprint: [UInt8]

  init(_ key: OpaquePointer?) throws(CryptoError) {
    guard unsafe key != nil, let der = unsafe OpenSSL.encode({ unsafe i2d_PUBKEY(key, $0) }),
      let fingerprint = Digest.sha256.of(der)
    else { throw OpenSSL.failure("its public key cannot be read") }
    self.der = der
    self.fingerprint = fingerprint
  }

  /// Whether `PrivateKey.sign` made this signature for the message.
  public func verifySignature(_ message: [UInt8], with signature: [UInt8]) -> Bool {
    let key = unsafe load()
    let context = unsafe EVP_MD_CTX_new()
    defer {
      unsafe EVP_MD_CTX_free(context)
      unsafe EVP_PKEY_free(key)
      ERR_clear_error()
    }
    return unsafe key != nil && context != nil && EVP_DigestVerifyInit(context, nil, EVP_sha256(), nil, key) == 1
      && EVP_DigestVerify(context, signature, signature.count, message, message.count) == 1
  }

  private static let objects: Decoded<SharedObject> = .init()

  /// The caller frees the result, and must not change it.
  func load() -> OpaquePointer? {
    let object: SharedObject? = try? Self.objects.value(of: der) { () throws(CryptoError) in
      let key = unsafe OpenSSL.decode(der) { unsafe d2i_PUBKEY(nil, $0, $1) }
      return try unsafe SharedObject(key, isKey: true, failure: "the key is damaged")
    }
    return unsafe object?.retained()
  }
}
