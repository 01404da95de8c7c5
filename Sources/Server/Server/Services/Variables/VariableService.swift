import ACL
import Base
import JSON
import Region
import State
import Wire

/// Variables: the leader encrypts their items, and whichever server answers a read decrypts them.
struct VariableService {
  private static let maximumBytes = 64 << 10

  let query: StateQuery

  /// The variables of the request's namespace whose paths the caller may know.
  var listable: [ScopedRecord] {
    query.state.variables.filter { query.covers($0.key.namespace) && query.caller.may(.list, onVariable: $0.key) }
  }

  func list() throws -> FieldMap {
    let page = try Listing.variables.page(
      listable.filter { $0.key.name.hasPrefix(query.options.prefix) }.map(withoutLock), query.options)
    return FieldMap("Data", maps: page.records.map(\.metadata), nextToken: page.next)
  }

  static func read(_ query: StateQuery) throws -> Reading {
    let key = ScopedName(try query.fields.text("Path"), in: query.namespace)
    try query.caller.require(.read, onVariable: key)
    return try query.reading(query.state.variable(key)?.fields, in: .variables) {
      var variable = try query.state.decrypted(key)
      if !query.caller.rights.isManagement { variable?.remove("Lock") }
      return FieldMap("Data", map: variable)
    }
  }

  /// Whoever knows the ID of a lock can release it. It is removed before filters could probe it.
  private func withoutLock(_ variable: ScopedRecord) -> ScopedRecord {
    query.caller.rights.isManagement ? variable : variable.withoutLock
  }

  func apply(for caller: CallerID, _ core: inout ServerCore, _ effects: inout Effects) throws {
    try query.require(.secrets)
    let posted = try query.fields.map("Var")
    let name = try query.fields.text("Op")
    guard let operation = VariableOperation(rawValue: name) else {
      throw RequestError.invalid("unknown variable operation \(name.quoted)")
    }
    let namespace = try posted.text("Namespace")
    let key = ScopedName(try posted.text("Path"), in: namespace.isEmpty ? query.namespace : namespace)
    try query.caller.require(operation.deletes ? .destroy : .write, onVariable: key)
    try Self.check(key)
    var variable = FieldMap(texts: ["Namespace": key.namespace, "Path": key.name])
    var keepsItems = false
    let expected = try posted.unsigned("ModifyIndex")
    variable.set("ModifyIndex", unsigned: expected)
    if operation == .releaseLock {
      variable.set("Lock", map: try Self.lock(releasing: posted))
    } else if !operation.deletes {
      let items = try posted.textMap("Items")
      if items.isEmpty, operation != .acquireLock { throw RequestError.invalid("empty variables are invalid") }
      if operation == .acquireLock || posted.has("Lock") {
        variable.set("Lock", map: try Self.lock(posted.map("Lock")))
      }
      keepsItems = items.isEmpty
      if keepsItems, let stored = query.state.variable(key)?.fields {
        // For Nomad's servers, which do not know `KeepItems`.
        variable.adopt("KeyID", "Data", from: stored)
      } else {
        let root = try RootKey(query.state.activeRootKey)
        variable.set("KeyID", root.id)
        variable.set("Data", bytes: try root.encrypt(Self.encode(items)))
      }
      for name in ["CreateTime", "ModifyTime"] { variable.set(name, signed: core.now.wall.unixNanoseconds) }
    }
    let answer = VariableAnswer(
      operation: operation, key: key, expectedIndex: expected, mayRead: query.caller.may(.read, onVariable: key),
      seesLocks: query.caller.rights.isManagement)
    core.propose(
      try Self.entry(operation, of: variable, keepingItems: keepsItems, core), .variable(answer), caller, &effects)
    core.noteChange(to: [.namespaceUse(key.namespace), .rootKeyUse(try variable.text("KeyID"))])
  }

  private static func encode(_ items: [String: String]) throws(RequestError) -> [UInt8] {
    var size = 0
    var object = JSONObject()
    for (name, value) in items.sorted(by: { $0.key < $1.key }) {
      size += name.utf8.count + value.utf8.count
      object.members.append(.init(name: name, value: .string(value)))
    }
    guard size <= maximumBytes else { throw .invalid("variables are limited to 64KiB in total size") }
    return Array(JSONValue.object(object).text().utf8)
  }

  private static func check(_ key: ScopedName) throws(RequestError) {
    if key.namespace == "*" { throw .invalid(#"can not target wildcard ("*")namespace"#) }
    guard key.namespace.isName(allowing: "-") else { throw .invalid("invalid namespace \(key.namespace.quoted)") }
    guard key.name.isName(allowing: "-_~/") else { throw .invalid("invalid path \(key.name.quoted)") }
    let parts = key.name.split(separator: "/", omittingEmptySubsequences: false)
    guard parts.first == "nomad" else { return }
    switch parts.dropFirst().first {
    case "jobs", "sentinel": return
    case "job-templates" where parts.count == 3: return
    case nil:
      throw .invalid(
        #""nomad" is a reserved top-level directory path, but you may write variables to "nomad/jobs", "#
          + #""nomad/job-templates", "nomad/sentinel", or below"#)
    default:
      throw .invalid(
        #"only paths at "nomad/jobs" or "nomad/job-templates" and below are valid paths under the top-level "#
          + #""nomad" directory"#)
    }
  }
}

/// The reply to `Variables.Apply`, built from the state right after its entry is applied.
struct VariableAnswer: Hashable, Sendable {
  let operation: VariableOperation
  let key: ScopedName
  let expectedIndex: UInt64
  /// Who may only write learns neither the items of a conflict nor those that a lock has kept.
  let mayRead: Bool
  let seesLocks: Bool

  func send(to caller: CallerID, isApplied: Bool, index: UInt64, _ core: inout ServerCore, _ effects: inout Effects) {
    var current: FieldMap?
    do {
      current = try core.replica.state.decrypted(key)
      if operation == .releaseLock || !mayRead && (!isApplied || operation == .acquireLock) { current?.remove("Items") }
      if !isApplied, !seesLocks { current?.remove("Lock") }
      // A caller that was only blocked by a lock learns nothing about the variable.
      if !isApplied, try !operation.isChecked || current?.unsigned("ModifyIndex") == expectedIndex { current = nil }
    } catch {
      return core.fail(caller, RequestError(error).text, &effects)
    }
    var absent = FieldMap(texts: ["Namespace": key.namespace, "Path": key.name])
    for name in ["CreateIndex", "CreateTime", "ModifyIndex", "ModifyTime"] { absent.set(name, unsigned: 0) }
    var reply = FieldMap(texts: [
      "Op": operation.rawValue, "Result": isApplied ? "ok" : mayRead ? "conflict" : "conflict-redacted",
    ])
    reply.set("Index", unsigned: index)
    reply.set("Output", map: isApplied ? current : nil)
    reply.set("Conflict", map: isApplied ? nil : current ?? absent)
    core.respond(caller, &effects) { $0 += reply.encoded }
  }
}

extension ScopedRecord {
  var metadata: FieldMap {
    var metadata = fields
    metadata.remove("Data")
    metadata.remove("KeyID")
    return metadata
  }
}

extension StateStore {
  func decrypted(_ key: ScopedName) throws -> FieldMap? {
    guard let stored = variable(key) else { return nil }
    let root = try RootKey(rootKey(try stored.fields.text("KeyID")))
    let damaged = RequestError.refused("variable \(key.name.quoted) cannot be decrypted")
    guard let plain = root.decrypt(try stored.fields.bytes("Data")) else { throw damaged }
    var items = FieldMap()
    for member in try JSONValue(parsing: plain).object?.members ?? [] {
      guard let text = member.value.string else { throw damaged }
      items.set(member.name, text)
    }
    var variable = stored.metadata
    variable.set("Items", map: items)
    return variable
  }
}
