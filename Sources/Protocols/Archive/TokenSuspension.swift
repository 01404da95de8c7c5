/// The error by which `snapshot restore` recognises suspended tokens. A restored region rejects global tokens until it
/// has replicated the ACLs again, and the CLI waits for that. Only an error's text crosses the wire.
public enum TokenSuspension {
  /// The beginning of the error message.
  public static let reason = "global tokens and logins are suspended"
}
