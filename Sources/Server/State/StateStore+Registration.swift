import ACL
import Base
import Wire
import Workload

/// `Node.Register`: how the request is checked, and what its entry does.
extension StateStore {
  /// Checks the encoded request and builds its log entry, with status, eligibility and computed class filled in. Throws
  /// if the node is undecodable or incomplete, or if the stored secret is neither its present one nor a former one.
  public func prepareRegister(_ body: RawSpan, at now: WallTime) throws(RequestError) -> PreparedChange {
    var request = try NodeRegistration(request: body)
    try Shape.node.check(request.node, named: "Node")
    guard var node = try RequestError.decoding(request.node.decoded) else { throw .missing(.node) }
    let attributes = try RequestError.decoding(node.attributes.decoded) ?? [:]
    let capacity = try RequestError.decoding(node.capacity.decoded) ?? NodeCapacity()
    try node.checkRegistration(attributes, capacity)
    try Self.check(request.event)
    let id = try Self.nodeID(node.idAsRegistered)
    let stored = nodes[id]
    if let stored, !stored.secretID.isEmpty, stored.secretID != node.secretID {
      let former = try? body.field(NodeSecret.formerField, or: [String]())
      guard former?.contains(stored.secretID) == true else { throw .secretMismatchOnRegistration }
      request.event = Encoded(NodeEvent("Node secret replaced", at: now))
    }
    if request.event.isEmptyValue, node.hasRebooted(since: stored) { request.event = Encoded(.reboot(at: now)) }
    if node.status.isEmpty { node.status = Node.initializing }
    // A restarted agent stays ready, since its tasks kept running. A node that was down must report that it is back.
    if node.status == Node.initializing, stored?.status == Node.ready { node.status = Node.ready }
    if node.eligibility.isEmpty { node.eligibility = Node.eligible }
    if node.nodePool.isEmpty { node.nodePool = "default" }
    node.statusUpdatedAt = now.unixSeconds
    node.computedClass = ComputedClass.text(
      of: node, attributes, try RequestError.decoding(node.meta.decoded) ?? [:], capacity)
    request.node = Encoded(node, capacity: body.byteCount + 64)
    if nodePool(node.nodePool) == nil { request.createsPool = true }
    let registrant = Registrant(node)
    return PreparedChange(
      data: try Self.entry(.nodeRegister, request, over: body), nodeID: id, status: node.status,
      nodePool: node.nodePool, secret: node.secretID, links: node.links, registrant: registrant,
      previousRegistrant: stored.map(Registrant.init).flatMap { $0.isSame(as: registrant) ? nil : $0 })
  }

  mutating func registerNode(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    let message = try NodeRegistration(entry: body)
    guard var node = try ApplyError.decoding(message.node.decoded) else { throw .undecodable(.typeMismatch) }
    if let stored = nodes[try Self.id(node.idAsRegistered)] {
      node.keepStoredFields(of: stored)
      if stored.status == Node.down, node.status != Node.down {
        node.append(node.event(NodeEvent.reregistered), at: change.index)
      }
    } else {
      node.createIndex = change.index
      node.events = Encoded([node.event(NodeEvent.registered)])
    }
    try node.append(message.event, index: change.index)
    indexSecret(of: node)
    store(node, &change)
    updateVolumeStates(on: node.id, &change)
    if catalog.csi.update(node.id, from: node) { touchCSI(&change) }
    if message.createsPool { ensureNodePool(node.nodePool, &change) }
    indexes[TableIndexes.csiPlugins] = change.index
  }

  /// Indexes the node's secret and the name of its TLS key. Call before the node is stored, so that the old secret can
  /// be removed. The secret is a UUID, and so is parsed as a `NodeID`.
  mutating func indexSecret(of node: Node) {
    let name = node.links[Self.keyLink]
    if secret(ofNode: node.id) == node.secretID, keyNames[node.id] == name { return }
    forgetSecret(of: node.id)
    if let secret = try? NodeID(node.secretID) { nodesBySecret.insert(node.id, into: secret) }
    if let name { keyNames.update(node.id, or: name) { $0 = name } }
  }

  mutating func forgetSecret(of id: NodeID) {
    if let secret = try? NodeID(secret(ofNode: id) ?? "") { nodesBySecret.remove(id, from: secret) }
    _ = keyNames.remove(id)
  }

  /// The entry of a node's `Links` in which servers record the name of the key that has registered it. Nomad's servers
  /// keep links as they are, and scheduling does not depend on them.
  public static let keyLink = "nomadd.key"

  /// The name of the client's key that has last registered this node; nil if none was recorded. O(log n).
  public func keyName(ofNode id: NodeID) -> String? { keyNames[id] }

  /// One of the node's `Links`. Copies no record.
  public func link(_ name: String, ofNode id: NodeID) -> String? { nodes.read(id) { $0.links }?[name] }

  /// The node that has this secret. O(log n).
  public func nodeID(withSecret text: String) -> NodeID? {
    guard let secret = try? NodeID(text) else { return nil }
    var found: NodeID?
    return nodesBySecret.contains(in: secret) { id in
      found = id
      return true
    } ? found : nil
  }
}

extension Node {
  fileprivate func hasRebooted(since stored: Node?) -> Bool {
    guard let former = stored?.attribute(NodeIDTaken.bootAttribute) else { return false }
    return attribute(NodeIDTaken.bootAttribute).map { $0 != former } ?? false
  }
}

extension NodeEvent {
  fileprivate static func reboot(at time: WallTime) -> NodeEvent { NodeEvent(rebooted, at: time) }
}

/// The attributes that distinguish two agents with the same node ID.
public struct Registrant: Hashable, Sendable {
  /// The node's name, which unlike its ID need not be unique.
  public var name: String
  /// `ip:port` of the agent's HTTP interface.
  public var httpAddress: String
  /// Empty for clients that do not report it.
  public var bootID: String

  init(_ node: Node) {
    name = node.name
    httpAddress = node.httpAddress
    bootID = node.attribute(NodeIDTaken.bootAttribute) ?? ""
  }

  /// Whether both can be the same host in the same boot.
  func isSame(as other: Registrant) -> Bool {
    name == other.name && httpAddress == other.httpAddress
      && (bootID == other.bootID || bootID.isEmpty || other.bootID.isEmpty)
  }
}

extension NodeResources {
  /// Limits the texts that each allocation copies, and the lists in which each dynamic port is looked up.
  fileprivate func checkLimits() throws(RequestError) {
    let listsMax = 8
    var lists: [String: Set<PortRanges>] = [:]
    for entry in addresses {
      try RequestError.checkSize(entry.address.utf8.count, of: "an IP address of a node", limit: 128)
      lists[entry.alias, default: []].insert(entry.reservedPorts)
    }
    guard lists.values.allSatisfy({ $0.count <= listsMax }) else {
      throw .coded(400, "a host network has different lists of reserved ports, the limit is \(listsMax): use one")
    }
    for device in devices {
      for text in [device.kind.vendor, device.kind.type, device.kind.name] + device.ids {
        try RequestError.checkSize(text.utf8.count, of: "the name or ID of a device", limit: 1024)
      }
    }
  }
}

extension Node {
  fileprivate func checkRegistration(_ attributes: NameMap<String>, _ capacity: NodeCapacity) throws(RequestError) {
    if idAsRegistered.isEmpty { throw .missing(.registrationID) }
    if datacenter.isEmpty { throw .missing(.datacenter) }
    if name.isEmpty { throw .missing(.name) }
    if attributes.isEmpty { throw .missing(.attributes) }
    if secretID.isEmpty { throw .missing(.secretID) }
    if !status.isEmpty, !StateStore.isValid(status: status) { throw .invalidStatus }
    // These texts are copied into allocations, lists and the catalog.
    for (text, label) in [(name, "name"), (datacenter, "datacenter"), (nodeClass, "class"), (httpAddress, "address")] {
      try RequestError.checkSize(text.utf8.count, of: "the \(label) of a node", limit: 1024)
    }
    try NodeResources(capacity, NodeReservation()).checkLimits()
    if nodePool == "all" { throw .refused("a node cannot register in the built-in node pool \"all\"; choose another") }
    // A registration creates its pool, so the rule for the names of pools holds here too.
    guard nodePool.isEmpty || nodePool.isName(allowing: "-_") else {
      throw .refused(
        "invalid node pool \(String(nodePool.prefix(128)).quoted); use 1 to 128 letters, digits, \"-\" and \"_\"")
    }
  }
}
