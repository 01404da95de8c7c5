import ACL
import Base
import Crypto
import State
import Wire
import Workload

/// Namespaces. Write methods validate a request and return its log message.
struct NamespaceService {
  let query: StateQuery

  /// Nomad does not paginate this list, so callers never request a second page.
  func list() throws -> EncodedFields {
    let all = query.state.namespaces.filter {
      $0.name.hasPrefix(query.options.prefix) && query.caller.rights.allowsSeeing(namespace: $0.name)
    }
    return EncodedFields(reply: .namespaces, try Listing.namespaces.filter(all, query.options), .neverNil)
  }

  static func namespace(_ query: StateQuery) throws -> PreparedRead {
    let record = query.state.namespace(try query.field(.name))
    return query.reading(record?.indexes, in: .namespaces) { EncodedFields(reply: .namespace, record) }
  }

  /// `Namespace.GetNamespaces`: a map by name. Nomad leaders of other regions use it to replicate the namespaces of the
  /// authoritative region.
  static func batchRead(_ query: StateQuery) throws -> PreparedRead {
    let found = Set(try query.field(.namespaceNames)).compactMap(query.state.namespace)
    return query.reading(nil, in: .namespaces) {
      EncodedFields(reply: .namespaces, NameMap(found.map { ($0.name, $0) }), .neverNil)
    }
  }

  static func upsert(_ query: StateQuery) throws -> PreparedWrite {
    let posted = try query.field(.namespaces)
    return PreparedWrite(type: .namespaceUpsert, changes: posted.map { .namespace($0.name) }) {
      if posted.isEmpty { throw RequestError.refused("must specify at least one namespace") }
      return EncodedFields(.namespaces, try posted.map(checked))
    }
  }

  /// What the namespaces leave goes first, so that a deletion which is interrupted can be repeated.
  static func delete(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws
  {
    let query = StateQuery(request, core)
    let names = Set(try query.field(.namespaceNames)).sorted()
    if core.deferIfWritePending(request, until: names.flatMap { [.namespace($0), .namespaceUse($0)] }, &effects) {
      return
    }
    let message = try Self(query: query).deletion()
    let entry = try core.entry(.namespaceDelete, message)
    if core.configuration.acl.isEnabled { try NamespaceRemains(names: names).remove(&core, &effects) }
    let previousIndex = core.region.raft.lastLogIndex
    core.propose(entry, .writeMeta, request.caller, &effects)
    if core.region.raft.lastLogIndex > previousIndex {
      core.recordChange(to: names.flatMap { [.namespace($0), .namespaceRemoval($0)] })
    }
  }

  private static func checked(_ posted: Namespace) throws -> Namespace {
    let name = posted.name
    let quota = posted.quota
    var reasons: [String] = []
    if !name.isName(allowing: "-") {
      reasons.append("invalid name \(name.quoted). Must match regex ^[a-zA-Z0-9-]{1,128}$")
    }
    if posted.description.utf8.count > 256 { reasons.append("description longer than 256") }
    guard reasons.isEmpty else {
      throw RequestError.refused("Invalid namespace \(name.quoted): \(RequestError.list(reasons))")
    }
    guard quota.isEmpty else {
      throw RequestError.refused("namespace \(name.quoted) using non-existent quota \(quota.quoted)")
    }
    var namespace = posted
    try RequestError.refuse(posted.rest, in: "namespace")
    try RequestError.refuse(posted.capabilities?.rest ?? EncodedFields(), in: "namespace's capabilities")
    namespace.capabilities?.rest = EncodedFields()
    namespace.rest = EncodedFields()
    namespace.indexes = RecordIndexes()
    // The hash covers the whole record, so clear the posted hash first.
    namespace.hash = []
    namespace.hash = try namespace.digest(as: "namespace")
    return namespace
  }

  private func deletion() throws -> EncodedFields {
    try query.require([.allocations, .variables, .other])
    let names = try query.field(.namespaceNames)
    if names.isEmpty { throw RequestError.refused("must specify at least one namespace to delete") }
    for name in Set(names).sorted() {
      if name == "default" { throw RequestError.refused("can not delete default namespace") }
      guard query.state.hasNamespace(name) else { throw RequestError.refused("namespace not found") }
      let reasons = contents(of: name).map {
        "namespace \(name.quoted) has \($0) in regions: [\(query.options.region)]"
      }
      guard reasons.isEmpty else { throw RequestError.refused(RequestError.list(reasons)) }
    }
    return EncodedFields(.namespaceNames, Set(names).sorted())
  }

  private func contents(of name: String) -> [String] {
    var hasJobs = false
    query.state.forEachJob { if $0.key.namespace == name, $0.status != JobStatus.dead.rawValue { hasJobs = true } }
    var contents: [String] = []
    if hasJobs { contents.append("non-terminal jobs") }
    if query.state.hasAllocations(inNamespace: name) { contents.append("non-terminal allocations") }
    if query.state.variables.contains(where: { $0.key.namespace == name }) {
      contents.append("variables associated with it")
    }
    // Nomad allows this deletion, and keeps volumes that no job can use.
    if query.state.hostVolumes.contains(where: { $0.config.namespace == name }) { contents.append("host volumes") }
    if query.state.csi.volumes.contains(where: { $0.key.namespace == name }) { contents.append("volumes") }
    return contents
  }
}

extension StateStore {
  /// Whether a namespace has exactly these bytes as its name. `String` takes the Kelvin sign for a "K", but a record
  /// that was stored with that spelling would match no glob of a policy, and so be hidden from its readers.
  func hasNamespace(spelled name: String) -> Bool { namespace(name)?.name.utf8.elementsEqual(name.utf8) == true }
}

extension RequestError {
  /// Refuses settings that we do not know: they would be restrictions that nothing enforces.
  static func refuse(_ others: EncodedFields, in noun: String) throws(RequestError) {
    if let name = others.namesInUse.first { throw .unsupported("\(name.quoted) in a \(noun)") }
  }
}

extension Record {
  /// The hash of a namespace or a node pool, which is refused if it is too large.
  func digest(as noun: String) throws(RequestError) -> [UInt8] {
    let bytes = packed
    try RequestError.checkSize(bytes.count, of: "the \(noun)", limit: 256 << 10)
    guard let hash = Digest.sha256.of(bytes) else { throw .refused("SHA-256 is not available") }
    return hash
  }
}
