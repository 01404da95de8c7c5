import Base
import Wire

/// `Node.Register`: how the request is checked, and what its entry does.
extension StateStore {
  public func prepareRegister(_ body: RawSpan, at now: WallTime) throws(RequestError) -> PreparedChange {
    guard let encoded = try Self.mapField("Node", of: body) else { throw .missing(.node) }
    let fields = try RequestError.decoding { () throws(WireError) in try RegistrationFields(decoding: encoded.bytes) }
    try fields.check()
    try FieldType.node.check(encoded.bytes, named: "Node")
    if let event = try Self.mapField("NodeEvent", of: body) { try Self.check(event: event.bytes) }
    let id = try Self.nodeID(fields.id)
    if let stored = nodes[id], !stored.secretID.isEmpty, stored.secretID != fields.secretID {
      throw .secretMismatchOnRegistration
    }
    var status = fields.status.isEmpty ? Node.initializing : fields.status
    // A restarted agent stays ready, since its tasks kept running. One that was down must report that it is back.
    if status == Node.initializing, nodes[id]?.status == Node.ready { status = Node.ready }
    let data = try RequestError.decoding { () throws(WireError) in
      let computedClass = try ComputedClass.text(ofNode: encoded.bytes)
      let node = try [UInt8].patched(encoded.bytes) { patch in
        patch.set("Status", text: status)
        if fields.eligibility.isEmpty { patch.set("SchedulingEligibility", text: Node.eligible) }
        patch.set("StatusUpdatedAt", signed: now.unixSeconds)
        patch.set("ComputedClass", text: computedClass)
      }
      let pool = fields.nodePool
      return try Self.entry(.nodeRegister, body) { patch in
        patch.set("Node", encoded: node)
        if !pool.isEmpty, nodePool(pool) == nil { patch.set("CreateNodePool") { $0.pack(true) } }
      }
    }
    let registrant = Registrant(name: fields.name, httpAddress: fields.httpAddress, bootID: fields.bootID)
    let stored = nodes[id].map { Registrant($0) }
    return PreparedChange(
      data: data, nodeID: id, status: status, nodePool: fields.nodePool, registrant: registrant,
      rival: stored.flatMap { $0.isSame(as: registrant) ? nil : $0 })
  }

  mutating func registerNode(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    var node: Node?
    var event: [UInt8]?
    var createsPool = false
    try Self.pairs(of: body) { key, values throws(ApplyError) in
      switch key {
      case "Node": node = try Self.node(&values)
      case "CreateNodePool": createsPool = try ApplyError.decoding { () throws(WireError) in try values.readBool() }
      case "NodeEvent": event = try ApplyError.decoding { () throws(WireError) in try values.readEncoded() }
      default: try ApplyError.decoding { () throws(WireError) in _ = try values.skip() }
      }
    }
    guard var node else { throw .undecodable(.typeMismatch) }
    if let stored = nodes[node.id] {
      node.keepStoredFields(of: stored)
      if stored.status == Node.down, node.status != Node.down {
        node.events.append(node.event(NodeEvent.reregistered), createIndex: change.index)
      }
    } else {
      node.createIndex = change.index
      node.events = NodeEventList()
      node.events.append(node.event(NodeEvent.registered), createIndex: 0)
    }
    try node.append(event, index: change.index)
    indexSecret(of: node)
    store(node, &change)
    if createsPool { ensureNodePool(node.nodePool, &change) }
    indexes[TableIndexes.csiPlugins] = change.index
  }

  /// Call before the node is stored.
  mutating func indexSecret(of node: Node) {
    forgetSecret(of: node.id)
    if let secret = try? NodeID(node.secretID) { nodesBySecret.insert(node.id, into: secret) }
  }

  mutating func forgetSecret(of id: NodeID) {
    if let secret = try? NodeID(nodes[id]?.secretID ?? "") { nodesBySecret.remove(id, from: secret) }
  }

  /// The node that has this secret. O(log n).
  public func nodeID(withSecret text: String) -> NodeID? {
    guard let secret = try? NodeID(text) else { return nil }
    var found: NodeID?
    return nodesBySecret.contains(in: secret) { id in
      found = id
      return true
    } ? found : nil
  }

  private static func node(_ values: inout MessagePackReader) throws(ApplyError) -> Node? {
    let bytes = try ApplyError.decoding { () throws(WireError) in try values.readEncoded() }
    guard let bytes else { return nil }
    do throws(NodeDecodingError) {
      return try Node(decoding: bytes.bytes)
    } catch {
      switch error {
      case .wire(let error): throw .undecodable(error)
      case .id(let error): throw .invalidNodeID(error)
      }
    }
  }
}

/// What tells two agents with one node ID apart.
public struct Registrant: Hashable, Sendable {
  public var name: String
  /// `ip:port` of its HTTP interface.
  public var httpAddress: String
  /// Empty for clients that do not report it.
  public var bootID: String

  init(name: String, httpAddress: String, bootID: String) {
    (self.name, self.httpAddress, self.bootID) = (name, httpAddress, bootID)
  }

  init(_ node: Node) {
    self.init(
      name: node.name, httpAddress: node.httpAddress, bootID: node.attribute(NodeIDTaken.bootAttribute) ?? "")
  }

  /// Whether both can be the same machine in the same boot.
  func isSame(as other: Registrant) -> Bool {
    name == other.name && httpAddress == other.httpAddress
      && (bootID == other.bootID || bootID.isEmpty || other.bootID.isEmpty)
  }
}

/// What `Node.Register` looks at in the node.
struct RegistrationFields {
  var id = ""
  var secretID = ""
  var name = ""
  var datacenter = ""
  var status = ""
  var eligibility = ""
  var httpAddress = ""
  var bootID = ""
  var nodePool = ""
  var attributeCount = 0

  private static let bootAttribute = Array(NodeIDTaken.bootAttribute.utf8)

  init(decoding node: RawSpan) throws(WireError) {
    var reader = MessagePackReader(node)
    let count = try reader.readMapHeader()
    for _ in 0..<count {
      switch try reader.readRaw() {
      case "ID": id = try reader.readString()
      case "SecretID": secretID = try reader.readString()
      case "Name": name = try reader.readString()
      case "Datacenter": datacenter = try reader.readString()
      case "Status": status = try reader.readString()
      case "SchedulingEligibility": eligibility = try reader.readString()
      case "NodePool": nodePool = try reader.readString()
      case "HTTPAddr": httpAddress = try reader.readString()
      case "Attributes":
        attributeCount = try reader.readMapHeader()
        for _ in 0..<attributeCount {
          if try reader.readRaw().equals(Self.bootAttribute) {
            bootID = try reader.readString()
          } else {
            _ = try reader.readRaw()
          }
        }
      default: try reader.skip()
      }
    }
  }

  func check() throws(RequestError) {
    if id.isEmpty { throw .missing(.registrationID) }
    if datacenter.isEmpty { throw .missing(.datacenter) }
    if name.isEmpty { throw .missing(.name) }
    if attributeCount == 0 { throw .missing(.attributes) }
    if secretID.isEmpty { throw .missing(.secretID) }
    if !status.isEmpty, !StateStore.isValid(status: status) { throw .invalidStatus }
  }
}
