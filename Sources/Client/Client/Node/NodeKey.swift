import Base
import Wire

/// Public key pinning between nodes. All client certificates have the same name, so each node publishes a hash of its
/// HTTPS key in its registration, which no other node can write.
public enum NodeKey {
  /// The node attribute with the SHA-256 of the public key, in Base64. Nomad's clients lack it.
  static let attribute = "unique.nomadd.tls-key"

  /// The attribute for a key with this SHA-256.
  public static func attribute(for fingerprint: [UInt8]) -> NodeAttribute {
    NodeAttribute(attribute, Base64.encode(fingerprint.bytes))
  }
}
