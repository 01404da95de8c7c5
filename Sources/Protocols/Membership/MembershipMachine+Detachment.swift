import Base
import Gossip

extension MembershipMachine {
  /// Regions that were detached from ours.
  public var detachments: Detachments { serf.detachments }

  /// Detaches another region from ours, or allows it again. The servers of our region learn of it through an event, and
  /// those that are down through their next state exchange. Servers of the other region are forgotten and no longer
  /// answered. Returns false and sends nothing if the name is invalid.
  public mutating func detach(_ region: String, undo: Bool, at now: Instant, effects: inout Effects) -> Bool {
    guard isValidOtherRegion(region) else { return false }
    return sendUserEvent(
      name: eventName(undo: undo), payload: Array(region.utf8), mayCoalesce: false, at: now, effects: &effects)
  }

  /// Applies a detachment event. Events from programs other than nomadd, or about other regions, are ignored.
  public mutating func applyDetachment(
    _ event: String, _ payload: [UInt8], at time: UInt64, now: Instant, effects: inout Effects
  ) {
    guard let undo = [false, true].first(where: { event == eventName(undo: $0) }) else { return }
    let region = String(decoding: payload, as: UTF8.self)
    guard isValidOtherRegion(region) else { return }
    let isChange = serf.detachments.recordCommand(region, isDetached: !undo, at: time)
    if let line = serf.detachments.line(of: region) { serf.emitSnapshot(line) }
    guard isChange else { return }
    if undo {
      withGossip { gossip, _ in gossip.unblockAll() }
      effects.log.log(.info, SerfLayer.logModule, "region may join the gossip pool again", ["region": region])
    } else {
      forget(region, effects: &effects)
    }
    runDeferredWork(at: now, effects: &effects)
  }

  /// True for the name of another region that fits on one line.
  private func isValidOtherRegion(_ region: String) -> Bool {
    !region.isEmpty && region.utf8.count <= 255 && !region.contains(where: \.isNewline)
      && region != configuration.tags["region"]
  }

  private func eventName(undo: Bool) -> String {
    "nomadd:\(undo ? "attach" : "detach"):\(configuration.tags["region"] ?? "")"
  }

  private mutating func forget(_ region: String, effects: inout Effects) {
    let foreign = serf.members.ids.filter { serf.members[$0].member.tags["region"] == region }
    effects.log.log(
      .warn, SerfLayer.logModule, "region detached: its servers are forgotten and no longer answered",
      ["region": region, "servers": "\(foreign.count)"])
    // A server's gossip name is `<name>.<region>`.
    rejoin.members.removeAll { $0.name.hasSuffix(".\(region)") }
    for id in foreign {
      let name = serf.members[id].name
      withGossip { gossip, _ in gossip.evictNode(name.bytes) }
      serf.erase(id, effects: &effects)
    }
  }
}
