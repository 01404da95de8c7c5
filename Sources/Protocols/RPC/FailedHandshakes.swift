import Base

/// The hosts whose latest attempts to open an RPC connection have failed for a reason that only an operator can mend.
public struct FailedHandshakes: Sendable {
  /// What the two ends disagree on, as far as a failed handshake shows it.
  public enum Cause: Hashable, CaseIterable, Sendable {
    /// A certificate is not valid by one host's clock.
    case clock
    /// An agent has the alert "bad certificate" for us, which stands for a date in the future and for a wrong name.
    case clockOrRegion
    /// An agent's certificate is for another region or role.
    case region
    /// A host that asks to join expects another CA.
    case otherSecret
    /// An agent has a certificate of another CA.
    case otherAuthority
    case peerLacksTLS
    case serverLacksTLS
  }

  /// A host that is turned away asks again within fifteen seconds.
  public static let retention: Interval = .seconds(40)
  /// Further hosts are not recorded while this many have failed within `retention`.
  public static let hostsMax: Int = 1024

  private var hosts: [IPAddress: (cause: Cause, at: Instant)] = [:]

  /// The hosts that have failed within `retention`, in no order.
  public func recent(at now: Instant) -> [(host: IPAddress, cause: Cause)] {
    hosts.filter { now - $0.value.at < Self.retention }.map { ($0.key, $0.value.cause) }
  }

  mutating func record(_ host: IPAddress, _ cause: Cause, at now: Instant) {
    if hosts[host] == nil, hosts.count >= Self.hostsMax {
      hosts = hosts.filter { now - $0.value.at < Self.retention }
      guard hosts.count < Self.hostsMax else { return }
    }
    hosts[host] = (cause, now)
  }

  /// Records the failure of an accepted connection, unless it may be the network's or a port scanner's.
  mutating func record(_ failure: TLSFailure, of host: IPAddress, isJoiner: Bool, at now: Instant) {
    switch failure {
    // A joiner accepts the name of any region.
    case .refused(alert: "bad certificate") where !isJoiner: record(host, .clockOrRegion, at: now)
    case .refused(alert: "bad certificate"), .refused(alert: "certificate expired"): record(host, .clock, at: now)
    case .untrusted(let reason) where reason.contains(", and it is "): record(host, .clock, at: now)
    case .refused, .untrusted: record(host, isJoiner ? .otherSecret : .otherAuthority, at: now)
    case .misnamed: record(host, .region, at: now)
    case .hungUp, .notTLS, .timedOut, .noCertificate, .incompatible, .broken: break
    }
  }

  mutating func forget(_ host: IPAddress) { if !hosts.isEmpty { hosts[host] = nil } }
}
