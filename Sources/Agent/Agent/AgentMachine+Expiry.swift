import API
import Audit
import Base
import Client
import Crypto
import Diagnostics
import Joining
import Region
import Server
import Wire

/// The credentials whose expiry the agent monitors, and the warnings that it has announced.
struct ExpiryWatch: Sendable {
  /// The certificate in use, and the CA in its chain that expires first.
  var certificate: Certificate?
  var authority: Certificate?
  /// The time of the next check; nil if there is nothing to watch. Checks are periodic because the wall clock may jump.
  var nextCheckAt: Instant?
  /// Whether the host has got a cluster's secret that only a restart would apply.
  var hasUnusedSecret: Bool = false
  var announced: [Expiry] = []
  var attributes: [NodeAttribute] = []
  /// When unchanged warnings are next repeated in the log.
  var nextLogAt = Instant.start

  static let checkInterval = Interval.seconds(15)
  /// A warning that stays is repeated in the log this often.
  static let logInterval = Interval.hours(6)
}

/// Reports expiring credentials in the log, the overview, the metrics and the agent's health check.
extension AgentMachine {
  /// Starts monitoring the certificates that the I/O layer has loaded or reloaded. Both are nil without TLS.
  public mutating func watchExpiry(of certificate: Certificate?, authority: Certificate?, at now: Moment) {
    self.now = now
    enrollment.expiries.certificate = certificate
    enrollment.expiries.authority = authority
    checkExpiries()
  }

  /// Logs upcoming expiries and announces them: a server through gossip, and a client through its node attributes.
  mutating func checkExpiries() {
    let hasToken = server?.hasReplicationToken ?? false
    let isWatching = enrollment.expiries.certificate != nil || hasToken
    enrollment.expiries.nextCheckAt = isWatching ? now.instant + ExpiryWatch.checkInterval : nil
    let found = expiries
    let text = Expiry.text(of: found)
    let hasChanged = found != enrollment.expiries.announced
    enrollment.expiries.announced = found
    if hasChanged {
      server?.withRegion(at: now, effects: &effects) { region, effects in
        region.announce(expiries: text, effects: &effects)
      }
    }

    // The node's attributes also say whether it renews its certificate automatically, and which key it has.
    var attributes = enrollment.renewal == nil ? [] : [NodeAttribute(CertificateRenewal.attribute, "1")]
    if !hasServer, !found.isEmpty { attributes.append(NodeAttribute(Expiry.attribute, text)) }
    if let key = enrollment.expiries.certificate?.publicKey {
      attributes.append(NodeKey.attribute(for: key.fingerprint))
    }
    if attributes != enrollment.expiries.attributes {
      enrollment.expiries.attributes = attributes
      client?.setAttributes(attributes, of: .certificates, at: now.instant)
    }

    guard hasChanged || enrollment.expiries.nextLogAt <= now.instant else { return }
    enrollment.expiries.nextLogAt = now.instant + ExpiryWatch.logInterval
    // Every CA rotation is briefly unfinished, so that state is only logged if it persists.
    for expiry in found where !(hasChanged && expiry.kind == .unfinishedRotation) {
      let wall = now.wall
      effects.log.log(
        expiry.hasEnded(at: wall) ? .error : .warn, "agent", expiry.summary(at: wall), ["remedy": expiry.remedy])
    }
  }

  /// Adds the next TLS expiry to a check of `/v1/agent/health`. The check fails only after the expiry: all agents share
  /// the CA, so a load balancer would otherwise drop them all at once, weeks too early.
  func addingTLSExpiry(_ check: HealthAnswer.Check) -> HealthAnswer.Check {
    let tlsExpiries = expiries.filter { $0.kind != .replicationToken && $0.kind.hasExpiryTime }
    guard let first = tlsExpiries.min(by: { $0.end < $1.end }) else { return check }
    let summary = first.summary(at: now.wall)
    return first.hasEnded(at: now.wall)
      ? HealthAnswer.Check(isHealthy: false, message: summary)
      : HealthAnswer.Check(isHealthy: check.isHealthy, message: "\(check.message). \(summary)")
  }

  /// The seconds until each credential expires (negative once it has expired), and the number of warnings.
  var expiryGauges: [(name: String, value: Int)] {
    let expiryTimes = [
      ("agent.tls.cert", enrollment.expiries.certificate?.notAfter),
      ("agent.tls.ca", enrollment.expiries.authority?.notAfter),
      ("acl.replication_token", replicationTokenLife?.end.unixSeconds),
    ]
    let secondsLeft = expiryTimes.compactMap { name, end in
      end.map { (name: name + ".expiration_seconds", value: Int(clamping: $0 - now.wall.unixSeconds)) }
    }
    return secondsLeft.isEmpty ? [] : secondsLeft + [(name: "agent.expiry_warnings", value: expiries.count)]
  }

  private var replicationTokenLife: (start: WallTime, end: WallTime)? { server?.replicationTokenLife }

  /// The current warnings. Besides credentials that expire soon, they include lasting faults such as a failing audit
  /// log. Faults are announced in the same way, and have `end: 0`.
  private var expiries: [Expiry] {
    let wall = now.wall
    var found: [Expiry?] = []
    if let authority = enrollment.expiries.authority {
      let kind: Expiry.Kind = enrollment.renewal == nil ? .providedAuthority : .clusterAuthority
      found.append(Expiry.approaching(kind, from: authority.notBefore, until: authority.notAfter, at: wall))
    }
    if let certificate = enrollment.expiries.certificate {
      if let renewal = enrollment.renewal {
        if renewal.isFailing(at: wall) { found.append(Expiry(.failingRenewal, end: certificate.notAfter)) }
        if renewal.isRotating { found.append(Expiry(.unfinishedRotation, end: 0)) }
      } else {
        found.append(
          Expiry.approaching(.providedCertificate, from: certificate.notBefore, until: certificate.notAfter, at: wall))
      }
    }
    if audit.queue.failure != nil { found.append(Expiry(.failingAuditLog, end: 0)) }
    if let life = replicationTokenLife {
      found.append(
        Expiry.approaching(.replicationToken, from: life.start.unixSeconds, until: life.end.unixSeconds, at: wall))
    }
    if server?.isReplicationFailing(at: now.instant) == true {
      found.append(Expiry(.failingReplication, end: 0))
    }
    if server?.region.raft.hasFailedSnapshot == true { found.append(Expiry(.failingSnapshots, end: 0)) }
    if enrollment.duplicateWatch?.isOriginalRunning == true { found.append(Expiry(.runningOriginal, end: 0)) }
    if enrollment.expiries.hasUnusedSecret { found.append(Expiry(.unusedSecret, end: 0)) }
    return found.compactMap { $0 }
  }
}
