import COpenSSL

/// Keyed BLAKE2b-512, using OpenSSL.
public enum BLAKE2b {
  /// Nil unless the key has 1 to 64 bytes.
  public static func digest(_ message: [UInt8], key: [UInt8]) -> [UInt8]? {
    let count = 64
    var digest = [UInt8](repeating: 0, count: count)
    let isDone =
      unsafe EVP_Q_mac(nil, "BLAKE2BMAC", nil, nil, nil, key, key.count, message, message.count, &digest, count, nil)
      != nil
    return isDone ? digest : nil
  }
}
