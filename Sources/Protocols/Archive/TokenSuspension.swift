/// What a server and `snapshot restore` agree on. A restored region refuses global tokens until it has copied the ACLs
/// again, and the command waits for that. An error has nothing but its text on the wire.
public enum TokenSuspension {
  /// The words with which such a refusal begins.
  public static let reason = "global tokens and logins are suspended"
}
