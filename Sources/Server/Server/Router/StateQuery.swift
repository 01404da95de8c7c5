import ACL
import Base
import JobRules
import RPC
import Region
import State
import Wire
import Workload

/// An authorized request, with a copy of the state that answers it. This is a class because it is large and many
/// closures capture it.
final class StateQuery: Sendable {
  let state: StateStore
  let configuration: ServerConfiguration
  let now: WallTime
  let caller: Caller
  let options: QueryOptions
  private let body: [UInt8]

  /// An initializer owns its arguments unless it says `borrowing`, so each request would copy the whole core.
  init(_ request: borrowing AuthorizedRequest, _ core: borrowing ServerCore) {
    state = core.replica.state
    configuration = core.configuration
    now = core.now.wall
    caller = request.from
    options = request.options
    body = request.body.copy()
  }

  /// A write that the server has composed itself, and makes with management rights.
  init(leaderWriteOptions body: [UInt8], _ core: borrowing ServerCore) {
    state = core.replica.state
    configuration = core.configuration
    now = core.now.wall
    caller = Caller(address: .any4, certificate: .other, identity: .anonymous, rights: .management)
    options = QueryOptions()
    self.body = body
  }

  /// The request as a record.
  func decoded<Body: Record>(as type: Body.Type = Body.self) throws(WireError) -> Body {
    let body = body
    return try Body(decoding: body.bytes)
  }

  /// The one field that a request has besides its options; empty if it is absent.
  func field<Value: RangeReplaceableCollection>(_ key: RequestField<Value>) throws(WireError) -> Value {
    let body = body
    return try body.bytes.field(key)
  }

  var namespace: String { options.namespace.isEmpty ? "default" : options.namespace }

  /// Whether the request asks about this namespace.
  func covers(_ other: String) -> Bool { namespace == "*" || namespace == other }

  /// Whether a list includes this namespace: the request covers it, and the caller has the capability there.
  func shows(_ other: String, to capability: NamespaceCapability = .readJob) -> Bool {
    covers(other) && caller.rights.allows(capability, in: other)
  }

  /// Whether a list over this many jobs or allocations is slow enough to need a worker thread.
  func isLong(listing count: Int) -> Bool { count > LongList.length || !options.filter.isEmpty && state.isSlowToScan }

  /// Whether reading a whole table, such as namespaces or services, is slow enough to need a worker thread.
  func isLong(reading table: CatalogTable) -> Bool { state.hasMore(than: LongList.length, in: table) }

  /// Whether a list is long after a prefix has narrowed it to `count` of a table's `total` records. Long lists are sent
  /// differently, so `count` is used only for management tokens: it would reveal records that others may not see.
  func isLong(listing count: Int, of total: Int) -> Bool { isLong(listing: caller.rights.isManagement ? count : total) }

  /// Whether the caller sees all namespaces that it asks for, so that a scan ends as soon as its page is full.
  func showsEveryNamespace(to capability: NamespaceCapability = .readJob) -> Bool {
    guard namespace == "*" else { return shows(namespace, to: capability) }
    guard state.hasMore(than: 1, in: .namespaces) else { return shows("default", to: capability) }
    return caller.rights.isManagement
  }

  /// Whether the request is for a page that costs less than handing it to another thread, however large its table is.
  func isShortPage(for capability: NamespaceCapability = .readJob) -> Bool {
    (1...200).contains(options.perPage) && options.filter.isEmpty && options.prefix.isEmpty
      && showsEveryNamespace(to: capability)
  }

  /// Whether the requested job has so many allocations that reading them needs a worker thread.
  var isAboutLargeJob: Bool { (try? state.hasMoreAllocations(than: LongList.length, of: jobKey())) ?? false }

  /// Prepares the read of one record. The reply has the record's own modify index: callers use that for check-and-set,
  /// and their blocking queries ignore changes to other records.
  func reading(
    _ indexes: RecordIndexes?, in table: CatalogTable, _ fields: @escaping @Sendable () throws -> EncodedFields
  ) -> PreparedRead {
    PreparedRead(.catalog(table), index: indexes.map { max(1, $0.modify) } ?? state.index(ofCatalog: table), fields)
  }

  func jobKey() throws(WireError) -> JobKey { JobKey(namespace: namespace, id: try field(.jobID)) }

  /// Refuses the request if the region holds data in these tables that is missing from the state.
  func require(_ tables: UnsupportedTables) throws(RequestError) {
    guard state.unsupportedTables.isDisjoint(with: tables) else { throw .unsupported }
  }
}

/// `StateQuery.shows` for the records of a long table: the caller's policies are read once for each namespace.
struct NamespaceCheck {
  private let query: StateQuery
  private let capability: NamespaceCapability
  private var last: (namespace: String, isShown: Bool)?
  private var known: [String: Bool] = [:]

  init(_ query: StateQuery, for capability: NamespaceCapability = .readJob) {
    self.query = query
    self.capability = capability
  }

  mutating func callAsFunction(_ namespace: String) -> Bool {
    if let last, last.namespace == namespace { return last.isShown }
    if let last { known[last.namespace] = last.isShown }
    let isShown = known[namespace] ?? query.shows(namespace, to: capability)
    last = (namespace, isShown)
    return isShown
  }
}

extension RequestError {
  /// Converts any error from decoding or checking a request into the error for its caller.
  init(_ error: any Error) {
    switch error {
    case let error as RequestError: self = error
    case let error as WireError: self = .undecodable(error)
    case let error as NodeIDError: self = .nodeID(error)
    case let error as JobShapeError: self = .invalid(error.text)
    case let error as JobRejection:
      self = error.status == 500 ? .refused(error.text) : .coded(error.status, error.text)
    default: self = .refused("\(error)")
    }
  }

  static func invalid(_ text: String) -> RequestError { .coded(400, text) }
  static func unsupported(_ what: String) -> RequestError {
    .coded(501, "nomadd does not support \(what)")
  }

  /// Several reasons, in the layout of Nomad's errors as recorded in `Tests/Agent/API/Corpus/answers.jsonl`.
  static func list(_ reasons: [String]) -> String {
    "\(reasons.count) error\(reasons.count == 1 ? "" : "s") occurred:\n" + reasons.map { "\t* \($0)\n" }.joined() + "\n"
  }
}
