import Base
import Region

/// The hosts whose clients keep asking this server in vain, so that its status can say why they are not its nodes.
struct TurnedAwayClients: Sendable {
  enum Reason: CaseIterable, Sendable {
    case otherCluster, otherRegion

    fileprivate var explanation: String {
      switch self {
      case .otherCluster:
        "Such a client belongs to another cluster, and stays there while it has tasks. To move it, run 'nomadd join' "
          + "on it or, without ACLs, 'nomad node config -update-servers'."
      case .otherRegion: "Such a client asks for a region that has no server here. Correct its setting 'region'."
      }
    }
  }

  /// A client asks again within fifteen seconds, after it has waited for its silent servers.
  private static let retention = Interval.seconds(40)
  private static let hostsMax = 16

  private var hosts: [IPAddress: (reason: Reason, at: Instant)] = [:]

  mutating func record(_ host: IPAddress, _ reason: Reason, at now: Instant, _ log: inout LogSink) {
    hosts = hosts.filter { now - $0.value.at < Self.retention }
    if hosts[host] != nil || hosts.count < Self.hostsMax { hosts[host] = (reason, now) }
    log.logRateLimited(
      .warn, "nomad", "turning a client away", ["from": "\(host)", "why": reason.explanation], at: now)
  }

  /// Call it when the host registers, which may succeed this time.
  mutating func forget(_ host: IPAddress) { hosts[host] = nil }

  /// The lines for `Overview.notes`.
  func notes(at now: Instant) -> [String] {
    Reason.allCases.compactMap { reason in
      let names = hosts.filter { $0.value.reason == reason && now - $0.value.at < Self.retention }.map { "\($0.key)" }
      guard !names.isEmpty else { return nil }
      return "clients: This server turns away \(names.sorted().joined(separator: ", ")). \(reason.explanation)"
    }
  }
}

extension ServerCore {
  /// Records the caller, unless it is a server that has only forwarded the request.
  mutating func recordTurnedAway(_ caller: CallerID, _ reason: TurnedAwayClients.Reason, _ effects: inout Effects) {
    let host = origin(of: caller).host
    guard !region.directory.hasServer(at: host) else { return }
    turnedAwayClients.record(host, reason, at: now.instant, &effects.log)
  }
}
