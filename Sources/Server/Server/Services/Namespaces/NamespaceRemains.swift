import Base
import Crypto
import Diagnostics
import State
import Wire
import Workload

/// What deleted namespaces would leave to later ones of the same names.
struct NamespaceRemains {
  let names: [String]

  private static let timeItem = "time"
  private static let ingress = IngressObservations.proxyJob.namespace
  private static let idsPerEntry = 1024

  /// Proposes the entries that remove it, or put it out of reach. No backup is deleted.
  func remove(_ core: inout ServerCore, _ effects: inout Effects) throws {
    let state = core.replica.state
    for name in names { purgeJobs(of: name, &core, &effects) }
    // Without a key there are no variables, and so none of the records below.
    guard !state.lacksRootKey else { return }
    for name in names {
      // Nodes and servers keep logs, usage and the timeline until they expire. Reads begin at this time.
      let items: PlainItems = [Self.timeItem: "\(core.now.wall.unixMilliseconds)"]
      try OwnTables.deletions.write(items, id: Self.id(of: name), &core, &effects)
      try RemovedSecrets(in: name, state).eraseAll(&core, &effects)
      for image in ImageCatalog(state, name).images {
        try OwnTables.images.delete(ImageCatalog.id(of: image), &core, &effects)
      }
    }
    for var history in OwnTables.histories.rows(in: state).rows
    where names.contains(history.volume.config.namespace) && !history.needsManagement {
      history.isOrphaned = true
      try OwnTables.histories.write(history, id: history.id, &core, &effects)
    }
    if let former = try OwnTables.separation.row(in: state) {
      var settings = former
      for name in names { settings.forget(namespace: name) }
      if settings != former { try OwnTables.separation.write(settings, &core, &effects) }
    }
    try takeDomains(&core, &effects)
  }

  /// All of them have ended.
  private func purgeJobs(of name: String, _ core: inout ServerCore, _ effects: inout Effects) {
    let state = core.replica.state
    for job in state.jobs(in: name, narrowedTo: "") {
      core.writeInternal(.jobBatchDeregister, JobBatchDeregistration(job.key, purges: true), &effects)
      core.recordChange(to: [.job(job.key)])
    }
    var rest = state.evaluations(idPrefix: "", in: name).filter { $0.jobKey.namespace == name }.map(\.id)[...]
    while !rest.isEmpty {
      let deletion = WorkDeletion(evaluations: Array(rest.prefix(Self.idsPerEntry)), allocations: [])
      core.writeInternal(.evaluationDelete, deletion, &effects)
      rest = rest.dropFirst(Self.idsPerEntry)
    }
  }

  /// `nomad ingress init` stores a word `DOMAIN=NAMESPACE` for each grant, and the issuer the owners of the routes.
  private func takeDomains(_ core: inout ServerCore, _ effects: inout Effects) throws {
    let state = core.replica.state
    for name in names {
      guard let owners = state.variable(ScopedName("owners/" + name, in: Self.ingress)) else { continue }
      core.proposeInternal(try VariableService.entry(.delete, of: owners.metadata, core), &effects)
    }
    guard let stored = try state.decrypted(ScopedName("settings", in: Self.ingress)), var items = stored.items,
      let grants = items["domains"]?.split(separator: " ")
    else { return }
    let kept = grants.filter { grant in !names.contains { grant.hasSuffix("=" + $0) } }
    guard kept != grants else { return }
    items["domains"] = kept.joined(separator: " ")
    let root = try RootKey(state.activeRootKey)
    var variable = stored.metadata
    variable.keyID = root.id
    variable.data = try root.encrypt(items.plaintext)
    variable.modifyTime = core.now.wall
    core.proposeInternal(try VariableService.entry(.set, of: variable, core), &effects)
    core.recordChange(to: [.rootKeyUse(root.id)])
  }

  /// The Unix millisecond before which history under the name is that of a deleted namespace; 0 if there is none.
  /// While no namespace has the name, the operator can still read it.
  static func historyStart(of namespace: String, in state: StateStore) throws(RequestError) -> Int64 {
    guard state.hasNamespace(namespace) else { return 0 }
    let row = try OwnTables.deletions.row(id(of: namespace), in: state)
    return min(max(0, row?[timeItem].flatMap { Int64($0) } ?? 0), 1 << 47)
  }

  /// A path can be listed by those who may not know of the namespace.
  private static func id(of name: String) -> String {
    String((Digest.sha256.of(Array(name.utf8)) ?? []).hexadecimal.prefix(32))
  }
}
