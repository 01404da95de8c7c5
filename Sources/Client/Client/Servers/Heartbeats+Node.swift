import Base
import Wire
import Workload

/// A source of node attributes beside the host: another program, or the agent's certificates.
public enum Neighbour: CaseIterable, Sendable {
  case consul, vault, certificates
}

/// Changes of what the node is, after which it is registered again.
extension Heartbeats {
  /// The machine has another name or other addresses now. False if nothing has changed; otherwise `startOver` must
  /// follow, once the calls on the connections that this ends have failed.
  mutating func describe(_ node: NodeDescription, _ core: inout ClientCore, _ effects: inout Effects) -> Bool {
    let (old, addresses) = (core.configuration.node, node.network?.addresses ?? [])
    guard node != old else { return false }
    effects.log.log(
      .info, ClientCore.logModule, "this machine's name or addresses have changed",
      ["name": node.name, "http": node.httpAddress, "addresses": addresses.map { "\($0)" }.joined(separator: ",")])
    core.configuration.node = node
    core.allocations.host.nodeName = node.name
    learn(node.attributes.filter { !old.attributes.contains($0) }, &core)
    endRound(&core, &effects)
    // Connections from a lost address are dead. And while one is alive, the servers take the new name for a clone's.
    if node.name != old.name || node.httpAddress != old.httpAddress
      || old.network?.addresses.allSatisfy(addresses.contains) == false
    {
      core.endSessions(&effects)
    }
    return true
  }

  /// These attributes are new or have new values.
  mutating func learn(_ attributes: [NodeAttribute], _ core: inout ClientCore) {
    for attribute in attributes { core.allocations.host.attributes[attribute.name] = attribute.value }
    revise(core)
  }

  /// The node is another one from now on.
  mutating func adopt(nodeID: String, secretID: String, _ core: inout ClientCore, _ effects: inout Effects) {
    effects.log.log(
      .warn, ClientCore.logModule,
      "node ID is in use by another machine (this disk looks like a copy); generating a new ID",
      ["old_id": core.persisted.nodeID, "new_id": nodeID])
    let cluster = core.persisted.cluster
    core.persisted = ClientPersistedState(
      nodeID: nodeID, secretID: secretID, machineID: core.configuration.machineID, servers: core.persisted.servers)
    core.persisted.cluster = cluster
    core.emit(.identityChanged)
    core.allocations.host = core.taskHost
    (core.status.isRegistered, core.status.lastHeartbeat) = (false, nil)
    startOver(&core, &effects)
  }
}
