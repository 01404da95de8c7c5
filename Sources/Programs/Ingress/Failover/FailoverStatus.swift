import APIClient
import IngressRecords

/// Where the floating address is, and whether the hook has done its work.
package struct FailoverStatus {
  let record: SiteAddress
  private let settings: IngressSettings
  /// The items of the `FailoverOutcome`; nil unless that is about the present record.
  private let outcome: [String: String]?

  /// Nil if the ingress has neither, or if the token may not read the leader's record.
  init?(_ settings: IngressSettings, _ client: IngressClient) throws {
    guard !settings.floatingAddress.isEmpty || !settings.hook.isEmpty else { return nil }
    do { record = try client.siteAddress().value } catch let error as ClientError where error.isPermissionDenied {
      return nil
    }
    self.settings = settings
    let items = try client.read(FailoverOutcome.path).items
    outcome = items[FailoverOutcome.goalItem] == record.goal && items["hook"] == settings.hook ? items : nil
  }

  private var isHeld: Bool { record.isHeld && record.address == settings.floatingAddress }

  /// Whether waiting longer would change nothing.
  var isSettled: Bool {
    isHeld
      ? settings.hook.isEmpty || outcome != nil : record.address == settings.floatingAddress && record.failure != ""
  }

  var problems: [IngressProblem] {
    guard isHeld else {
      let subject = settings.floatingAddress.isEmpty ? "runs the hook" : "holds \(settings.floatingAddress)"
      guard record.failure.isEmpty else {
        return [IngressProblem("No host \(subject): \(record.failure).", remedy: "The hosts keep trying.")]
      }
      return [IngressProblem("No host \(subject) yet.", remedy: "It needs a working proxy, and upgraded servers.")]
    }
    guard !settings.hook.isEmpty else { return [] }
    guard let outcome else { return [IngressProblem("The hook has not finished yet.", remedy: "Ask again soon.")] }
    guard let error = outcome[FailoverOutcome.errorItem] else { return [] }
    let remedy = "Its credentials go into 'nomad var put -namespace ingress failover NAME=VALUE'. It is retried."
    return [IngressProblem("The hook \(settings.hook) fails: \(error).", remedy: remedy)]
  }

  /// The names and values that the status shows.
  package var rows: [(String, String)] {
    let place = isHeld ? "on " + record.holderName : "on no host"
    return (settings.floatingAddress.isEmpty ? [] : [("Floating IP", "\(settings.floatingAddress), \(place)")])
      + (settings.hook.isEmpty ? [] : [("Hook", "\(settings.hook), for \(record.healthy.joined(separator: ", "))")])
  }
}
