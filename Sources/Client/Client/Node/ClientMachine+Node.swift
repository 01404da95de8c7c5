import Base
import JSON
import RPC
import Wire
import Workload

/// Requests about the node as a whole: its metadata, and garbage collection.
extension ClientMachine {
  /// Half of the servers' size limit for a registration, so that the node cannot lock itself out.
  private static let maximumMetaBytes = 128 << 10

  /// The machine has another name or other addresses now: registers the node as `node` describes it.
  public mutating func setHost(_ node: NodeDescription, at now: Instant, effects: inout Effects) {
    core.advance(to: now)
    let old = configuration.node
    guard node != old, !core.isStopped else { return }
    let addresses = node.network?.addresses ?? []
    effects.log.log(
      .info, ClientCore.logModule, "this machine's name or addresses have changed",
      ["name": node.name, "http": node.httpAddress, "addresses": addresses.map { "\($0)" }.joined(separator: ",")])
    core.configuration.node = node
    core.allocations.host.nodeName = node.name
    heartbeats.revise(core)
    for attribute in node.attributes where !old.attributes.contains(attribute) {
      core.allocations.host.attributes[attribute.name] = attribute.value
    }
    heartbeats.endRound(&core, &effects)
    // Connections from a lost address are dead. And while one is alive, the servers take the new name for a clone's.
    if node.name != old.name || node.httpAddress != old.httpAddress
      || old.network?.addresses.allSatisfy(addresses.contains) == false
    {
      core.endSessions(&effects)
      takeRPCEvents(at: now, effects: &effects)
    }
    core.servers.forgetFailures()
    heartbeats.startOver(&core, &effects)
  }

  /// Applies a changed `tls` block to new connections, and to the node's description.
  public mutating func setSecurity(
    _ security: RPCSecurity?, servesHTTPS: Bool, at now: Instant, effects: inout Effects
  ) {
    core.advance(to: now)
    core.rpc.setSecurity(security)
    heartbeats.probes.forgetAll()
    guard servesHTTPS != configuration.node.isTLSEnabled, !core.isStopped else { return }
    core.configuration.node.isTLSEnabled = servesHTTPS
    heartbeats.revise(core)
  }

  /// Handles a new driver fingerprint. Re-registers the node if anything changed.
  public mutating func setDrivers(_ list: [NodeDriver], at now: Instant, effects: inout Effects) {
    guard list != heartbeats.drivers, !core.isStopped else { return }
    core.advance(to: now)
    heartbeats.drivers = list
    learn(list.flatMap(\.attributes))
  }

  /// Handles a new fingerprint of the local Consul agent. Re-registers the node if anything changed.
  public mutating func setConsul(_ attributes: [NodeAttribute], at now: Instant) {
    guard attributes != heartbeats.consulAttributes, !core.isStopped else { return }
    core.advance(to: now)
    heartbeats.consulAttributes = attributes
    watches.catalogueChanged(&core)
    learn(attributes)
  }

  private mutating func learn(_ attributes: [NodeAttribute]) {
    for attribute in attributes { core.allocations.host.attributes[attribute.name] = attribute.value }
    heartbeats.revise(core)
  }

  /// Answers an HTTP API call locally, without a server. Nil if it is not about this node.
  public mutating func answerLocally(_ name: String, _ body: [UInt8], at now: Instant) -> ForwardAnswer? {
    guard let method = RPCMethod(rawValue: name), method.isAboutNode, !core.isStopped,
      let node = try? DriverValue(member: "NodeID", of: body.bytes).string,
      node == persisted.nodeID || (node.isEmpty && method != .agentHost)
    else { return nil }
    core.advance(to: now)
    return serve(method, body.bytes)
  }

  mutating func answerNodeRequest(
    _ id: RequestID, _ method: RPCMethod, _ body: RawSpan, at now: Instant, effects: inout Effects
  ) {
    switch serve(method, body) {
    case .reply(let bytes): core.rpc.respond(to: id, at: now, effects: &effects) { $0 += bytes }
    case .error(let text): core.rpc.fail(id, error: text, at: now, effects: &effects)
    }
  }

  private mutating func serve(_ method: RPCMethod, _ body: RawSpan) -> ForwardAnswer {
    if method == .agentHost {
      return configuration.hostReport.map { .reply($0.reply(agentID: persisted.nodeID)) } ?? .error(HostReport.refusal)
    }
    var reply: [UInt8] = []
    if method == .nodeIdentityRenew {
      heartbeats.renewIdentity(core)
      reply.packMapHeader(0)
      return .reply(reply)
    }
    if method == .nodeIdentityGet {
      guard let claims = JSONValue(claimsOf: persisted.signedIdentity) else {
        let text = "this node has no identity and presents its secret; `nomad node identity renew` gives it one"
        return .error(RPCErrorText.coded(404, text))
      }
      (["Claims": claims] as JSONObject).packJob(into: &reply)
      return .reply(reply)
    }
    guard method == .nodeMetaRead || method == .nodeMetaApply else {
      for id in core.allocations.garbage.map(\.id) { core.emit(core.allocations.collect(id)) }
      WriteMeta(index: 0).pack(into: &reply)
      return .reply(reply)
    }
    if method == .nodeMetaApply {
      do throws(WireError) {
        if let refusal = apply(try DriverValue(member: "Meta", of: body).members) {
          return .error(RPCErrorText.coded(400, refusal))
        }
      } catch {
        return .error("msgpack decode error: \(error)")
      }
    }
    reply.packMapHeader(3)
    reply.pack("Dynamic")
    reply.pack(meta: persisted.appliedMeta)
    for (name, map) in [("Meta", core.meta), ("Static", core.configuredMeta)] {
      reply.pack(name)
      reply.pack(meta: NameMap(map.map { (name: $0.name, value: .text($0.value)) }))
    }
    return .reply(reply)
  }

  /// Returns an error message if the changes are rejected.
  private mutating func apply(_ changes: NameMap<DriverValue>) -> String? {
    guard !changes.isEmpty else { return "missing required Meta object" }
    var applied = persisted.appliedMeta
    let configured = core.configuredMeta
    for (name, value) in changes {
      let isValid = name.split(separator: ".", omittingEmptySubsequences: false).allSatisfy { part in
        (part.first?.isLetter == true || part.first == "_")
          && part.allSatisfy { $0.isLetter || $0.isNumber || "_-".contains($0) }
      }
      guard isValid else { return "\(name.quoted) is invalid; metadata keys must be valid dotted hcl identifiers" }
      applied[name] = value != .null ? .text(value.string) : configured[name] == nil ? nil : .null
    }
    guard applied.reduce(0, { $0 + $1.name.utf8.count + $1.value.string.utf8.count }) <= Self.maximumMetaBytes else {
      return "the metadata of a node is limited to \(Self.maximumMetaBytes >> 10) KiB"
    }
    guard applied != persisted.appliedMeta else { return nil }
    core.persisted.appliedMeta = applied
    core.emit(.identityChanged)
    core.allocations.host.meta = core.meta
    heartbeats.revise(core)
    return nil
  }
}

extension RPCMethod {
  var isAboutNode: Bool {
    [
      .nodeMetaRead, .nodeMetaApply, .nodeIdentityGet, .nodeIdentityRenew, .allocationsCollectAll,
      .clientAllocationsCollectAll, .agentHost,
    ].contains(self)
  }
}

extension [UInt8] {
  mutating func pack(meta: NameMap<DriverValue>) {
    packMapHeader(meta.count)
    for (name, value) in meta {
      pack(name)
      if value == .null { packNil() } else { pack(value.string) }
    }
  }
}
