import Base
import Client
import Region
import Server

extension AgentMachine {
  /// The answer to `.callConsul`.
  public mutating func handleConsul(_ call: ConsulCall, _ reply: ConsulMachine.Reply, at now: Moment) {
    self.now = now
    guard let found = consul?.handle(call, reply, settings, at: now.instant, effects: &effects) else { return }
    let awaitsEntries = server?.inPlace { $0.region.configuration.join.hasEntries && $0.region.raft.isPristine }
    if awaitsEntries ?? (client?.awaitsConfiguredServers == true) {
      consul?.search?.passOver(found, at: now.instant, &effects.log)
      return
    }
    server?.withRegion(at: now, effects: &effects) { region, effects in region.join(hints: found, effects: &effects) }
    if !hasServer { client?.handleServerHints(found, at: now.instant) }
  }

  mutating func drainConsul() {
    if let due = consul?.search?.deadline, due <= now.instant {
      let needsServers = server?.inPlace { $0.region.needsPeers } ?? (client?.needsServers == true)
      consul?.search?.poll(needsServers: needsServers, at: now.instant)
    }
    while let call = consul?.nextCall(at: now.instant) { events.append(.callConsul(call)) }
    if let exit = consul?.dueExit(at: now.instant) { end(status: exit.status, words: exit.words) }
  }
}
