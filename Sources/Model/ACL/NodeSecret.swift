import Wire

/// How a client agent replaces the secret of its node without becoming another node.
///
/// The client registers with the new secret, and lists its earlier ones. A leader that has stored one of them accepts
/// the new secret. Several are listed because the servers may have been restored from a snapshot that is older than the
/// last change.
public enum NodeSecret {
  /// The field of `Node.Register` with the earlier secrets. Nomad's servers do not know this field.
  public static let formerField: StaticString = "FormerSecretIDs"
  /// Part of the error for a registration whose secret was revoked by a ban.
  public static let ended = RPCErrorCode.nodeSecretEnded.rawValue
}
