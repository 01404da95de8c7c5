import ACL
import Base
import Region
import State
import Wire
import Workload

/// Variables: the leader encrypts their items, and whichever server answers a read decrypts them.
struct VariableService {
  private static let byteCountMax = 64 << 10

  let query: StateQuery

  static func list(_ query: StateQuery) -> PreparedRead {
    let service = Self(query: query)
    let prefix = query.options.prefix
    let index = query.state.index(ofCatalog: .variables)
    // An unauthenticated caller can make this request, and must not be able to cause a table scan.
    guard query.caller.rights.allowsSearchingVariables(in: "*") else {
      return PreparedRead(.catalog(.variables), index: index) { EncodedFields(reply: .data, Untyped()) }
    }
    let all = query.state.variables(in: query.namespace, narrowedTo: prefix)
    // How a list is sent must not tell a caller how many variables it cannot see.
    let isShort =
      query.caller.rights.isManagement && query.options.filter.isEmpty
      && (all.count <= LongList.length || query.isShortPage())
    return .list(.catalog(.variables), index: index, isLong: !isShort && query.isLong(reading: .variables)) {
      try Listing.variables(seenAs: { service.withoutLock($0) }).rows(
        .data, pageOf: all, query.options,
        where: { (prefix.isEmpty || $0.key.name.hasPrefix(prefix)) && query.caller.may(.list, onVariable: $0.key) },
        pack: { $0.packMetadata(withLock: service.showsLocks, into: &$1) })
    }
  }

  static func read(_ query: StateQuery) throws -> PreparedRead {
    let key = ScopedName(try query.field(.path), in: query.namespace)
    try query.caller.require(.read, onVariable: key)
    try OwnTables.rule(for: key)?.requireReading(by: query.caller)
    return query.reading(query.state.variable(key)?.indexes, in: .variables) {
      EncodedFields(reply: .data, try query.state.decrypted(key).map(Self(query: query).withoutLock))
    }
  }

  /// Only management tokens see locks, because a lock's ID is enough to release it. For other callers the lock is
  /// removed before a filter could probe it.
  private var showsLocks: Bool { query.caller.rights.isManagement }

  private func withoutLock(_ variable: VariableRecord) -> VariableRecord {
    showsLocks ? variable : variable.withoutLock
  }

  func apply(for caller: CallerID, _ core: inout ServerCore, _ effects: inout Effects) throws {
    try query.require(.secrets)
    let request: VariableChange = try query.decoded()
    let posted = request.variable
    let namespace = posted.key.namespace
    let key = ScopedName(posted.key.name, in: namespace.isEmpty ? query.namespace : namespace)
    if let removal = RemovalRequest(request) {
      try Self.check(key)
      try RequestError.checkSize(removal.volumes.utf8.count, of: "the list of volumes", limit: 16 << 10)
      return try RemovedSecrets(in: key.namespace, query.state)
        .apply(removal, to: key.name, by: query, for: caller, &core, &effects)
    }
    guard let operation = VariableOperation(rawValue: request.operation) else {
      throw RequestError.invalid("unknown variable operation \(request.operation.quoted)")
    }
    try query.caller.require(operation.deletes ? .destroy : .write, onVariable: key)
    try Self.check(key)
    if "/\(key.name)".contains("//"), query.state.variable(key) == nil {
      throw RequestError.invalid("invalid path \(key.name.quoted): it cannot begin with a slash, or have two in a row")
    }
    try OwnTables.rule(for: key)?.require(operation, on: key, withLock: posted.lock != nil, query)
    if !operation.deletes { try OwnTables.checkName(key) }
    var variable = VariableRecord(key)
    var keepsItems = false
    let expected = posted.indexes.modify
    variable.indexes.modify = expected
    if operation == .releaseLock {
      variable.lock = try Self.lock(releasing: posted)
    } else if !operation.deletes {
      let items = posted.items ?? [:]
      if items.isEmpty, operation != .acquireLock { throw RequestError.invalid("empty variables are invalid") }
      if operation == .acquireLock || posted.lock != nil {
        variable.lock = try Self.lock(posted.lock ?? VariableLock())
      }
      keepsItems = items.isEmpty
      if keepsItems, let stored = query.state.variable(key) {
        // For Nomad's servers, which do not know `KeepItems`.
        variable.keyID = stored.keyID
        variable.data = stored.data
      } else {
        let root = try RootKey(query.state.activeRootKey)
        variable.keyID = root.id
        variable.data = try root.encrypt(Self.encode(items))
      }
      variable.createTime = core.now.wall
      variable.modifyTime = core.now.wall
    }
    let answer = VariableAnswer(
      operation: operation, key: key, expectedIndex: expected, mayRead: query.caller.may(.read, onVariable: key),
      seesLocks: query.caller.rights.isManagement)
    // `isChecked` is false if a lock or a check-and-set index rejected the write.
    let finish = ProposalAnswer.then { server, entry, effects in
      if entry.isChecked { server.locks.restart(answer.key, server.core) }
      answer.send(to: caller, isApplied: entry.isChecked, index: entry.index, &server.core, &effects)
    }
    core.propose(try Self.entry(operation, of: variable, keepingItems: keepsItems, core), finish, caller, &effects)
    core.recordChange(to: [.namespaceUse(key.namespace), .rootKeyUse(variable.keyID)])
  }

  private static func encode(_ items: PlainItems) throws(RequestError) -> [UInt8] {
    let size = items.reduce(0) { $0 + $1.name.utf8.count + $1.value.utf8.count }
    guard size <= byteCountMax else { throw .invalid("variables are limited to 64KiB in total size") }
    return items.plaintext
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
  /// A caller who may only write sees neither the items of a conflicting variable nor the items kept when it takes a
  /// lock.
  let mayRead: Bool
  let seesLocks: Bool

  func send(to caller: CallerID, isApplied: Bool, index: UInt64, _ core: inout ServerCore, _ effects: inout Effects) {
    var current: VariableRecord?
    do {
      current = try core.replica.state.decrypted(key)
      if operation == .releaseLock || !mayRead && (!isApplied || operation == .acquireLock) { current?.items = nil }
      if !isApplied, !seesLocks { current?.lock = nil }
      // A caller that was only blocked by a lock learns nothing about the variable.
      if !isApplied, !operation.isCheckAndSet || current?.indexes.modify == expectedIndex { current = nil }
    } catch {
      return core.fail(caller, RequestError(error).text, &effects)
    }
    let reply = EncodedFields { field in
      field.derived(ReplyField.conflict.name, isApplied ? nil : current ?? VariableRecord(key))
      field.derived("Index", index)
      field.derived("Op", operation.rawValue)
      field.derived(ReplyField.output.name, isApplied ? current : nil)
      field.derived("Result", isApplied ? "ok" : mayRead ? "conflict" : "conflict-redacted")
    }
    core.respond(caller, &effects) { reply.pack(into: &$0) }
  }
}

extension StateStore {
  /// The variable with its items; nil if there is none.
  func decrypted(_ key: ScopedName) throws -> VariableRecord? {
    guard let stored = variable(key) else { return nil }
    if stored.keyID.isEmpty, stored.data.isEmpty { return stored.metadata }
    guard let plain = try RootKey(rootKey(stored.keyID)).decrypt(stored.data),
      let items = try PlainItems(plaintext: plain)
    else { throw RequestError.refused("variable \(key.name.quoted) cannot be decrypted") }
    var variable = stored.metadata
    variable.items = items
    return variable
  }
}
