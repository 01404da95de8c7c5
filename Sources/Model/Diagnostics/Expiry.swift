import Base

/// An agent's credential that has expired or soon will, and that only an operator can replace; or a lasting fault.
///
/// An agent advertises its expiries as a short text: a server in a gossip tag, and a client in a node attribute.
public struct Expiry: Hashable, Sendable {
  /// The kind of credential or fault. The raw values are part of the text form.
  public enum Kind: String, Sendable, CaseIterable {
    /// The CA that `nomadd init` or `nomadd rotate-ca` has made.
    case clusterAuthority = "ca"
    /// A CA of the operator's, or an intermediate one.
    case providedAuthority = "provided-ca"
    /// A certificate that the agent should have renewed by now, and cannot.
    case failingRenewal = "renewal"
    /// A certificate that the operator has provided, which nothing renews.
    case providedCertificate = "provided-cert"
    /// `acl.replication_token`
    case replicationToken = "token"
    /// `nomadd rotate-ca` has begun and not finished, so a former CA is still trusted. There is no expiry time.
    case unfinishedRotation = "rotation"
    /// The agent cannot write its audit log. There is no expiry time.
    case failingAuditLog = "audit"
    /// The leader of a non-authoritative region cannot replicate ACLs, as when its token was deleted. There is no
    /// expiry time.
    case failingReplication = "replication"
    /// A server cannot write Raft snapshots, so its log is not compacted. There is no expiry time.
    case failingSnapshots = "snapshots"
    /// A cluster's only server has started from a copy of a disk, and the original runs too. There is no expiry time.
    case runningOriginal = "original"
    /// The host has got a cluster's secret since its agent started. There is no expiry time.
    case unusedSecret = "secret"

    /// Whether this is a credential with an expiry time, rather than a fault that lasts until it is fixed.
    public var hasExpiryTime: Bool {
      [.clusterAuthority, .providedAuthority, .failingRenewal, .providedCertificate, .replicationToken].contains(self)
    }
  }

  public var kind: Kind
  /// The last second in which the credential is valid, counted from 1970; 0 unless its kind `hasExpiryTime`.
  public var end: Int64

  /// The node attribute in which a client has the text form of its expiries, if it has any.
  public static let attribute = "unique.nomadd.expires"

  public init(_ kind: Kind, end: Int64) {
    self.kind = kind
    self.end = end
  }

  /// The expiry of a credential that is valid between these Unix times, or nil if it is too early to warn. Warnings
  /// begin 90 days ahead for the cluster's CA, and four weeks ahead otherwise. A credential that lives less than a day
  /// is presumably renewed automatically, so its warning begins in the last quarter of its life.
  public static func approaching(_ kind: Kind, from start: Int64, until end: Int64, at now: WallTime) -> Expiry? {
    let day: Int64 = 24 * 3600
    let notice = kind == .clusterAuthority ? 90 * day : end - start < day ? (end - start) / 4 : 28 * day
    return end - now.unixSeconds <= notice ? Expiry(kind, end: end) : nil
  }

  /// The text form, such as `ca=1799999999,renewal=1790000000`; empty for none.
  public static func text(of expiries: [Expiry]) -> String {
    expiries.map { "\($0.kind.rawValue)=\($0.end)" }.joined(separator: ",")
  }

  /// Reads the text form. It comes from another host, so parts that this version does not know are left out.
  public static func all(in text: String) -> [Expiry] {
    text.split(separator: ",").prefix(2 * Kind.allCases.count).compactMap { part in
      let halves = part.split(separator: "=")
      guard halves.count == 2, let kind = Kind(rawValue: String(halves[0])), let end = Int64(halves[1]) else {
        return nil
      }
      return Expiry(kind, end: end)
    }
  }

  /// Whether the credential is no longer valid.
  public func hasEnded(at now: WallTime) -> Bool { kind.hasExpiryTime && now.unixSeconds > end }

  /// One sentence that says which credential expires on which day, in UTC.
  public func summary(at now: WallTime) -> String {
    let ending = (hasEnded(at: now) ? "expired" : "expires") + " on \(CalendarTime(clamping: end).text.prefix(10))"
    return switch kind {
    case .clusterAuthority: "The cluster's CA \(ending)."
    case .providedAuthority: "The CA of the TLS certificate \(ending)."
    case .failingRenewal: "The TLS certificate cannot be renewed, and \(ending)."
    case .providedCertificate: "The TLS certificate \(ending)."
    case .replicationToken: "The ACL replication token \(ending)."
    case .unfinishedRotation: "The replacement of the CA is not finished."
    case .failingSnapshots: "Raft snapshots cannot be written."
    case .runningOriginal: "This server is a copy, and its original is running too."
    case .unusedSecret: "The cluster's secret has come after the agent's start, and needs a restart."
    case .failingAuditLog: "The audit log cannot be written."
    case .failingReplication: "The ACLs of the authoritative region are not being replicated."
    }
  }

  /// What the operator has to do, in whole sentences.
  public var remedy: String {
    switch kind {
    case .clusterAuthority: "Run 'nomadd rotate-ca' on a server."
    case .providedAuthority:
      "Add a new CA to tls.ca_file on every agent, then issue certificates from it. Reload after each step."
    case .failingRenewal: "The agent's log says why, under 'cannot renew the certificate'. It keeps trying."
    case .providedCertificate: "Replace tls.cert_file there, and reload the agent."
    case .replicationToken: "Put a management token without an expiry into acl.replication_token, and restart."
    case .unfinishedRotation: "Run 'nomadd rotate-ca' again, if possible on the server where the rotation started."
    case .failingSnapshots: "The server's log says why, under 'failed to take snapshot'. It keeps trying."
    case .runningOriginal:
      "To keep the original's state, run 'nomadd join' here with a server's token of the original. To keep this one's, "
        + "switch the original off, and run 'nomadd join' on its hosts. The file server/moved-from has its address."
    case .unusedSecret:
      "Give every host its secret, and restart all agents, the servers first. Tasks keep running meanwhile."
    case .failingAuditLog: "The agent's log says why, under 'cannot write the audit log'. It keeps trying."
    case .failingReplication:
      "Check that the authoritative region has a leader and is among 'nomad server members'. If its replication token "
        + "or secure.hcl is gone, run 'nomadd init --federate-with' here with a server's token of that region."
    }
  }

  /// The effect of the expiry or fault on the cluster.
  private var consequence: String {
    switch kind {
    case .clusterAuthority: "After that, browsers and programs with a copy of ca.pem no longer trust the cluster."
    case .providedAuthority, .failingRenewal, .providedCertificate: "After that, no new connection succeeds there."
    case .replicationToken: "After that, this region gets no changes to policies, and refuses all global tokens."
    case .unfinishedRotation: "Until it finishes, certificates of the former CA are still accepted."
    case .failingSnapshots: "Nothing is lost, but the Raft log grows until the disk is full."
    case .unusedSecret: "Until then, the secret protects nothing there."
    case .runningOriginal: "Each leads a separate cluster, and both run the same jobs."
    case .failingAuditLog:
      "Writes continue. Audit entries are buffered, and are lost if the buffer fills or the agent stops."
    case .failingReplication:
      "Deletions of global tokens do not arrive, so all global tokens are suspended here: at once if the replication "
        + "token is refused, and otherwise after acl.replication_max_stale. Local tokens keep working."
    }
  }

  private var diagnosticKind: Diagnostic.Kind {
    switch kind {
    case .clusterAuthority, .providedAuthority: .authorityExpiring
    case .failingRenewal: .renewalFailing
    case .providedCertificate: .certificateExpiring
    case .replicationToken: .tokenExpiring
    case .unfinishedRotation: .rotationUnfinished
    case .failingSnapshots: .snapshotsFailing
    case .runningOriginal: .originalRunning
    case .unusedSecret: .secretUnused
    case .failingAuditLog: .auditLogFailing
    case .failingReplication: .replicationFailing
    }
  }

  /// One diagnostic for each kind, with the earliest expiry, and the names of all hosts that it concerns.
  static func diagnostics(on found: [(machine: String, expiry: Expiry)], at now: WallTime) -> [Diagnostic] {
    var kinds: [Diagnostic.Kind] = []
    for entry in found where !kinds.contains(entry.expiry.diagnosticKind) { kinds.append(entry.expiry.diagnosticKind) }
    return kinds.compactMap { kind in
      let ofKind = found.filter { $0.expiry.diagnosticKind == kind }
      guard let first = ofKind.map(\.expiry).min(by: { $0.end < $1.end }) else { return nil }
      let names = Set(ofKind.map(\.machine)).sorted()
      let isClusterWide = names.count > 1 || kind == .authorityExpiring || kind == .rotationUnfinished
      var diagnostic = Diagnostic(
        kind, first.hasEnded(at: now) ? .error : .warning, isClusterWide ? "Cluster" : names[0], first.summary(at: now))
      diagnostic.cause = sentences("This concerns \(listed(names)).", first.consequence)
      diagnostic.remedy = first.remedy
      return diagnostic
    }
  }
}
