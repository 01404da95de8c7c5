import Base
import Crypto
import State
import Wire
import Workload

/// A key that encrypts variables and signs identities. As with Nomad's default provider, the log holds it next to the
/// key that wraps it, so logs and snapshots are as secret as the variables.
struct RootKey {
  static let algorithm = "aes256-gcm"

  let id: String
  private let cipher: AESGCM
  /// Requests for variables need no signing key, so it is decrypted only on demand.
  private let loadSigningKey: @Sendable () -> RSAKey?

  /// Nil in keys from before Nomad 1.7.
  var signingKey: RSAKey? { loadSigningKey() }

  /// Generates a new key. This is too slow for the event loop.
  init(makeSigningKey: () -> RSAKey? = RSAKey.generate) throws(RequestError) {
    guard let id = SecureRandom.uuid(), let signingKey = makeSigningKey() else { throw .noEntropy }
    loadSigningKey = { signingKey }
    self.id = id
    cipher = try AESGCM.generate()
  }

  /// Fails for a key that only an external key service can unwrap.
  init(_ stored: WrappedRootKey?) throws {
    guard let stored, stored.metadata.algorithm == Self.algorithm else { throw RequestError.unsupported }
    for wrapped in stored.wrapped {
      let wrapper = AESGCM(key: wrapped.wrappingKey)
      if let key = wrapper?.decrypt(wrapped.encryptionKey?.ciphertext ?? []), let cipher = AESGCM(key: key) {
        let sealed = wrapped.signingKey?.ciphertext ?? []
        loadSigningKey = { wrapper?.decrypt(sealed).map(RSAKey.init) }
        id = stored.key
        self.cipher = cipher
        return
      }
    }
    throw RequestError.unsupported
  }

  /// The answer to `Keyring.Get`: the secrets in the clear.
  struct Exported: Record {
    var metadata = RootKeyMetadata()
    var key: [UInt8] = []
    var signingKey: [UInt8] = []

    mutating func declare(_ field: inout Fields) {
      field("Key", &key)
      field("Meta", &metadata)
      field("RSAKey", &signingKey, .sparse)
    }
  }

  init(_ exported: Exported) throws {
    guard let cipher = AESGCM(key: exported.key) else { throw RequestError.refused("root key not found") }
    id = exported.metadata.id
    self.cipher = cipher
    let encoded = exported.signingKey
    loadSigningKey = { encoded.isEmpty ? nil : RSAKey(encoded: encoded) }
  }

  func exported(with metadata: RootKeyMetadata) -> Exported {
    Exported(metadata: metadata, key: cipher.key, signingKey: signingKey?.encoded ?? [])
  }

  /// EdDSA is faster, but Nomad 1.11.3 verifies it only under a root key that has no RSA part.
  var signingAlgorithm: String { signingKey == nil ? "EdDSA" : "RS256" }

  func sign(_ messages: [[UInt8]]) -> [[UInt8]]? {
    if let signingKey { return signingKey.sign(messages) }
    let signatures = messages.compactMap { Ed25519.sign($0, seed: cipher.key) }
    return signatures.count == messages.count ? signatures : nil
  }

  func verifySignature(_ message: [UInt8], with signature: [UInt8]) -> Bool {
    if let signingKey { return signingKey.verifySignature(message, with: signature) }
    // Ed25519 is deterministic, so a signature can be verified by signing again and comparing.
    return Ed25519.sign(message, seed: cipher.key)?.isEqualInConstantTime(to: signature) ?? false
  }

  /// An HMAC of `message` that only servers can make. Unlike a signature, it is fast enough for the event loop.
  func authenticationCode(of message: [UInt8], purpose: String) -> [UInt8]? {
    Digest.sha256.deriveKey(from: cipher.key, purpose: purpose).flatMap { Digest.sha256.hmac(of: message, key: $0) }
  }

  var publicKey: [UInt8]? { signingKey == nil ? Ed25519.publicKey(seed: cipher.key) : signingKey?.publicKey }

  /// The secret as stored in the log.
  func wrapped() throws(RequestError) -> WrappedSecret {
    let wrapper = try AESGCM.generate()
    var wrapped = WrappedSecret()
    wrapped.provider = "aead"
    wrapped.providerID = "aead"
    wrapped.wrappingKey = wrapper.key
    wrapped.encryptionKey = SealedKey(try wrapper.encrypt(cipher.key), of: id)
    if let signingKey { wrapped.signingKey = SealedKey(try wrapper.encrypt(signingKey.encoded), of: id) }
    return wrapped
  }

  /// The log message that adds this key.
  func message(_ rotation: KeyRotation, at now: WallTime) throws(RequestError) -> RootKeyChange {
    var key = WrappedRootKey()
    key.metadata.id = id
    key.metadata.algorithm = Self.algorithm
    key.metadata.createTime = now
    key.metadata.state = rotation.publishTime > 0 ? "prepublished" : "active"
    key.metadata.publishTime = WallTime(unixNanoseconds: max(0, rotation.publishTime))
    key.wrapped = [try wrapped()]
    return RootKeyChange(key, rekeys: rotation.isFull)
  }

  func encrypt(_ plain: [UInt8]) throws(RequestError) -> [UInt8] { try cipher.encrypt(plain, label: Array(id.utf8)) }
  func decrypt(_ sealed: [UInt8]) -> [UInt8]? { cipher.decrypt(sealed, label: Array(id.utf8)) }

  /// For `OwnSeal`. The label differs, so that the result does not pass for a variable's data.
  func seal(_ plain: [UInt8]) throws(RequestError) -> [UInt8] { try cipher.encrypt(plain, label: sealLabel) }
  func unseal(_ sealed: [UInt8]) -> [UInt8]? { cipher.decrypt(sealed, label: sealLabel) }
  private var sealLabel: [UInt8] { Array("nomadd seal \(id)".utf8) }
}

extension RequestError {
  static let noEntropy = RequestError.refused("the system provides no secure random numbers")
}

/// Messages of the form nonce, ciphertext, tag.
extension AESGCM {
  fileprivate static func generate() throws(RequestError) -> AESGCM {
    guard let key = SecureRandom.bytes(32), let cipher = AESGCM(key: key) else { throw .noEntropy }
    return cipher
  }

  fileprivate func encrypt(_ plain: [UInt8], label: [UInt8] = []) throws(RequestError) -> [UInt8] {
    guard let nonce = SecureRandom.bytes(Self.nonceBytes) else { throw .noEntropy }
    var out = nonce
    // The authenticated data is passed in two parts. Only the label is needed, so the second part is empty.
    let isSealed = seal(plain.bytes, nonce: nonce, authenticated: (label.bytes, nonce.bytes(0..<0)), into: &out)
    guard isSealed else { throw .refused("encryption failed") }
    return out
  }

  fileprivate func decrypt(_ sealed: [UInt8], label: [UInt8] = []) -> [UInt8]? {
    guard sealed.count >= Self.nonceBytes else { return nil }
    var out: [UInt8] = []
    let isOpen = open(
      sealed.bytes(Self.nonceBytes..<sealed.count), nonce: sealed.bytes(0..<Self.nonceBytes),
      authenticated: (label.bytes, sealed.bytes(0..<0)), into: &out)
    return isOpen ? out : nil
  }
}
