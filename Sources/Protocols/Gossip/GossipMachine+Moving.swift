import Base
import MessagePack

// A name stays with its address until that address goes silent. A member that listens on all addresses of its host, and
// restarts with another of them, still answers at the former one. So it tells the pool that it has left that address.
extension GossipMachine {
  /// Whether the message is about this member, at an address that it listens on but does not announce.
  func namesFormerAddress(_ alive: AliveMessage) -> Bool {
    guard !configuration.otherAddresses.isEmpty, alive.node.equals(configuration.name),
      let host = IPAddress(network: alive.address)
    else { return false }
    return configuration.otherAddresses.contains(SocketAddress(host, port: alive.port))
  }

  /// Ends the record with this incarnation at every member. Both messages go in one datagram, and directly, because a
  /// member passes on only its last news of a name. A member that misses it shows the record again in an exchange.
  mutating func leaveFormerAddress(incarnation former: UInt32, at now: Instant, effects: inout Effects) {
    guard !hasLeft else { return }
    refute(former, kind: "an alive", at: now, effects: &effects)
    let own = local
    var left: [UInt8] = []
    AccusationMessage.encode(.dead, incarnation: former, node: own.name, from: own.name, into: &left)
    var alive: [UInt8] = []
    AliveMessage.encode(
      incarnation: own.incarnation, node: own.name, address: own.address, metadata: own.metadata,
      versions: own.versions, into: &alive)
    for id in probeOrder where id != localID && !nodes[id].state.isGone {
      send([left, alive], to: nodes[id].address, hasChecksum: false, effects: &effects)
    }
  }
}
