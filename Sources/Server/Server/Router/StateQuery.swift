import ACL
import Base
import JobRules
import RPC
import Region
import State
import Wire
import Workload

/// A checked request, with a copy of the state that answers it.
struct StateQuery: Sendable {
  let state: StateStore
  let configuration: ServerConfiguration
  let now: WallTime
  let caller: Caller
  let options: QueryOptions
  let fields: FieldMap

  init(_ request: borrowing Request, _ core: borrowing ServerCore) throws(WireError) {
    (state, configuration, now) = (core.replica.state, core.configuration, core.now.wall)
    (caller, options) = (request.from, request.options)
    fields = try FieldMap(request.body)
  }

  var namespace: String { options.namespace.isEmpty ? "default" : options.namespace }

  /// Whether the request asks about this namespace.
  func covers(_ other: String) -> Bool { namespace == "*" || namespace == other }

  /// Whether a list includes what is in this namespace: it is asked about, and the caller has the capability there.
  func shows(_ other: String, to capability: NamespaceCapability = .readJob) -> Bool {
    covers(other) && caller.rights.allows(capability, in: other)
  }

  /// Whether a list over this many jobs or allocations takes long.
  func isLong(listing count: Int) -> Bool { count > LongList.length || !options.filter.isEmpty && state.hasMuchWork }

  /// One record of a table. It is returned with its own index: callers use that for check-and-set, and their blocking
  /// queries ignore changes to other records.
  func reading(
    _ record: FieldMap?, in table: CatalogTable, _ fields: @escaping @Sendable () throws -> FieldMap
  ) throws -> Reading {
    let index = try record.map { max(1, try $0.unsigned("ModifyIndex")) }
    return Reading(.catalog(table), index: index ?? state.index(ofCatalog: table), fields)
  }

  func jobKey() throws(WireError) -> JobKey { JobKey(namespace: namespace, id: try fields.text("JobID")) }

  /// Refuses the request if the region holds data in these tables that is missing from the state.
  func require(_ tables: ForeignTables) throws(RequestError) {
    guard state.foreignTables.isDisjoint(with: tables) else { throw .unsupported }
  }
}

extension FieldMap {
  /// As the reply to a query.
  func encoded(with meta: QueryMeta) -> [UInt8] {
    var out: [UInt8] = []
    out.packMapHeader(names.count + meta.fieldCount)
    packFields(into: &out)
    meta.encodeFields(into: &out)
    return out
  }

  init(_ name: String, map: FieldMap?) {
    self.init()
    set(name, map: map)
  }

  init(_ name: String, maps: [FieldMap]?, nextToken: String = "") {
    self.init()
    set(name, maps: maps)
    if !nextToken.isEmpty { set("NextToken", nextToken) }
  }

  init<Item>(_ name: String, one: Item?, pack: (Item, inout [UInt8]) -> Void) {
    self.init()
    set(name) { out in if let one { pack(one, &out) } else { out.packNil() } }
  }

  init<Item>(_ name: String, list: [Item], pack: (Item, inout [UInt8]) -> Void) {
    self.init()
    set(name) { out in
      out.packArrayHeader(list.count)
      for one in list { pack(one, &out) }
    }
  }
}

extension RequestError {
  /// For code that both decodes and checks a request.
  init(_ error: any Error) {
    switch error {
    case let error as RequestError: self = error
    case let error as WireError: self = .undecodable(error)
    case let error as NodeIDError: self = .nodeID(error)
    case let error as JobRejection:
      self = .refused(error.status == 500 ? error.text : RPCErrorText.coded(error.status, error.text))
    default: self = .refused("\(error)")
    }
  }

  static func invalid(_ text: String) -> RequestError { .refused(RPCErrorText.coded(400, text)) }
  static func unsupported(_ what: String) -> RequestError {
    .refused(RPCErrorText.coded(501, "nomadd does not support \(what)"))
  }

  /// Several reasons, in the layout that Nomad uses.
  static func list(_ reasons: [String]) -> String {
    "\(reasons.count) error\(reasons.count == 1 ? "" : "s") occurred:\n" + reasons.map { "\t* \($0)\n" }.joined() + "\n"
  }
}

extension String {
  /// Whether this is 1 to 128 ASCII letters, digits and characters of `punctuation`.
  func isName(allowing punctuation: String) -> Bool {
    (1...128).contains(utf8.count)
      && allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || punctuation.contains($0)) }
  }
}
