import Base
import Crypto

/// The decisions of `nomadd init`. Unlike `join` it has no cluster to ask, so it never sets data aside: it continues
/// with what the host has, or refuses.
///
/// Calling order: `authority`, then `knownLog`, then `steps`.
public struct InitPlan: Sendable {
  /// The file that `--from-backup` names.
  public struct Backup: Sendable {
    /// `digest` tells a repeat of the same command from the restore of another backup.
    public var path = "", digest = ""
    /// A snapshot has neither.
    public var authority: ClusterAuthority?, gossipKey: [UInt8]?
    /// The number of Raft voters when it was taken.
    public var voters = 1
    /// The Unix time in seconds until which the restored cluster waits for its clients.
    public var clientsAwaitedUntil: Int64 = 0

    public init() {}
  }

  /// What is known of the server's Raft log.
  public enum Log: Hashable, Sendable {
    case missing
    /// There is a log, which has not been read or cannot be.
    case unread
    /// The latest configuration of the log has this many servers.
    case servers(Int)
  }

  private let host: HostState
  private let server: HostState.Server
  private let backup: Backup?

  /// Precondition: the host is configured as a server.
  public init(_ host: HostState, backup: Backup? = nil) {
    guard let server = host.server else { preconditionFailure("`init` enables the server") }
    self.host = host
    self.server = server
    self.backup = backup
  }

  /// Whether the server has already run on the state of this backup, and may have rotated its keys since.
  public var wasRestored: Bool { backup != nil && server.origin?.backup == backup?.digest && server.hasCommitted }

  /// Whether the host has a server's certificate for another region.
  public var changesRegion: Bool { host.serverKey != nil && host.certifiedRegion != host.region }

  /// Whether the CA in the data directory counts, and is not replaced by the backup's.
  public var usesStoredAuthority: Bool { backup?.authority == nil || wasRestored }

  /// The CA that the host or its backup has.
  public var ownAuthority: ClusterAuthority? { usesStoredAuthority ? server.authority : backup?.authority }

  /// The CA to go on with; nil if a new one is to be made. `wantsNew` is `--new-ca`.
  public func authority(wantsNew: Bool, at now: WallTime) throws(JoinFailure) -> ClusterAuthority? {
    guard let own = ownAuthority else {
      guard host.isComplete, backup == nil else { return nil }
      throw JoinFailure(
        "\(host.directory) belongs to a cluster whose CA is not in \(server.directory). To be a server of that cluster "
          + "use `nomadd join`; if all its servers are lost, add --from-backup; for a new one, move "
          + "\(host.directory) away or name another directory with --config")
    }
    let file = server.directory + "/ca-key.pem"
    if backup == nil, host.isComplete, !host.trusted.isEmpty, !host.trusted.contains(where: { $0.pin == own.pin }) {
      // No host can have joined under a CA that this server does not trust, so it is safe to create another CA.
      if wantsNew { return nil }
      throw JoinFailure(
        "\(file) holds another CA than \(host.directory)/tls/ca.pem, perhaps one that `nomadd rotate-ca` has replaced. "
          + "If other servers run, use `nomadd join` with a token of theirs. Otherwise repeat this command with "
          + "--new-ca, and run the `nomadd join` that it prints on every other host")
    }
    // A repeated command must keep the CA that it has made, or it would shut out the hosts that have joined since.
    if wantsNew { return [own, server.authority].compactMap(\.self).first { $0.isValid(at: now) } }
    try own.requireValid(at: now, in: usesStoredAuthority ? file : backup?.path ?? "")
    return own
  }

  /// Whether the server does not hold this CA yet.
  public func isNew(_ authority: ClusterAuthority) -> Bool { server.authority?.pem != authority.pem }

  /// What is known of the log without reading it; nil if it must be read. A running server is not stopped for that when
  /// nothing has to change.
  public func knownLog(under authority: ClusterAuthority) -> Log? {
    guard host.isRunning, !isNew(authority), !changesRegion else { return nil }
    return server.hasCommitted ? .unread : backup == nil ? .missing : nil
  }

  /// Whether this run is the first to set the server up to bootstrap a new cluster.
  public func bootstraps(under authority: ClusterAuthority, _ log: Log) -> Bool {
    backup == nil && log == .missing && (isNew(authority) || server.origin == nil && !server.countsTokenUses)
  }

  /// The key that the server keeps; nil if it needs a new one.
  public func key(under authority: ClusterAuthority) -> PrivateKey? { isNew(authority) ? nil : host.serverKey }

  /// The steps before `installServer`. `federation` is the grant of the region that has admitted this one, and
  /// `spareGossipKey` is random. Throws if the host's data would be lost, or a second cluster would come to be.
  public func steps(under authority: ClusterAuthority, _ log: Log, federation: JoinGrant?, spareGossipKey: [UInt8])
    throws(JoinFailure) -> [SetUpStep]
  {
    var steps: [SetUpStep] = []
    if let key = federation?.gossipKey ?? (wasRestored ? nil : backup?.gossipKey), !key.isEmpty {
      steps = [.useGossipKey(key)]
    } else if server.configuredGossipKey == nil {
      steps = [.useGossipKey(server.storedGossipKey.flatMap { $0.isEmpty ? nil : $0 } ?? spareGossipKey)]
    }
    if let backup {
      steps += try restoring(backup, log, federation)
    } else {
      steps += try founding(authority, log, federation)
    }
    if let key = federation?.gossipKey, !key.isEmpty { steps.append(.updateKeyring(key)) }
    return steps
  }

  private func founding(_ authority: ClusterAuthority, _ log: Log, _ federation: JoinGrant?) throws(JoinFailure)
    -> [SetUpStep]
  {
    if log == .missing, server.origin?.hasFormed == true {
      let files = ["/origin", "/join-uses"].map { (server.directory + $0).shellQuoted }.joined(separator: " ")
      throw JoinFailure(
        "this server's cluster has formed before, but \(server.directory) has none of its state. If other servers "
          + "run, use `nomadd join` with a token of theirs. If all are lost, add --from-backup. To begin an empty "
          + "cluster with the same CA, run `rm -f \(files)` and repeat this command")
    }
    if changesRegion, case .servers(let count) = log, count > 1 {
      throw JoinFailure(
        "this server is one of \(count) in another region than \(host.region.quoted), and would be lost to them; "
          + "remove --region, or name other directories with --config and --data-dir")
    }
    let bootstraps = self.bootstraps(under: authority, log)
    var origin = server.origin ?? ServerOrigin(hasFormed: log != .missing)
    origin.region = host.region
    var steps: [SetUpStep] = bootstraps ? [.removeHighWaterMark] : []
    if bootstraps || federation != nil { steps += server.steps(toFind: federation?.servers ?? [], &origin) }
    if bootstraps || !host.isComplete && !server.hasExpectedSize { steps.append(.expectServers(1)) }
    // The servers of a formerly insecure cluster, or of one with a new CA, must join before there is a leader.
    if bootstraps || isNew(authority) { steps.append(.countTokenUses) }
    // A running server records by itself that its cluster has formed.
    return !host.isRunning || bootstraps || federation != nil ? steps + [.saveOrigin(origin)] : steps
  }

  private func restoring(_ backup: Backup, _ log: Log, _ federation: JoinGrant?) throws(JoinFailure) -> [SetUpStep] {
    let earlier = log != .missing && server.origin?.backup == backup.digest ? server.origin : nil
    guard log == .missing || earlier != nil else {
      let path = server.directory.shellQuoted
      throw JoinFailure(
        "\(server.directory) holds a server's state, which the backup would replace. If its cluster has a leader, use "
          + "`nomad operator snapshot restore`. Otherwise stop the agent, set the state aside with "
          + "`mv \(path)/raft \(path)/raft.old`, and repeat this command")
    }
    var origin = ServerOrigin(hasFormed: true, region: host.region)
    origin.backup = backup.digest
    origin.isRestoring = true
    origin.clientsAwaitedUntil = backup.clientsAwaitedUntil
    origin = earlier ?? origin
    let isSettled = earlier != nil && host.isComplete
    var steps: [SetUpStep] = isSettled ? [] : [.expectServers(max(1, backup.voters)), .useServers([])]
    if !isSettled || federation != nil { steps += server.steps(toFind: federation?.servers ?? [], &origin) }
    steps.append(.checkSettings)
    guard earlier != nil else { return steps + [.installBackup(origin)] }
    let note = "This server was restored from that backup before, and keeps what it has written since."
    return steps + [.note(note), .saveOrigin(origin)]
  }
}

extension ClusterAuthority {
  func isValid(at now: WallTime) -> Bool {
    authority.certificate.notBefore <= now.unixSeconds && now.unixSeconds < authority.certificate.notAfter
  }

  /// Throws unless the CA's certificate is valid now. `place` is the file that holds the CA.
  public func requireValid(at now: WallTime, in place: String) throws(JoinFailure) {
    guard !isValid(at: now) else { return }
    func text(_ seconds: Int64) -> String { CalendarTime(clamping: seconds).text + "Z" }
    throw JoinFailure(
      "the CA in \(place) is valid from \(text(authority.certificate.notBefore)) to \(authority.certificate.end), but "
        + "this host's clock says \(text(now.unixSeconds)), so nothing could connect. If the clock is wrong, set it. "
        + "Otherwise run `nomadd init` with --new-ca on one server, and the `nomadd join` that it prints on every "
        + "other host")
  }
}
