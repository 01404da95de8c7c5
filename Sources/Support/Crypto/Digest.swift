import COpenSSL

/// Digests by name, using OpenSSL.
public enum Digest: String, Sendable {
  case md5, sha1, sha256, sha512

  /// Nil when the library was built without the algorithm.
  public func of(_ bytes: [UInt8]) -> [UInt8]? {
    var digest = [UInt8](repeating: 0, count: 64)
    var count = 0
    let isDone = unsafe EVP_Q_digest(nil, rawValue, nil, bytes, bytes.count, &digest, &count) == 1
    return isDone ? Array(digest.prefix(count)) : nil
  }

  public func hmac(of bytes: [UInt8], key: [UInt8]) -> [UInt8]? {
    var code = [UInt8](repeating: 0, count: 64)
    var count = 0
    let isDone =
      unsafe EVP_Q_mac(nil, "HMAC", nil, rawValue, nil, key, key.count, bytes, bytes.count, &code, 64, &count) != nil
    return isDone ? Array(code.prefix(count)) : nil
  }
}
