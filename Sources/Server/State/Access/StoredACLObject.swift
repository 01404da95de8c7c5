import ACLRecords
import Wire

/// An ACL object as the replicated state knows it.
public protocol StoredACLObject: ACLObject {
  /// The table of these objects, for indexes and watches.
  static var table: ACLTableName { get }
  /// The key path of that table, for lookups.
  static var path: WritableKeyPath<ACLTables, ACLTable<Self>> { get }
  /// The type numbers of these objects in the log and in snapshots, and their names in events and errors.
  static var storage: ACLStorage { get }
}

/// Nomad's type numbers and names for one kind of ACL object. `Tests/Server/State/AccessTests.swift` checks the numbers
/// against a recorded log and snapshot.
public struct ACLStorage: Sendable {
  /// The log entry whose body is an `ACLUpsert`.
  public let upsert: MessageType
  /// The log entry whose body is an `ACLDeletion`.
  public let delete: MessageType
  let snapshotType: UInt8
  /// The topic of the object's events. Their types append `Upserted` or `Deleted` to it.
  let topic: String
  /// The field of an event's payload.
  let payload: StaticString
  /// The name of the kind in error messages.
  public let noun: String
  /// The first Nomad release that understands these log entries; nil if all do.
  public let firstRelease: String?

  fileprivate init(
    log: UInt8, snapshot: UInt8, topic: StaticString, payload: StaticString? = nil, noun: String,
    since: String? = nil
  ) {
    firstRelease = since
    upsert = MessageType(rawValue: log)
    delete = MessageType(rawValue: log + 1)
    snapshotType = snapshot
    self.topic = "\(topic)"
    self.payload = payload ?? topic
    self.noun = noun
  }
}

extension ACLPolicy: StoredACLObject {
  public static var table: ACLTableName { .policies }
  public static var path: WritableKeyPath<ACLTables, ACLTable<Self>> { \.policies }
  public static let storage = ACLStorage(log: 19, snapshot: 11, topic: "ACLPolicy", noun: "policy")
}

extension ACLToken: StoredACLObject {
  public static var table: ACLTableName { .tokens }
  public static var path: WritableKeyPath<ACLTables, ACLTable<Self>> { \.tokens }
  public static let storage = ACLStorage(log: 21, snapshot: 12, topic: "ACLToken", noun: "token")
}

extension ACLRole: StoredACLObject {
  public static var table: ACLTableName { .roles }
  public static var path: WritableKeyPath<ACLTables, ACLTable<Self>> { \.roles }
  public static let storage = ACLStorage(log: 53, snapshot: 25, topic: "ACLRole", noun: "role", since: "1.4.0")
}

extension AuthMethod: StoredACLObject {
  public static var table: ACLTableName { .authMethods }
  public static var path: WritableKeyPath<ACLTables, ACLTable<Self>> { \.authMethods }
  public static let storage = ACLStorage(
    log: 55, snapshot: 26, topic: "ACLAuthMethod", payload: "AuthMethod", noun: "auth method", since: "1.5.4")
}

extension BindingRule: StoredACLObject {
  public static var table: ACLTableName { .bindingRules }
  public static var path: WritableKeyPath<ACLTables, ACLTable<Self>> { \.bindingRules }
  public static let storage = ACLStorage(
    log: 57, snapshot: 27, topic: "ACLBindingRule", noun: "binding rule", since: "1.5.0")
}

extension StoredACLObject {
  /// The object with its secrets removed, as events show it.
  var withoutSecrets: any StoredACLObject {
    switch self {
    case var token as ACLToken:
      token.secretID = ""
      return token
    case var method as AuthMethod:
      method.settings?.clientSecret = ""
      method.settings?.clientAssertion = Encoded()
      return method
    default: return self
    }
  }

  var subject: StateEvent.Subject {
    let filterKey = (self as? ACLRole)?.name ?? (self as? BindingRule)?.authMethod
    return StateEvent.Subject(topic: Self.storage.topic, key: key, filterKeys: filterKey.map { [$0] })
  }
}
