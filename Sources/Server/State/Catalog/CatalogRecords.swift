import Base
import Wire
import Workload

/// A record that keeps all its fields verbatim, and decodes only those it is looked up by.
protocol CatalogRecord: TableRecord {
  var fields: FieldMap { get set }
}

/// A name within a namespace.
public struct ScopedName: Hashable, Comparable, Sendable {
  public let namespace: String
  public let name: String

  public init(_ name: String, in namespace: String) { (self.name, self.namespace) = (name, namespace) }

  init(_ field: String, of fields: FieldMap) throws(WireError) {
    self.init(try fields.text(field), in: try fields.text("Namespace"))
  }

  public static func < (a: ScopedName, b: ScopedName) -> Bool { (a.namespace, a.name) < (b.namespace, b.name) }
}

/// A namespace, a node pool, or the total size of a namespace's variables.
public struct NamedRecord: CatalogRecord, Hashable, Sendable {
  public let key: String
  public internal(set) var fields: FieldMap
}

extension NamedRecord {
  public static let defaultIdentityLifetime = Interval.hours(24)

  init(_ fields: FieldMap, by field: String = "Name") throws(WireError) {
    self.init(key: try fields.text(field), fields: fields)
  }

  static let defaultNamespace: NamedRecord = {
    var fields = FieldMap(texts: ["Name": "default", "Description": "Default shared namespace", "Quota": ""])
    let hash: [UInt8] = [
      0x0B, 0xB5, 0x1B, 0x8C, 0x3C, 0x01, 0x2B, 0x47, 0x4A, 0xF3, 0x04, 0x2A, 0xEC, 0x8C, 0xE0, 0xED, 0x22, 0x48, 0xCD,
      0xA5, 0x7E, 0x94, 0x8A, 0x36, 0x5F, 0xBC, 0x11, 0xB7, 0x36, 0x37, 0xA5, 0x2C,
    ]
    fields.set("Hash", bytes: hash)
    fields.stamp(1, replacing: nil)
    return NamedRecord(key: "default", fields: fields)
  }()

  /// Kept outside the table: Nomad before 1.6 cannot restore a snapshot that holds a node pool.
  public static let builtInPools = [
    pool("all", description: "Node pool with all nodes in the cluster."),
    pool("default", description: "Default node pool."),
  ]

  static func pool(_ name: String, description: String = "") -> NamedRecord {
    var fields = FieldMap(texts: ["Name": name, "Description": description])
    fields.set("NodeIdentityTTL", signed: defaultIdentityLifetime.nanoseconds)
    fields.stamp(1, replacing: nil)
    return NamedRecord(key: name, fields: fields)
  }
}

/// An encrypted variable, or the scaling events of a job.
public struct ScopedRecord: CatalogRecord, Hashable, Sendable {
  public let key: ScopedName
  public let lock: VariableLock?
  public internal(set) var fields: FieldMap

  init(_ fields: FieldMap, by field: String) throws(WireError) {
    key = try ScopedName(field, of: fields)
    lock = try VariableLock(try fields.map("Lock"))
    self.fields = fields
  }

  /// As it is shown to those who may not know who holds it.
  public var withoutLock: ScopedRecord {
    var copy = self
    copy.fields.remove("Lock")
    return copy
  }
}

/// One instance of a service.
public struct ServiceRegistration: CatalogRecord, Hashable, Sendable {
  public let key: ScopedName
  public let service: ScopedName
  public let allocation: AllocationID?
  public let nodeID: String
  public let jobID: String
  public let datacenter: String
  public let address: String
  public let port: Int64
  public let tags: [String]
  public internal(set) var fields: FieldMap

  public init(_ fields: FieldMap) throws(WireError) {
    key = try ScopedName("ID", of: fields)
    service = try ScopedName("ServiceName", of: fields)
    allocation = AllocationID(try fields.text("AllocID"))
    nodeID = try fields.text("NodeID")
    jobID = try fields.text("JobID")
    datacenter = try fields.text("Datacenter")
    address = try fields.text("Address")
    port = try fields.signed("Port")
    tags = try fields.texts("Tags")
    self.fields = fields
  }
}

/// A root key as the log holds it.
public struct WrappedRootKey: CatalogRecord, Hashable, Sendable {
  public let key: String
  public private(set) var state: String
  /// Created by Nomad 1.4 to 1.8, which keep the secret in files. nomadd adds it to the record; they ignore it.
  public let isLegacy: Bool
  /// It comes with an RSA key, or must stay active because the Nomad version that created it could not read a new one.
  public let signsIdentities: Bool
  /// The log does not hold the key that unwraps it.
  public let isExternal: Bool
  public internal(set) var fields: FieldMap

  init(_ fields: FieldMap, isLegacy: Bool) throws(WireError) {
    self.isLegacy = isLegacy
    key = try fields.text("KeyID")
    state = try fields.text("State")
    let wrapped = try fields.maps("WrappedKeys")
    signsIdentities = wrapped.contains { isLegacy || $0.has("WrappedRSAKey") }
    isExternal = try wrapped.map { one throws(WireError) in try one.bytes("KeyEncryptionKey") }.allSatisfy(\.isEmpty)
    self.fields = fields
  }

  public var isActive: Bool { state == "active" }

  mutating func retire(as state: String) {
    self.state = state
    fields.set("State", state)
  }
}

public struct VariableLock: Hashable, Sendable {
  public let id: String
  public let lifetime: Interval
  /// How long the lock stays unavailable after it expires.
  public let delay: Interval

  init?(_ fields: FieldMap) throws(WireError) {
    id = try fields.text("ID")
    lifetime = .nanoseconds(try fields.signed("TTL"))
    delay = .nanoseconds(try fields.signed("LockDelay"))
    if id.isEmpty { return nil }
  }
}
