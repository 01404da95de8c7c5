import Base
import Client
import Region
import Server

extension AgentMachine {
  /// The answer to `.callConsul`.
  public mutating func handleConsul(_ call: ConsulCall, _ reply: ConsulMachine.Reply, at now: Moment) {
    self.now = now
    guard let found = consul?.handle(call, reply, settings, at: now.instant, effects: &effects) else { return }
    // Consul may list several clusters. Where the operator has written addresses, it only helps to find theirs again.
    if server?.inPlace({ $0.region.awaitsConfiguredPeers }) ?? (client?.awaitsConfiguredServers == true) {
      guard !found.isEmpty, consul?.search?.isOverdue(at: now.instant) == true else { return }
      let remedy = "start those servers, correct their addresses, or remove all addresses to let Consul decide"
      effects.log.logRateLimited(
        .warn, "agent.consul", "waiting for the configured servers, and not using those that Consul lists",
        ["remedy": remedy], at: now.instant)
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
