import Base

/// The token that an allocation's new client presents to the previous client, to fetch the ephemeral disk.
public enum MigrateToken {
  /// BLAKE2b-512 of the previous allocation's ID, keyed with the secret of its node, in Base64 for URLs with padding.
  /// Nil if OpenSSL lacks the algorithm.
  public static func make(for allocation: String, nodeSecret: String) -> String? {
    BLAKE2b.digest(Array(allocation.utf8), key: Array(nodeSecret.utf8)).map { Base64.encodeForURL($0) + "==" }
  }
}
