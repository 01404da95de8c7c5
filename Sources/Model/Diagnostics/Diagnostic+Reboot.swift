import Base

extension Diagnostic {
  /// Reports a run of `nomad node reboot` that is under way or has stopped. `host` is the one whose turn it is, if any,
  /// `text` says what the run waits for or why it has stopped, and `target` is the command's argument.
  public init(
    rebootOf host: (id: String, name: String)?, target: String, text: String, isStopped: Bool, since: WallTime
  ) {
    let subject = host?.name ?? "Cluster"
    if isStopped {
      self.init(.rebootStopped, .warning, subject, "The reboot has stopped, and no further host is rebooted.")
      remedy =
        "Mend the cause; if the host is off, look at its console. Then 'nomad node reboot \(target.forShell)' goes "
        + "on where it stopped, and 'nomad node reboot -cancel' gives up."
    } else {
      self.init(.rebooting, .notice, subject, "A reboot is under way.")
      remedy = "'nomad node reboot -status' shows it, and 'nomad node reboot -cancel' ends it."
    }
    cause = text
    nodeID = host?.id ?? ""
    self.since = since.unixMilliseconds
  }
}
