import Base
import Wire

/// How one node recognises another. The certificates of all clients have the same name, so each node says in its
/// registration, which only it can make, which key it serves HTTPS with.
public enum NodeKey {
  /// The node attribute with the SHA-256 of the public key, in Base64. Nomad's clients and earlier versions lack it.
  static let attribute = "unique.nomadd.tls-key"

  /// The attribute for a key with this SHA-256.
  public static func attribute(for fingerprint: [UInt8]) -> NodeAttribute {
    NodeAttribute(attribute, Base64.encode(fingerprint.bytes))
  }
}
