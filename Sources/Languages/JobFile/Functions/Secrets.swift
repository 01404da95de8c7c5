import CJobFile

/// Password hashing and RSA decryption for the functions `bcrypt` and `rsadecrypt`, using the system libraries.
package enum Secrets {
  /// Hashes with 2^`cost` rounds and 16 bytes of `salt`; nil if the system's library cannot.
  package static func bcrypt(_ password: String, cost: Int, salt: [UInt8]) -> String? {
    // A bcrypt hash has 60 characters, followed here by a terminating zero.
    var hash = [CChar](repeating: 0, count: 61)
    guard unsafe cjobfile_bcrypt(password, Int32(cost), salt, &hash) != 0 else { return nil }
    return String(decoding: hash.prefix(60).map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }

  static func decrypt(_ cipher: [UInt8], key: [UInt8]) -> Result<[UInt8], FunctionError> {
    // The buffer holds one block of the largest RSA key, which has 16384 bits.
    var plain = [UInt8](repeating: 0, count: 2048)
    var count = plain.count
    switch unsafe cjobfile_rsa_decrypt(key, key.count, cipher, cipher.count, &plain, &count) {
    case cjobfile_rsa_done: return .success(Array(plain.prefix(count)))
    case cjobfile_rsa_bad_key:
      return .failure(.argument(1, "not a private RSA key in PEM format, or protected by a passphrase"))
    default: return .failure(.call("failed to decrypt: the ciphertext does not match this key"))
    }
  }
}
