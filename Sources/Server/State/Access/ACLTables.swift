import ACL
import ACLRecords
import Policies
import Wire

/// The tables of `ACLTables`, by Nomad's names for their indexes.
public enum ACLTableName: String, CaseIterable, Sendable {
  case policies = "acl_policy"
  case tokens = "acl_token"
  case roles = "acl_roles"
  case authMethods = "acl_auth_methods"
  case bindingRules = "acl_binding_rules"

  /// The kind of object that the table holds.
  public var objects: any StoredACLObject.Type {
    switch self {
    case .policies: ACLPolicy.self
    case .tokens: ACLToken.self
    case .roles: ACLRole.self
    case .authMethods: AuthMethod.self
    case .bindingRules: BindingRule.self
    }
  }
}

/// The objects of one kind, ordered by key.
public struct ACLTable<Object: ACLObject>: Hashable, Sendable {
  struct Row: TableRecord {
    let object: Object
    var key: String { object.key }
  }

  var rows = Table<Row>()

  /// The number of objects.
  public var count: Int { rows.count }
  /// The object with that name or ID.
  public subscript(key: String) -> Object? { rows[key]?.object }

  /// Visits the objects in order, from the first whose key is not below `start`, while `body` returns true.
  public func forEach(from start: String = "", while body: (Object) -> Bool) {
    _ = rows.forEach(from: start) { body($0.object) }
  }

  /// The objects for which `isWanted` returns true, in the order of their keys. O(n).
  public func filter(_ isWanted: (Object) -> Bool) -> [Object] {
    var objects: [Object] = []
    rows.forEach { if isWanted($0.object) { objects.append($0.object) } }
    return objects
  }
}

/// The ACL tables. Resolving a token's rights takes only a few lookups, because policies are compiled when they are
/// stored.
public struct ACLTables: Hashable, Sendable {
  /// By name.
  public internal(set) var policies = ACLTable<ACLPolicy>()
  /// By accessor ID.
  public internal(set) var tokens = ACLTable<ACLToken>()
  /// By ID.
  public internal(set) var roles = ACLTable<ACLRole>()
  /// By name.
  public internal(set) var authMethods = ACLTable<AuthMethod>()
  /// By ID.
  public internal(set) var bindingRules = ACLTable<BindingRule>()
  var local = Local()

  /// Data that is not in a snapshot, and is therefore ignored when two states are compared.
  struct Local: Hashable, Sendable {
    /// Accessor IDs by secret. A hash table keeps the timing of a lookup from revealing secrets that resemble a guess.
    var accessors: [RecordID<ACLToken>: String] = [:]
    /// By the policy's name; nil if its rules cannot be read.
    var compiled: [String: Rights?] = [:]
    var boundPolicies = GroupIndex<String, String>()
    var roleIDs: [String: String] = [:]
    /// Keyed by accessor ID. A server that restores a snapshot forgets its one-time tokens.
    var oneTimeTokens: [String: OneTimeToken] = [:]
    var oneTimeAccessors: [String: String] = [:]

    static func == (_: Self, _: Self) -> Bool { true }
    func hash(into hasher: inout Hasher) {}
  }

  /// The token with this secret, even if it has expired.
  public func token(secret: String) -> ACLToken? {
    RecordID(secret).flatMap { local.accessors[$0] }.flatMap { tokens[$0] }
  }

  /// The one-time token with this secret, even if it has expired.
  public func oneTimeToken(secret: String) -> OneTimeToken? {
    local.oneTimeAccessors[secret].flatMap { local.oneTimeTokens[$0] }
  }

  /// The role that has this name now.
  public func role(named name: String) -> ACLRole? { local.roleIDs[name].flatMap { roles[$0] } }

  /// The object as a reply shows it: the roles of a token have their present names, and those that were deleted are
  /// left out.
  public func shown<Object: ACLObject>(_ object: Object) -> Object {
    guard var token = object as? ACLToken else { return object }
    token.roles = token.roles.compactMap { link in roles[link.id].map { .init(id: $0.id, name: $0.name) } }
    return token as? Object ?? object
  }

  /// The names of the token's own policies and of its roles' policies, whether they exist or not. A name may occur
  /// twice.
  public func policyNames(of token: ACLToken) -> [String] {
    token.policies + token.roles.flatMap { roles[$0.id]?.policies ?? [] }
  }

  /// The policies that are bound to a task, by name.
  public func policies(of task: TaskScope) -> [ACLPolicy] {
    local.boundPolicies[task.namespace].compactMap { policies[$0] }.filter { $0.job?.covers(task) == true }
  }

  /// What a token may do while it has not expired.
  public func rights(of token: ACLToken) -> Rights {
    token.isManagement ? .management : rights(ofPolicies: policyNames(of: token))
  }

  /// Whether a policy lets its holder submit jobs in the namespace, and not in all.
  public func makesTenant(of namespace: String) -> Bool {
    local.compiled.values.contains { $0?.makesTenant(of: namespace) == true }
  }

  /// What a caller without a token may do.
  public var anonymous: Rights { rights(of: ACLToken.anonymous) }

  /// What a workload identity may do: read its own variables, and what the policies bound to it grant.
  public func rights(of task: TaskScope) -> Rights {
    rights(ofPolicies: policies(of: task).map(\.name)).including(variablesOf: task)
  }

  private func rights(ofPolicies names: [String]) -> Rights {
    var parts: [Rights] = []
    for name in names {
      guard let stored = local.compiled[name] else { continue }
      // An unreadable policy may deny what the others grant, so the caller gets no rights.
      guard let rights = stored else { return .none }
      parts.append(rights)
    }
    return Rights(uniting: parts)
  }

  /// Stores `new` or, if it is nil, removes the object. Returns the one that was there.
  @discardableResult
  mutating func replace<Object: StoredACLObject>(_ key: String, with new: Object?) -> Object? {
    let old = self[keyPath: Object.path].rows.remove(key)?.object
    if let new { self[keyPath: Object.path].rows.store(.init(object: new)) }
    if let old { index(old, isStored: false) }
    if let new { index(new, isStored: true) }
    return old
  }

  private mutating func index(_ object: some StoredACLObject, isStored: Bool) {
    switch object {
    case let token as ACLToken:
      guard let secret = RecordID<ACLToken>(token.secretID) else { return }
      if isStored || local.accessors[secret] == token.key { local.accessors[secret] = isStored ? token.key : nil }
    case let policy as ACLPolicy:
      // `.some` stores an entry even if the rules cannot be read; a plain nil removes the entry.
      local.compiled[policy.name] = isStored ? .some(Rights(storedRules: policy.rules)) : nil
      guard let namespace = policy.job?.namespace else { return }
      if isStored { return local.boundPolicies.insert(policy.name, into: namespace) }
      local.boundPolicies.remove(policy.name, from: namespace)
    case let role as ACLRole:
      if isStored || local.roleIDs[role.name] == role.id { local.roleIDs[role.name] = isStored ? role.id : nil }
    default: break
    }
  }

  mutating func replaceOneTimeToken(of accessor: String, with new: OneTimeToken?) {
    if let old = local.oneTimeTokens[accessor] { local.oneTimeAccessors[old.secretID] = nil }
    local.oneTimeTokens[accessor] = new
    if let new { local.oneTimeAccessors[new.secretID] = accessor }
  }
}
