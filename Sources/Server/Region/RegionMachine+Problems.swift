import Base
import Membership
import Raft

/// Replication problems that only this server can observe. They are announced in gossip tags, which need neither a
/// leader, nor a disk, nor the RPC port.
struct ReplicationProblem: Hashable, Sendable {
  var isDiskHanging = false
  var isDiskNearlyFull = false
  /// As `ServerEntry.unresponsiveServers`.
  var unresponsiveServers: [String] = []

  static let unresponsiveServersMax = 7
}

/// Problems for the quorum report besides missing servers: a disk that hangs, a firewall that drops UDP, a name that
/// two servers have.
extension RegionMachine {
  /// The name conflict query repeats every minute while the conflict lasts.
  static let nameConflictRetention = Interval.minutes(3)

  private var currentNameConflict: NameConflictResult? {
    guard let nameConflictResult, now.instant - nameConflictResult.at < Self.nameConflictRetention else { return nil }
    let resolution = nameConflictResult.resolution
    return resolution.isDecided && !resolution.isOurs && hasMoved(from: resolution.claimant) ? nil : resolution
  }

  /// Whether `claimant` is only this server's former address. A server that has moved loses the name conflict to its
  /// old address at first, which stops mattering once Raft has the new address.
  private func hasMoved(from claimant: SocketAddress) -> Bool {
    raft.configuration.server(id: configuration.raftID)?.address == "\(configuration.raftAddress)"
      && !raft.configuration.servers.contains { SocketAddress($0.address)?.host == claimant.host }
  }

  /// Servers of our region that answer over TCP only.
  private var udpBlockedServers: [String] {
    let blocked = membership.gossip.datagramBlockedNames
    return blocked.isEmpty ? [] : directory.localAlive.map(\.gossipName).filter { blocked.contains($0) }
  }

  mutating func announceProblem(_ effects: inout Effects) {
    var current = ReplicationProblem(isDiskHanging: raft.diskStall(at: now.instant) != nil)
    current.isDiskNearlyFull = replicationProblem.isDiskNearlyFull
    let silent = raft.unresponsiveServers(at: now.instant)
    if !silent.isEmpty {
      let alive = directory.localAlive.filter { silent.contains($0.raftID) }
      current.unresponsiveServers = alive.prefix(ReplicationProblem.unresponsiveServersMax).map(\.shortID)
    }
    guard current != replicationProblem else { return }
    replicationProblem = current
    announce(&effects)
  }

  /// With less free space, the disk counts as nearly full. The log may grow to half of this between two snapshots.
  private static let freeBytesMin = 256 << 20

  /// Tells the other servers when the disk of the data directory is nearly full, and when it has enough free space
  /// again.
  public mutating func recordFreeDisk(bytes: Int, effects: inout Effects) {
    // The warning ends only 25% above the threshold, so that the space freed by each snapshot does not make it flap.
    let isNearlyFull = bytes < (replicationProblem.isDiskNearlyFull ? Self.freeBytesMin / 4 * 5 : Self.freeBytesMin)
    guard isNearlyFull != replicationProblem.isDiskNearlyFull else { return }
    replicationProblem.isDiskNearlyFull = isNearlyFull
    if isNearlyFull {
      effects.log.log(.warn, "nomad", "the disk is nearly full; a full one stops this server", ["free": "\(bytes)"])
    }
    announce(&effects)
  }

  /// The gossip names of the live servers that say that their disk is nearly full.
  public var serversWithFullDisks: [String] { directory.localAlive.filter(\.isDiskNearlyFull).map(\.gossipName) }

  /// The Raft IDs of the servers that gossip shows alive, and that do not answer the leader.
  var unresponsiveServers: [String] {
    guard let leader = raft.leader else { return [] }
    let alive = directory.localAlive
    if raft.role == .leader { return alive.map(\.raftID).filter(raft.unresponsiveServers(at: now.instant).contains) }
    let announced = alive.first { "\($0.address)" == leader.address }?.unresponsiveServers ?? []
    return alive.filter { announced.contains($0.shortID) && $0.raftID != configuration.raftID }.map(\.raftID)
  }

  /// The Raft IDs of the other servers that say that their disk hangs.
  var serversWithHangingDisks: [String] {
    directory.localAlive.filter { $0.isDiskHanging && $0.raftID != configuration.raftID }.map(\.raftID)
  }

  private func addUnresponsiveServers(to report: inout QuorumReport) {
    let silent = unresponsiveServers
    let names = directory.localAlive.filter { silent.contains($0.raftID) }.map(\.gossipName)
    guard !names.isEmpty else { return }
    report.remarks += " The leader gets no answer from \(names.joined(separator: ", "))."
    report.add(remedy: "Start the agent there. If it runs, check its RPC port, its certificate and its clock.")
  }

  private func addStalls(to report: inout QuorumReport) {
    let diskStall = raft.diskStall(at: now.instant)
    if let diskStall {
      report.remarks += " This server's disk has not completed a write for \(Int(diskStall.seconds)) seconds."
      report.add(remedy: "Repair the disk of this server's data directory, or replace the server.")
    }
    let names = report.servers.filter { $0.isStalled && (diskStall == nil || $0.id != configuration.id) }.map(\.name)
    guard !names.isEmpty else { return }
    report.remarks += " Writes are not being stored on \(names.joined(separator: ", "))."
    report.add(
      remedy: "Run 'nomad operator quorum' there, which tells whether a disk hangs. If none does, check that large "
        + "packets get through to the leader and back (the MTU).")
  }

  /// The gossip names of the live servers that share their ID with one at another address, sorted.
  public var serversWithDuplicateIDs: [String] {
    let alive = directory.localAlive.filter { $0.id != "unknown" }
    return alive.filter { one in alive.contains { $0.id == one.id && $0.gossipAddress != one.gossipAddress } }
      .map(\.gossipName).sorted()
  }

  /// Whether the failure of a call to another server comes from the dates of a certificate: this server's finding, or
  /// the peer's alert. "bad certificate" also stands for a wrong name, but servers accept those of all regions.
  private static func blamesDates(_ failure: String) -> Bool {
    [", and it is ", "(bad certificate)", "(certificate expired)"].contains { failure.contains($0) }
  }

  func addProblems(to report: inout QuorumReport) {
    if report.voters == 0, bootstrap.failureReasons.values.contains(where: Self.blamesDates) {
      report.remarks += " A certificate is not valid by the clock of one of these servers."
      report.remedy = "Compare the servers' clocks with 'date -u', and set the wrong one."
    }
    let copies = serversWithDuplicateIDs
    if !copies.isEmpty {
      report.remarks += " A data directory was copied: \(copies.joined(separator: ", ")) have the same ID."
      report.add(remedy: "Switch the copy off, or make it a server of its own with 'nomadd join' or a new data_dir.")
    }
    let duplicates = duplicateNames
    for (name, member, claimant) in duplicates {
      report.remarks += " Two running servers have the name \(name): \(member) and \(claimant)."
    }
    if !duplicates.isEmpty {
      report.add(remedy: "Switch off the one that the leader does not list, or give it another name with --name.")
    }
    addStalls(to: &report)
    addUnresponsiveServers(to: &report)
    let blocked = udpBlockedServers
    if !blocked.isEmpty {
      report.remarks +=
        " UDP is blocked between this server and \(blocked.joined(separator: ", ")): only TCP gets through."
      report.add(
        remedy: "Allow UDP on port \(configuration.gossipAdvertise.port) between the servers, in both directions.")
    }
    if let resolution = currentNameConflict, resolution.isDecided, !resolution.isOurs {
      report.remarks +=
        " This server is not in the pool: its name '\(configuration.gossipName)' belongs to the server "
        + "at \(resolution.claimant), say \(resolution.answers - resolution.agreeing) of \(resolution.answers) members."
      report.add(remedy: "Give this server a name of its own (name in its configuration) and start it again.")
    }
  }

  /// The note on one server in the quorum report.
  func note(about entry: ServerEntry) -> String {
    if entry.raftID == configuration.raftID {
      guard let resolution = currentNameConflict else { return entry.isWitness ? "witness" : "" }
      return "its name is also claimed by the server at \(resolution.claimant)"
    }
    let isBlocked = udpBlockedServers.contains(entry.gossipName)
    let hangs = entry.isDiskHanging && entry.status == .alive
    let notes = [
      entry.isWitness ? "witness" : "", hangs ? "its disk hangs" : raftNote(entry.raftID),
      isBlocked ? "UDP blocked, TCP works" : "",
    ]
    return notes.filter { !$0.isEmpty }.joined(separator: "; ")
  }

  mutating func note(_ resolution: NameConflictResult, _ effects: inout Effects) {
    nameConflictResult = (resolution, now.instant)
    status.isStale = true
    let words =
      "Name conflict for '\(configuration.gossipName)': \(resolution.agreeing) of \(resolution.answers) members that "
      + "answered know it at this server"
    let remedy: String
    switch (resolution.isDecided, resolution.isOurs) {
    case (false, _): remedy = "no members to query; give one of the two servers another name"
    case (true, true): remedy = "this server keeps it; give the other one another name"
    case (true, false):
      remedy =
        "the other one keeps it; give this server a name of its own and start it again, unless that is only its "
        + "former address: then nothing needs to be done"
    }
    effects.log.log(
      .error, "nomad.serf", words, ["claimed_by": "\(resolution.claimant)", "remedy": remedy])
  }
}

extension QuorumReport {
  mutating func add(remedy text: String) { remedy = remedy.isEmpty ? text : remedy + " " + text }
}
