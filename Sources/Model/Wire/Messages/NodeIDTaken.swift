/// The error for registering a node ID that a running agent already uses: this prefix, the ID, a colon, and a
/// description of both agents.
public enum NodeIDTaken {
  /// The start of the error's text, by which it is recognised.
  public static let prefix = RPCErrorCode.nodeIDTaken.rawValue
  /// Node attribute of nomadd's clients; its value is the ID that Linux generates at each boot.
  public static let bootAttribute = "unique.nomadd.boot_id"
}
