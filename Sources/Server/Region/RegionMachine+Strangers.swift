import Base
import Membership
import Raft

/// Whom this server admits without a proof, and what it says of those that it has turned away.
extension RegionMachine {
  /// Whether `SourceGate` admits the address, or it is that of a server or of a join entry.
  public func admits(_ host: IPAddress) -> Bool {
    gate.admits(host)
      || directory.all.contains { $0.status != .left && ($0.address.host == host || $0.clientAddress.host == host) }
      || joins.loop.candidates.contains { $0.host == host }
      || raft.configuration.servers.contains { SocketAddress($0.address)?.host == host }
      || configuration.testOverrides.plantedBug == .strangersAreAdmitted
  }

  /// Admits the hosts that the operator names. Returns those that have knocked, but not as servers.
  public mutating func admit(_ addresses: [SocketAddress]) -> [SocketAddress] {
    status.isStale = true
    return addresses.filter { address in gate.name(address.host).map { $0 != .gossip } ?? false }
  }

  /// Records a stranger for the status, and returns what it is to be told.
  public mutating func turnAway(_ host: IPAddress, at port: SourceGate.Port, effects: inout Effects) -> String {
    // Such a user could otherwise register a client, which may submit jobs.
    if let refusal = host.localUserRefusal { return refusal }
    gate.recordKnock(from: host, at: port, now.instant)
    // A name among the join entries may have gained this address.
    if port == .gossip { joins.loop.lookUpAgain() }
    effects.log.logRateLimited(
      .warn, "nomad", "turning a public address away; 'nomad status' says how to admit it",
      ["from": "\(host)", "port": port.rawValue], at: now.instant)
    return SourceGate.refusal(of: host)
  }

  /// Whether the host is among the strangers that the status names.
  public func hasTurnedAway(_ host: IPAddress) -> Bool { gate.strangers(at: now.instant).contains { $0.host == host } }

  /// One sentence for each stranger that has knocked lately, and for a server whose gossip key differs.
  public var notesOnStrangers: [String] {
    var notes: [String] = gate.strangers(at: now.instant).filter { !admits($0.host) }.map { host, port in
      "\(host) was turned away at the \(port.rawValue) port, because it is public and there is no TLS. If it is yours, "
        + "'nomad server join \(host)' on this server admits it."
    }
    for (host, isEncrypted, at) in membership.gossip.keyMismatches.sorted(by: { "\($0.host)" < "\($1.host)" })
    where now.instant - at < Self.mismatchRetention
      && !directory.all.contains(where: { $0.status == .alive && $0.address.host == host && !host.isLoopback })
    {
      let difference: String =
        gatesGossip
        ? "a secret or gossip key, and this server has none"
        : isEncrypted ? "another secret or gossip key" : "no secret or gossip key"
      let rotation: String =
        !gatesGossip && isEncrypted
        ? " If 'nomadd rotate-ca' has ended its secret, it needs the new one, or 'nomadd join' with a token." : ""
      notes.append("\(host) has tried to join with \(difference). Give all servers the same." + rotation)
    }
    return notes
  }

  /// A server that cannot join tries again within `retry_interval`, which is half a minute by default.
  private static let mismatchRetention: Interval = .seconds(45)
}
