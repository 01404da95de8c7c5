import API
import Raft
import Region

/// The failures of an operator's request that a server leave for good.
enum Retirement {
  static let unconfirmed = APIFailure(
    "no leader has confirmed the removal, so this server stops but comes back at its next start; repeat this then, "
      + "or disable its service and run 'nomad server remove' on another server", status: 500)

  static func unrecorded(_ error: String) -> APIFailure {
    APIFailure(
      "this server has left, but would join again at its next start; disable its service: \(error)", status: 500)
  }

  /// Nil if the server may leave. `region` is nil for an agent that is only a client.
  static func refusal(by region: RegionMachine?, isUnderWay: Bool, isForced: Bool) -> APIFailure? {
    func refusal(_ reason: String) -> APIFailure { APIFailure("this server does not leave: \(reason)", status: 409) }
    guard let region else { return nil }
    if isUnderWay { return refusal("it is leaving already") }
    if isForced { return nil }
    if region.raft.role == .leader, region.raft.configuration.voterCount == 1 {
      return refusal("it is the only voter, so the cluster would end; add another server first")
    }
    return region.reasonNotToLeave.map(refusal)
  }
}
