import Base
import Diagnostics
import RPC
import Region

/// The hosts that keep asking this server in vain, so that its status can say why they are not in its cluster.
struct TurnedAwayClients: Sendable {
  enum Reason: Hashable, Sendable {
    case otherCluster, otherRegion
    case handshake(FailedHandshakes.Cause)
    /// A request for a certificate was refused with these words.
    case refused(String)

    /// Whether the host is an agent that has been in a cluster, which is not this one.
    fileprivate var hasOtherCluster: Bool { self == .otherCluster || self == .handshake(.otherAuthority) }

    fileprivate var explanation: String {
      let clocks: String = "Compare the clocks with 'date -u' on both hosts, and set the wrong one."
      return switch self {
      case .otherCluster:
        "Such a client belongs to another cluster, and stays there while it has tasks. To move it, run 'nomadd join' "
          + "on it or, without ACLs, 'nomad node config -update-servers'."
      case .otherRegion: "Such a client asks for a region that has no server here. Correct its setting 'region'."
      case .handshake(.clock): "A certificate is not valid by the clock of such a host, or of this server. " + clocks
      case .handshake(.clockOrRegion):
        "Such a host's clock is behind this server's, or it looks for another region. \(clocks) If they agree, "
          + "correct its setting 'region'."
      case .handshake(.region): "Such a host has a certificate for another region. Run 'nomadd join' on it."
      case .handshake(.otherSecret):
        "Such a host has another secret, or a secret or join token from before 'nomadd rotate-ca'. Give it a current "
          + "one of this cluster."
      case .handshake(.otherAuthority):
        "Such a host has the CA of another cluster, or has missed a 'nomadd rotate-ca'. Run 'nomadd join' on it."
      case .handshake(.peerLacksTLS):
        "Such a host has no secret and no certificate. Give it the one from 'nomadd secret --client', or run "
          + "'nomadd join' on it."
      case .handshake(.serverLacksTLS):
        "Such a host has a secret, a join token or TLS, and this server has no secret. Give the servers theirs."
      case .refused(let words): "Such a host is refused, because \(words)."
      }
    }
  }

  /// A line names this many hosts, and counts the others.
  private static let namesMax: Int = 50

  private var hosts: [IPAddress: (reason: Reason, at: Instant)] = [:]

  mutating func record(_ host: IPAddress, _ reason: Reason, at now: Instant) {
    if hosts[host] == nil, hosts.count >= FailedHandshakes.hostsMax {
      hosts = hosts.filter { now - $0.value.at < FailedHandshakes.retention }
      guard hosts.count < FailedHandshakes.hostsMax else { return }
    }
    hosts[host] = (reason, now)
  }

  /// Call it when the host registers, which may succeed this time.
  mutating func forget(_ host: IPAddress) { hosts[host] = nil }

  /// What an overview says about these hosts, and about those that have not got past the handshake.
  func report(_ core: ServerCore) -> Report {
    let now: Instant = core.now.instant
    var reasons: [IPAddress: Reason] = hosts.filter { now - $0.value.at < FailedHandshakes.retention }.mapValues(
      \.reason)
    for (host, cause) in core.rpc.failedHandshakes.recent(at: now) {
      // A server asks for the name of the region that gossip shows.
      let isServer: Bool = cause == .clockOrRegion && core.region.directory.hasServer(at: host)
      reasons[host] = .handshake(isServer ? .clock : cause)
    }
    let former: [IPAddress] = reasons.filter { $0.value.hasOtherCluster }.map(\.key)
    return Report(reasons: reasons, former: core.replica.state.workCounts.jobs == 0 ? former : [])
  }

  struct Report: Sendable {
    fileprivate var reasons: [IPAddress: Reason] = [:]
    /// The hosts that a cluster without a job turns away because they have another. It has probably taken its place.
    fileprivate var former: [IPAddress] = []

    init() {}

    fileprivate init(reasons: [IPAddress: Reason], former: [IPAddress]) {
      self.reasons = reasons.filter { !former.contains($0.key) }
      self.former = former
    }

    func add(to overview: inout Overview) {
      overview.notes += Dictionary(grouping: reasons.keys) { reasons[$0]?.explanation ?? "" }
        .map { "hosts: This server turns away \(Self.names($0.value)). \($0.key)" }.sorted()
      let position: Int? = overview.diagnostics.firstIndex { $0.kind == .noNodes }
      if !former.isEmpty {
        if let position {
          overview.diagnostics[position] = lostCluster
        } else {
          overview.add(diagnostics: [lostCluster])
        }
      } else if let position, !reasons.isEmpty {
        overview.diagnostics[position].cause = "This server turns away \(Self.names(Array(reasons.keys)))."
        overview.diagnostics[position].remedy = "The notes on these hosts say why."
      }
    }

    private var lostCluster: Diagnostic {
      var diagnostic: Diagnostic = .init()
      (diagnostic.kind, diagnostic.severity, diagnostic.subject) = (.noNodes, .error, "Cluster")
      diagnostic.summary = "This cluster has no job, and turns away \(Self.names(former))."
      diagnostic.cause = "They are clients of a former cluster, or of another one, and keep its tasks running."
      diagnostic.remedy =
        "If these servers have replaced that cluster's, stop them, and restore it with 'nomadd rebuild' on an empty "
        + "host. Moving a client here with 'nomadd join' stops its tasks."
      return diagnostic
    }

    private static func names(_ hosts: [IPAddress]) -> String {
      let rest: String = hosts.count > namesMax ? " and \(hosts.count - namesMax) more" : ""
      return hosts.map(\.description).sorted().prefix(namesMax).joined(separator: ", ") + rest
    }
  }
}

extension ServerCore {
  /// Records the caller, unless it is a server that has only forwarded the request.
  mutating func recordTurnedAway(_ caller: CallerID, _ reason: TurnedAwayClients.Reason, _ effects: inout Effects) {
    let host = origin(of: caller).host
    guard !region.directory.hasServer(at: host) else { return }
    turnedAwayClients.record(host, reason, at: now.instant)
    effects.log.logRateLimited(
      .warn, "nomad", "turning a client away", ["from": "\(host)", "why": reason.explanation], at: now.instant)
  }
}

extension ServerMachine {
  /// Lists a host whose request for a certificate was refused. `reason` is a clause, with the remedy.
  public mutating func recordRefusedJoiner(_ host: IPAddress, because reason: String, at now: Moment) {
    core.turnedAwayClients.record(host, .refused(reason), at: now.instant)
  }
}
