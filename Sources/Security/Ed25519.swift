import COpenSSL

/// Nomad before 1.7 signed identities with Ed25519. nomadd only publishes those keys.
public enum Ed25519 {
  /// Nil unless the seed has 32 bytes.
  public static func publicKey(seed: [UInt8]) -> [UInt8]? {
    guard let key = unsafe EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, nil, seed, seed.count) else { return nil }
    defer { unsafe EVP_PKEY_free(key) }
    var count = 32
    var bytes = [UInt8](repeating: 0, count: count)
    return unsafe EVP_PKEY_get_raw_public_key(key, &bytes, &count) == 1 ? bytes : nil
  }
}
