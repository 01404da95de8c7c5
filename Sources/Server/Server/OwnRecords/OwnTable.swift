import Base
import State
import Wire
import Workload

/// Reads and writes one kind of nomadd's own records. `OwnTables` declares them all.
struct OwnTable<Row: OwnRow>: Sendable {
  let rule: OwnRule
  private let redact: (@Sendable (Row) -> Row)?

  /// A `path` that ends with a slash has a row for each ID, and any other has one row with the empty ID. With
  /// `sealedBehind`, a reader of the variable sees only what that function leaves of the row; see `OwnSeal`.
  init(
    _ path: String, read: OwnRule.Readers, write: OwnRule.Writers, sealedBehind redact: (@Sendable (Row) -> Row)? = nil,
    check: (@Sendable (ScopedName) throws -> Void)? = nil
  ) {
    let decode: @Sendable (PlainItems) throws -> Void = { _ = try Row(items: $0) }
    self.redact = redact
    rule = OwnRule(
      path: "nomadd/" + path, readers: read, writers: write, isSealed: redact != nil, check: check,
      decode: Row.self == PlainItems.self ? nil : decode)
  }

  func key(_ id: String = "") -> ScopedName { ScopedName(rule.path + id, in: OwnRule.namespace) }
  func hasRows(in state: StateStore) -> Bool { !rule.keys(limit: 1, in: state).isEmpty }

  /// Nil if there is no such row. Throws if it cannot be read.
  func row(_ id: String = "", in state: StateStore) throws(RequestError) -> Row? {
    do { return try rule.items(of: key(id), in: state).map(Row.init) } catch { throw unreadable(id) }
  }

  /// The rows whose IDs begin with `prefix`, and the IDs of those that cannot be read, which the overview reports.
  func rows(beginningWith prefix: String = "", in state: StateStore) -> (rows: [Row], unreadable: [String]) {
    var found: (rows: [Row], unreadable: [String]) = ([], [])
    for key in rule.keys(beginningWith: prefix, in: state) {
      let id = String(key.name.dropFirst(rule.path.count))
      if let row = try? row(id, in: state) { found.rows.append(row) } else { found.unreadable.append(id) }
    }
    return found
  }

  /// What can be read of the only row without opening its seal.
  func redactedRow(in state: StateStore) -> Row? { try? state.decrypted(key())?.items.map(Row.init) }

  /// The error for work that needs a row which cannot be read.
  func unreadable(_ id: String) -> RequestError {
    .refused("the record \(key(id).name) cannot be read; 'nomad status' shows a management token what to do")
  }

  /// Proposes the row, and then answers `caller`. What a later version has added to the stored row stays, and a row
  /// that cannot be read is replaced. Throws without an active root key.
  func write(
    _ row: Row, id: String = "", for caller: CallerID? = nil, answer: ProposalAnswer = .writeMeta,
    _ core: inout ServerCore, _ effects: inout Effects
  ) throws {
    let variable = try variable(for: row, id: id, core)
    let entry = try VariableService.entry(.set, of: variable, core)
    if let caller { core.propose(entry, answer, caller, &effects) } else { core.proposeInternal(entry, &effects) }
    core.recordChange(to: [.rootKeyUse(variable.keyID)])
  }

  /// Proposes the only row, which takes effect unless another write to it comes first.
  func writeUnlessChanged(_ row: Row, _ core: inout ServerCore, _ effects: inout Effects) throws {
    var variable = try variable(for: row, id: "", core)
    variable.indexes = core.replica.state.variable(key())?.indexes ?? RecordIndexes()
    core.proposeInternal(try VariableService.entry(.checkedSet, of: variable, core), &effects)
    core.recordChange(to: [.rootKeyUse(variable.keyID)])
  }

  func delete(_ id: String = "", _ core: inout ServerCore, _ effects: inout Effects) throws {
    // The metadata includes any lock that a restored snapshot has brought, which would reject the deletion.
    let record = core.replica.state.variable(key(id))?.metadata ?? VariableRecord(key(id))
    core.proposeInternal(try VariableService.entry(.delete, of: record, core), &effects)
  }

  private func variable(for row: Row, id: String, _ core: ServerCore) throws -> VariableRecord {
    let state = core.replica.state
    let root = try RootKey(state.activeRootKey)
    var items = row.items(replacing: (try? rule.items(of: key(id), in: state)) ?? [:])
    if let redact {
      items = try OwnSeal.seal(items, behind: redact(row).items(replacing: [:]), with: root)
    }
    var variable = VariableRecord(key(id))
    variable.keyID = root.id
    variable.data = try root.encrypt(items.plaintext)
    try RequestError.checkSize(variable.data.count, of: "the record", limit: 256 << 10)
    variable.createTime = core.now.wall
    variable.modifyTime = core.now.wall
    return variable
  }
}
