extension Diagnostic {
  /// The leader misses the heartbeats of most clients at once.
  static var silentClients: Diagnostic {
    var diagnostic = Diagnostic(.nodeDown, .error, "Hosts", "Most hosts have stopped answering at the same time.")
    diagnostic.cause =
      "The fault may be on the servers' side, and their tasks may still run. So these hosts count as down only after "
      + "five minutes."
    diagnostic.remedy =
      "Look for a common cause: a firewall before the servers' RPC port, a change of certificates, or the network."
    diagnostic.actions = [Diagnostic.Action(.node, "Hosts", "nomad node status")]
    return diagnostic
  }
}
