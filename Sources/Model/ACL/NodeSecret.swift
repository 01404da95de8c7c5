import Wire

/// How a client agent replaces the secret of its node without becoming another node.
///
/// It registers with the new secret, and names its earlier ones. A leader that has stored one of those takes the new
/// one. Several are named because the servers may have come back from a snapshot that is older than the last change.
public enum NodeSecret {
  /// The field of `Node.Register` with the earlier secrets. Nomad's servers do not know it.
  public static let formerField: StaticString = "FormerSecretIDs"
  /// Part of the refusal of a registration whose secret a ban has ended.
  public static let ended = RPCErrorCode.nodeSecretEnded.rawValue
}
