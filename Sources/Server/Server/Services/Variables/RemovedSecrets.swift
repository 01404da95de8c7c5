import ACL
import Base
import Crypto
import History
import RPC
import State
import Wire
import Workload

/// The variables of removed applications. They last as long as the copies of deleted volumes, because restored data is
/// of no use without its passwords and keys. Meanwhile no task or deploy sees them.
///
/// Each is a row of `OwnTables.removedSecrets`, with the ID `NAMESPACE/APPLICATION/TIME/PATH`. All but the time are
/// digests, since a row's path can be listed by those who may not know the names.
struct RemovedSecrets {
  private struct Row {
    let path: String
    let application: String
    /// In Unix milliseconds.
    let time: Int64
    /// The names of the application's volumes.
    let volumes: [String]
    let items: PlainItems
  }

  private let namespace: String
  private let state: StateStore

  private static let itemPrefix: String = "item:"
  private static var table: OwnTable<PlainItems> { OwnTables.removedSecrets }

  init(in namespace: String, _ state: StateStore) {
    self.namespace = namespace
    self.state = state
  }

  // MARK: Requests

  /// The part of `Variables.Apply` that has a `RemovalRequest`.
  func apply(
    _ request: RemovalRequest, to path: String, by query: StateQuery, for caller: CallerID, _ core: inout ServerCore,
    _ effects: inout Effects
  ) throws {
    let key = ScopedName(path, in: namespace)
    let need: VariableCapability = request.action == .bringBack ? .write : .destroy
    try query.caller.require(need, onVariable: key)
    let own = "nomad/jobs/" + request.application
    guard path == DeployRecordPath.of(request.application) || path == own || path.hasPrefix(own + "/") else {
      throw RequestError.invalid("\(path.quoted) is no variable of the application \(request.application.quoted)")
    }
    var entries: [[UInt8]] = []
    if request.action == .setAside {
      entries = [try setAside(key, request, &core, &effects)]
    } else {
      let all = rows(beginningWith: prefix(of: request.application))
      for row in all { try query.caller.require(need, onVariable: ScopedName(row.path, in: namespace)) }
      guard !all.isEmpty else { throw RequestError.coded(404, "no secrets of a removed application have this name") }
      if request.action == .erase {
        entries = try Self.deletions(beginningWith: prefix(of: request.application), core)
      } else {
        guard !isDeployed(request.application) else {
          throw RequestError.invalid("the application exists, and keeps its present secrets")
        }
        entries = try revivals(of: all.reversed(), &core)
      }
    }
    guard let last = entries.popLast() else { return Self.confirm(state.lastIndex, to: caller, &core, &effects) }
    for entry in entries { core.proposeInternal(entry, &effects) }
    let finish = ProposalAnswer.then { server, entry, effects in
      server.volumeData.beginChecks(server.core)
      guard entry.isChecked else {
        let text = "\(path.quoted) is locked, or has just been changed; try again"
        return server.core.fail(caller, RPCErrorText.coded(409, text), &effects)
      }
      Self.confirm(entry.index, to: caller, &server.core, &effects)
    }
    core.propose(last, finish, caller, &effects)
  }

  /// The reply has no items, since the caller need not be allowed to read them.
  private static func confirm(_ index: UInt64, to caller: CallerID, _ core: inout ServerCore, _ effects: inout Effects)
  {
    let reply = EncodedFields { field in
      field.derived("Index", index)
      field.derived("Result", "ok")
    }
    core.respond(caller, &effects, with: reply)
  }

  /// Proposes the row, and returns the entry that deletes the variable unless it has changed meanwhile.
  private func setAside(
    _ key: ScopedName, _ request: RemovalRequest, _ core: inout ServerCore, _ effects: inout Effects
  )
    throws -> [UInt8]
  {
    var deletion = VariableRecord(key)
    if let variable = try state.decrypted(key) {
      let time = core.now.wall.unixMilliseconds
      var items: PlainItems = [
        "path": key.name, "application": request.application, "time": "\(time)", "volumes": request.volumes,
      ]
      for (name, value) in variable.items ?? [:] { items[Self.itemPrefix + name] = value }
      let id = "\(prefix(of: request.application))\(time)/\(Self.digest(key.name))"
      try Self.table.write(items, id: id, &core, &effects)
      deletion.indexes.modify = variable.indexes.modify
    }
    return try VariableService.entry(.checkedDelete, of: deletion, core)
  }

  // MARK: Restores

  /// Brings back the secrets of the removal that has deleted this volume, whose `modifyTime` is that of its deletion.
  /// Returns a sentence for the user; nil if there is nothing to say.
  func bringBack(with volume: HostVolume, _ core: inout ServerCore, _ effects: inout Effects) throws -> String? {
    let later = rows(beginningWith: Self.digest(namespace) + "/").filter {
      $0.volumes.contains(volume.config.name) && $0.time >= volume.modifyTime.unixMilliseconds
    }
    guard let application = later.first?.application else { return nil }
    let own = later.filter { $0.application == application }
    guard isDeployed(application) else {
      for entry in try revivals(of: own, &core) { core.proposeInternal(entry, &effects) }
      return "The secrets of \(application) are back too."
    }
    let lacksSome = try Self.firstOfEachPath(own).dropLast().contains { row in
      let present = try state.decrypted(ScopedName(row.path, in: namespace))?.items ?? [:]
      return row.items.contains { present[$0.name] != $0.value }
    }
    return lacksSome
      ? "\(application) has been deployed anew with other secrets. To get those of this data back, remove it again, "
        + "and repeat this restore." : nil
  }

  private func isDeployed(_ application: String) -> Bool {
    state.variable(ScopedName(DeployRecordPath.of(application), in: namespace)) != nil
  }

  /// The entries that create those variables which do not exist. The rows stay, in case these entries are lost.
  private func revivals(of rows: [Row], _ core: inout ServerCore) throws -> [[UInt8]] {
    let root = try RootKey(state.activeRootKey)
    core.recordChange(to: [.namespaceUse(namespace), .rootKeyUse(root.id)])
    return try Self.firstOfEachPath(rows).filter { state.variable(ScopedName($0.path, in: namespace)) == nil }.map {
      var variable = VariableRecord(ScopedName($0.path, in: namespace))
      variable.keyID = root.id
      variable.data = try root.encrypt($0.items.plaintext)
      (variable.createTime, variable.modifyTime) = (core.now.wall, core.now.wall)
      return try VariableService.entry(.checkedSet, of: variable, core)
    }
  }

  /// The deploy's record sorts last, so an application that has it is complete.
  private static func firstOfEachPath(_ rows: [Row]) -> [Row] {
    var seen: Set<String> = []
    return rows.filter { seen.insert($0.path).inserted }.sorted { $0.path < $1.path }
  }

  // MARK: The end

  static func exist(in state: StateStore) -> Bool { table.hasRows(in: state) }

  /// Erases the rows whose week is over.
  static func expire(_ core: inout ServerCore, _ effects: inout Effects) throws {
    let limit = core.now.wall.unixMilliseconds - FormerCopy.lifetime.nanoseconds / 1_000_000
    for key in table.rule.keys(in: core.replica.state) {
      guard let time = key.name.split(separator: "/").dropLast().last.flatMap({ Int64($0) }), time < limit else {
        continue
      }
      try table.delete(String(key.name.dropFirst(table.rule.path.count)), &core, &effects)
    }
  }

  /// For a namespace that is deleted. A later one of its name is somebody else's.
  func eraseAll(_ core: inout ServerCore, _ effects: inout Effects) throws {
    for entry in try Self.deletions(beginningWith: Self.digest(namespace) + "/", core) {
      core.proposeInternal(entry, &effects)
    }
  }

  private static func deletions(beginningWith prefix: String, _ core: ServerCore) throws -> [[UInt8]] {
    try table.rule.keys(beginningWith: prefix, in: core.replica.state).map {
      try VariableService.entry(.delete, of: VariableRecord($0), core)
    }
  }

  // MARK: Rows

  /// The oldest first.
  private func rows(beginningWith prefix: String) -> [Row] {
    Self.table.rows(beginningWith: prefix, in: state).rows.map { row in
      let items = row.filter { $0.name.hasPrefix(Self.itemPrefix) }.map {
        (name: String(decoding: $0.name.utf8.dropFirst(Self.itemPrefix.count), as: UTF8.self), value: $0.value)
      }
      return Row(
        path: row["path"] ?? "", application: row["application"] ?? "", time: Int64(row["time"] ?? "") ?? 0,
        volumes: (row["volumes"] ?? "").split(separator: ",").map(String.init), items: PlainItems(items))
    }.sorted { $0.time < $1.time }
  }

  private func prefix(of application: String) -> String { "\(Self.digest(namespace))/\(Self.digest(application))/" }

  private static func digest(_ text: String) -> String {
    String((Digest.sha256.of(Array(text.utf8)) ?? []).hexadecimal.prefix(24))
  }
}
