import Base
import Wire

/// The record of one client node. Nomad's `Node`: in `Node.Register`, its log entry, snapshots and the reply of
/// `Node.GetNode`.
///
/// The fields that the store changes or that queries read are decoded. The large parts stay as the client encoded them,
/// fields of any version included; `NodeProfile` decodes them for the scheduler.
public struct Node: Record, Hashable, Sendable {
  /// `idAsRegistered`, parsed during decoding. Zero if the node was not decoded, or that text is not a UUID.
  public private(set) var id = NodeID(high: 0, low: 0)
  /// The ID as the client wrote it.
  public var idAsRegistered = ""
  /// Proves that a request comes from this node.
  public var secretID = ""
  /// The node's display name; unlike its ID it need not be unique.
  public var name = ""
  /// Matched against the `datacenters` of jobs.
  public var datacenter = ""
  /// The operator's `node_class`, for constraints; empty for none.
  public var nodeClass = ""
  /// Empty for clients older than node pools.
  public var nodePool = ""
  /// `ip:port` of the client's HTTP interface.
  public var httpAddress = ""
  /// A hash of the properties that are not unique to the node. Nodes of one class satisfy the same constraints.
  public var computedClass = ""
  /// The attribute `nomad.version`, once the record was read.
  public private(set) var version = ""
  /// The release of nomadd that the client runs, once the record was read; empty for Nomad's client.
  public private(set) var nomaddVersion = ""
  /// The attribute behind `nomaddVersion`.
  public static let nomaddVersionAttribute = "nomadd.version"

  /// The client's fingerprint of its host, for `${attr.*}`.
  public var attributes = Encoded<NameMap<String>>()
  /// The operator's keys and values, for `${meta.*}`.
  public var meta = Encoded<NameMap<String>>()
  var drivers = Encoded<NameMap<DriverReport>>()
  var hostVolumes = Encoded<NameMap<NodeVolume>>()
  /// Whether the node's dynamic host volumes are removed from the state along with the node.
  public var gcVolumesOnNodeGC = false
  /// `NodeResources` on the wire.
  public var capacity = Encoded<NodeCapacity>()
  /// `ReservedResources` on the wire.
  public var reservation = Encoded<NodeReservation>()
  /// 0: no limit.
  var allocationCountMax = 0

  /// One of `Node.initializing`, `ready`, `down` and `disconnected`.
  public var status = ""
  /// A human-readable explanation of the status; may be empty.
  public var statusDescription = ""
  /// Unix seconds.
  public var statusUpdatedAt: Int64 = 0
  /// `eligible` or `ineligible`.
  public var eligibility = ""
  /// Empty when the node is not draining.
  public var drainStrategy = Encoded<DrainStrategy>()
  /// The most recent drain; absent if there was none.
  public var lastDrain = Encoded<LastDrain>()
  /// The last `eventsMax`, oldest first.
  public var events = Encoded<[NodeEvent]>()
  /// The Raft index of the entry that created the record.
  public var createIndex: UInt64 = 0
  /// The Raft index of the entry that last changed the record.
  public var modifyIndex: UInt64 = 0
  /// The Raft index at which the node last missed a heartbeat. It is kept when the node registers again; nil in records
  /// from older Nomad versions.
  public var lastMissedHeartbeatIndex: UInt64?
  /// Nil if the record has no `LastAllocUpdateIndex`, as in older versions of Nomad.
  public var lastAllocUpdateIndex: UInt64?
  private var rest = EncodedFields()

  /// A node keeps this many of its latest events.
  public static let eventsMax = 10

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field.rest(&rest)
    field.unread(NodeExtras.self)
    field("Attributes", &attributes)
    field("ComputedClass", &computedClass)
    field("CreateIndex", &createIndex)
    field("Datacenter", &datacenter)
    field.unread("Drain", Bool.self, json: .presence(of: "DrainStrategy"))
    field("DrainStrategy", &drainStrategy)
    field("Drivers", &drivers)
    field("Events", &events)
    field("GCVolumesOnNodeGC", &gcVolumesOnNodeGC, .sparse)
    field("HTTPAddr", &httpAddress)
    field("HostVolumes", &hostVolumes, .neverNil)
    field("ID", &idAsRegistered)
    field("LastAllocUpdateIndex", &lastAllocUpdateIndex, .sparse, json: .unsigned)
    field("LastDrain", &lastDrain)
    field("LastMissedHeartbeatIndex", &lastMissedHeartbeatIndex, .sparse, json: .unsigned)
    field("Meta", &meta)
    field("ModifyIndex", &modifyIndex)
    field("Name", &name)
    field("NodeClass", &nodeClass)
    field("NodeMaxAllocs", &allocationCountMax, .sparse)
    field("NodePool", &nodePool, .omitEmpty)
    field("NodeResources", &capacity)
    field("ReservedResources", &reservation)
    field("SchedulingEligibility", &eligibility)
    field("SecretID", &secretID, json: .blank)
    field("Status", &status)
    field("StatusDescription", &statusDescription)
    field("StatusUpdatedAt", &statusUpdatedAt)
  }

  /// Refuses attributes that are not a map of strings: queries rely on it.
  public mutating func finishReading() throws(WireError) {
    id = (try? NodeID(idAsRegistered)) ?? id
    version = try readAttribute("nomad.version") ?? ""
    nomaddVersion = attribute(Self.nomaddVersionAttribute) ?? ""
  }

  /// The IDs of the dynamic volumes that the node offers, by their names. Decodes them; empty if that fails.
  public var volumeIDs: NameMap<String> {
    NameMap(((try? hostVolumes.decoded()) ?? [:]).filter { !$0.value.id.isEmpty }.map { ($0.name, $0.value.id) })
  }

  /// The drivers that cannot start tasks, by their names. Decodes them; empty if that fails.
  public var unhealthyDrivers: NameMap<DriverReport> {
    NameMap(((try? drivers.decoded()) ?? [:]).filter { !$0.value.isHealthy }.map { ($0.name, $0.value) })
  }

  /// The static and dynamic host volumes that the node offers, by their names. Decodes them; empty if that fails.
  public var offeredVolumes: NameMap<NodeVolume> { (try? hostVolumes.decoded()) ?? [:] }

  /// Whether the node has a drain strategy.
  public var isDraining: Bool { !drainStrategy.isEmptyValue }

  /// A client sets this attribute when its host begins to shut down. It lacks it again after the boot.
  public static let shutdownAttribute: String = "unique.nomadd.shutting_down"
  /// Whether its agent has announced a shutdown of the host, and has not registered since.
  public var isShuttingDown: Bool { attribute(Self.shutdownAttribute) != nil }
  /// Whether the scheduler places new allocations here.
  public var takesWork: Bool { status == Self.ready && eligibility != Self.ineligible && !isShuttingDown }

  /// The record for readers other than the region's servers.
  public var withoutSecret: Node {
    var copy = self
    copy.secretID = ""
    return copy
  }

  /// The record with only some of its volumes.
  public func showingVolumes(where isShown: (NodeVolume) -> Bool) -> Node {
    var copy = self
    copy.hostVolumes = Encoded(NameMap(offeredVolumes.filter { isShown($0.value) }.map { ($0.name, $0.value) }))
    return copy
  }

  /// Host part of `httpAddress`, without brackets: the `Address` of a list stub.
  public var address: String {
    let whole = httpAddress.utf8
    guard let colon = whole.lastIndex(of: UInt8(ascii: ":")) else { return httpAddress }
    let host = whole[..<colon]
    let hasBrackets = host.first == UInt8(ascii: "[") && host.last == UInt8(ascii: "]")
    return String(Substring(hasBrackets ? host.dropFirst().dropLast() : host))
  }

  /// One attribute by name; O(number of attributes).
  public func attribute(_ name: String) -> String? { try? readAttribute(name) }

  /// The node's `Links`; empty if they cannot be decoded.
  public var links: NameMap<String> {
    let undeclared = rest.packed
    return (try? undeclared.bytes.field("Links", or: NameMap<String>())) ?? [:]
  }

  /// The node's CSI plugins; none if they cannot be decoded.
  public var plugins: NodePlugins {
    let undeclared = rest.packed
    return (try? NodePlugins(decoding: undeclared.bytes)) ?? NodePlugins()
  }

  private func readAttribute(_ name: String) throws(WireError) -> String? {
    guard !attributes.isEmptyValue else { return nil }
    let bytes = attributes.bytes
    let wanted = Array(name.utf8)
    var reader = MessagePackReader(bytes.bytes)
    var found: String?
    try reader.readPairs { key, values throws(WireError) in
      let value = try values.readRaw()
      if key.equals(wanted) { found = value.text() }
    }
    return found
  }

  /// Adds an event of the log entry at `index`, dropping the oldest ones.
  public mutating func append(_ event: NodeEvent, at index: UInt64) {
    var event = event
    event.createIndex = index
    // Undecodable events are dropped, so that new ones can still be added.
    let earlier = (try? events.decoded()) ?? []
    events = Encoded(earlier.suffix(Self.eventsMax - 1) + [event])
  }
}

extension Node {
  /// The status of a node that sends heartbeats and can run work.
  public static let ready = NodeProfile.Status.ready.rawValue
  /// The status of a node that has missed its heartbeat.
  public static let down = NodeProfile.Status.down.rawValue
  /// The status of a node that has registered but is not ready yet.
  public static let initializing = NodeProfile.Status.initializing.rawValue
  /// The status of a node that has missed its heartbeat but has allocations that tolerate a disconnect.
  public static let disconnected = NodeProfile.Status.disconnected.rawValue
  /// The eligibility of a node that may get new allocations.
  public static let eligible = "eligible"
  /// The eligibility of a node that gets no new allocations.
  public static let ineligible = "ineligible"
}

/// The fields of a node that servers seldom read. `Node` keeps them encoded, together with any unknown fields.
struct NodeExtras: Record {
  var plugins = NodePlugins()
  var links = Encoded<NameMap<String>>()
  var hostNetworks: NameMap<NamedNetwork> = [:]
  var legacyCapacity: LegacyResources?
  var legacyReservation: LegacyResources?
  var isTLSEnabled = false

  mutating func declare(_ field: inout Fields) {
    field.embed(&plugins)
    field.unread("CgroupParent", String.self)
    field("HostNetworks", &hostNetworks, .sparse)
    field.unread("IdentitySigningKeyID", String.self)
    field("Links", &links, .neverNil)
    field("Reserved", &legacyReservation, .sparseInJSON)
    field("Resources", &legacyCapacity, .sparseInJSON)
    field("TLSEnabled", &isTLSEnabled)
  }
}
