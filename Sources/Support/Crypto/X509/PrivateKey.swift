import COpenSSL

/// The private key of a certificate.
public struct PrivateKey: Hashable, Sendable {
  /// In the form of its own algorithm: SEC 1 for ECDSA, PKCS #1 for RSA. The same however the key was read.
  public let der: [UInt8]
  /// The key in PEM, as an `EC PRIVATE KEY` or `RSA PRIVATE KEY` block.
  public let pem: String
  public let publicKey: PublicKey
  let isRSA: Bool

  private static let texts: Decoded<PrivateKey> = .init()
  private static let objects: Decoded<SharedObject> = .init()

  /// A new ECDSA key on P-256.
  public static func generate() throws(CryptoError) -> PrivateKey {
    guard let key = unsafe copenssl_generate_p256() else { throw OpenSSL.failure("no key can be generated") }
    defer { unsafe EVP_PKEY_free(key) }
    return try unsafe PrivateKey(key)
  }

  /// The ECDSA key on P-256 that follows from a random secret and a purpose, by HKDF. It is the same on every host.
  public static func derive(from secret: [UInt8], purpose: String) throws(CryptoError) -> PrivateKey {
    guard let seed = Digest.sha256.deriveKey(from: secret, purpose: purpose, count: 48),
      let key = unsafe copenssl_derive_p256(seed, Int32(seed.count))
    else { throw OpenSSL.failure("no key can be derived") }
    defer { unsafe EVP_PKEY_free(key) }
    return try unsafe PrivateKey(key)
  }

  /// The first key in the text. Throws unless it is RSA or ECDSA, and has no passphrase.
  public init(pem: String) throws(CryptoError) {
    self = try Self.texts.value(of: pem.utf8) { () throws(CryptoError) in try Self.read(pem) }
  }

  private static func read(_ pem: String) throws(CryptoError) -> PrivateKey {
    let stream = unsafe OpenSSL.stream(of: pem)
    defer { unsafe BIO_free(stream) }
    // Without a callback OpenSSL would ask for the passphrase on the terminal.
    guard let key = unsafe PEM_read_bio_PrivateKey(stream, nil, { _, _, _, _ in -1 }, nil) else {
      ERR_clear_error()
      throw CryptoError("it holds no private key in PEM form, or one with a passphrase")
    }
    defer { unsafe EVP_PKEY_free(key) }
    guard unsafe [EVP_PKEY_EC, EVP_PKEY_RSA].contains(EVP_PKEY_get_base_id(key)) else {
      throw CryptoError("its key is neither RSA nor ECDSA")
    }
    return try unsafe PrivateKey(key)
  }

  private init(_ key: OpaquePointer) throws(CryptoError) {
    guard let der = unsafe OpenSSL.encode({ unsafe i2d_PrivateKey(key, $0) }) else {
      throw OpenSSL.failure("the key cannot be written")
    }
    self.der = der
    isRSA = unsafe EVP_PKEY_get_base_id(key) == EVP_PKEY_RSA
    pem = unsafe OpenSSL.text { unsafe PEM_write_bio_PrivateKey_traditional($0, key, nil, nil, 0, nil, nil) }
    publicKey = try unsafe PublicKey(key)
    _ = try Self.objects.value(of: der) { () throws(CryptoError) in
      unsafe EVP_PKEY_up_ref(key)
      return try unsafe SharedObject(key, isKey: true, failure: "the key is damaged")
    }
  }

  /// Signs the SHA-256 of the message. `PublicKey.verifySignature` checks the result.
  public func sign(_ message: [UInt8]) throws(CryptoError) -> [UInt8] {
    let key = try unsafe load()
    defer { unsafe EVP_PKEY_free(key) }
    let context = unsafe EVP_MD_CTX_new()
    defer { unsafe EVP_MD_CTX_free(context) }
    var count = Int(max(0, unsafe EVP_PKEY_get_size(key)))
    var signature = [UInt8](repeating: 0, count: count)
    guard unsafe context != nil, unsafe EVP_DigestSignInit(context, nil, EVP_sha256(), nil, key) == 1,
      unsafe EVP_DigestSign(context, &signature, &count, message, message.count) == 1
    else { throw OpenSSL.failure("the key cannot sign") }
    return Array(signature.prefix(count))
  }

  /// The caller frees the result, and must not change it.
  func load() throws(CryptoError) -> OpaquePointer {
    let object: SharedObject = try Self.objects.value(of: der) { () throws(CryptoError) in
      let key = unsafe OpenSSL.decode(der) { unsafe d2i_AutoPrivateKey(nil, $0, $1) }
      return try unsafe SharedObject(key, isKey: true, failure: "the key is damaged")
    }
    return unsafe object.retained()
  }
}

extension PrivateKey: CustomStringConvertible {
  /// Keeps the key out of messages.
  public var description: String { "a private key" }
}
