import Base
import Crypto
import Wire
import Workload

/// A source of node attributes that change.
public enum AttributeSource: CaseIterable, Sendable {
  case consul, vault, certificates, pressure, flaws, network, addresses, copies, floatingAddress, shutdown
}

/// Changes to the node's description or identity, which require a new registration.
extension Heartbeats {
  /// Applies a change of the host's name, addresses or devices. If it returns true, call `restartRound` once the calls
  /// on the closed connections have failed.
  mutating func updateHost(_ node: NodeDescription, _ core: inout ClientCore, _ effects: inout Effects) -> Bool {
    if node.devices != core.configuration.node.devices {
      core.configuration.node.devices = node.devices
      markNodeChanged(core)
    }
    let old = core.configuration.node
    let addresses = node.network?.addresses ?? []
    guard node != old else { return false }
    effects.log.log(
      .info, ClientCore.logModule, "this host's name or addresses have changed",
      ["name": node.name, "http": node.httpAddress, "addresses": addresses.map { "\($0)" }.joined(separator: ",")])
    core.configuration.node = node
    core.allocations.host.nodeName = node.name
    applyAttributes(node.attributes.filter { !old.attributes.contains($0) }, &core)
    endRound(&core, &effects)
    // Connections from a lost address are dead. Other connections are closed too, or the servers would mistake the
    // registration under the new name for a clone's.
    if node.name != old.name || node.httpAddress != old.httpAddress
      || old.network?.addresses.allSatisfy(addresses.contains) == false
    {
      core.endSessions(&effects)
    }
    return true
  }

  /// Applies new or changed attributes, and registers the node again.
  mutating func applyAttributes(_ attributes: [NodeAttribute], _ core: inout ClientCore) {
    for attribute in attributes { core.allocations.host.attributes[attribute.name] = attribute.value }
    markNodeChanged(core)
  }

  /// Registers again if the server holds an earlier registration, or that of another agent.
  mutating func compareRegistration(with digest: NodeDigest, _ core: inout ClientCore, _ effects: inout Effects) {
    var bytes: [UInt8] = []
    node(status: nodeStatus, core).encodeRegister(core.writeRequest, into: &bytes)
    // The registration is encoded and decoded to get the checksums that a server would compute. Decoding cannot fail.
    guard nodeRevision == registeredRevision, let own = try? NodeRegistration(decoding: bytes.bytes).node.decoded(),
      own.agentChecksum != digest.agent || own.registrationChecksum != digest.registration
    else { return }
    markNodeChanged(core)
    // The rest applies only if the stored registration came from another agent.
    guard digest.agent != 0, own.agentChecksum != digest.agent else { return }
    restartRound(&core, &effects)
    endAcceptedSessions(&core, &effects)
  }

  /// Closes all sessions, so that any session that the servers still have for this node belongs to another agent.
  mutating func endAcceptedSessions(_ core: inout ClientCore, _ effects: inout Effects) {
    hasAcceptedSessions = false
    core.endSessions(&effects)
  }

  /// How often a rejected clone logs the rejection again.
  static let refusalLogInterval = Interval.minutes(10)

  /// Handles a registration that was rejected because another live agent has this node's ID.
  mutating func handleDuplicateNodeRefusal(_ core: inout ClientCore, _ effects: inout Effects) {
    core.suspend()
    pendingEvents.append(.refused)
    if core.mayBeClone { return core.emit(.newIdentityNeeded) }
    core.persisted.isRefused = true
    core.emit(.persistedStateChanged)
    logRefusal(core, &effects)
  }

  func logRefusal(_ core: ClientCore, _ effects: inout Effects) {
    let remedy =
      "to make this host a node of its own, stop its agent, remove client/client-state from its data directory and "
      + "start the agent again"
    effects.log.logRateLimited(
      .error, ClientCore.logModule, "this agent is not the node that its data directory names",
      ["reason": core.status.refusal, "remedy": remedy], at: core.now)
  }

  /// Gives the node a new secret, and registers it. False if the system has no random numbers.
  mutating func replaceSecret(_ core: inout ClientCore) -> Bool {
    guard let secret = SecureRandom.uuid() else { return false }
    core.persisted.replaceSecret(by: secret)
    core.emit(.persistedStateChanged)
    markNodeChanged(core)
    return true
  }

  /// Handles the leader's rejection of the node's secret. Nomad rejects every new secret, so the former secrets are
  /// tried. If none works, the secret was replaced after this disk was copied.
  mutating func handleSecretRefusal(_ core: inout ClientCore, _ effects: inout Effects) {
    secretRefusals += 1
    // The secret that the servers have may belong to a clone of this host, which then runs this node's allocations.
    if !core.hasChangedHost { core.allocations.isIdentityUnconfirmed = true }
    // Allow two extra attempts, because a later leader may have stored a secret that was rejected.
    if secretRefusals > core.persisted.formerSecrets.count + 2, core.status.refusal.isEmpty {
      if core.hasChangedHost { return handleDuplicateNodeRefusal(&core, &effects) }
      core.persisted.isLockedOut = true
      core.suspend()
      pendingEvents.append(.refused)
      core.emit(.persistedStateChanged)
    }
    guard !core.persisted.formerSecrets.isEmpty else { return }
    effects.log.log(.warn, ClientCore.logModule, "the leader has refused this node's secret; trying the former one")
    core.persisted.returnToFormerSecret()
    core.emit(.persistedStateChanged)
  }

  /// Switches to a new node ID and secret, and disowns the former node's allocations.
  mutating func adopt(nodeID: String, secretID: String, _ core: inout ClientCore, _ effects: inout Effects) {
    effects.log.log(
      .warn, ClientCore.logModule,
      "node ID is in use by another host (this disk looks like a copy); generating a new ID",
      ["old_id": core.persisted.nodeID, "new_id": nodeID])
    let former = core.persisted
    core.persisted = ClientPersistedState(
      nodeID: nodeID, secretID: secretID, machineID: core.configuration.machineID, servers: core.persisted.servers)
    core.persisted.cluster = former.cluster
    core.persisted.move(toRaftCluster: former.raftCluster)
    secretRefusals = 0
    core.emit(.persistedStateChanged)
    // What was found out about Consul, Vault and the drivers still holds, and is not reported again.
    let attributes = core.allocations.host.attributes
    core.allocations.host = core.taskHost
    core.allocations.host.attributes = attributes
    core.allocations.disownAll()
    core.status.refusal = ""
    core.status.isRegistered = false
    core.status.lastHeartbeat = nil
    restartRound(&core, &effects)
  }
}
