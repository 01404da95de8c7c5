import Base
import RPC
import Region
import State
import Wire
import Workload

/// A decoded request, with the state that answers it.
struct CatalogQuery {
  let state: StateStore
  let options: QueryOptions
  let fields: FieldMap

  init(_ request: borrowing Request, _ state: StateStore) throws(WireError) {
    self.state = state
    options = request.options
    fields = try FieldMap(request.body)
  }

  var namespace: String { options.namespace.isEmpty ? "default" : options.namespace }

  func covers(_ other: String) -> Bool { namespace == "*" || namespace == other }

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
}

extension RequestError {
  /// For code that both decodes and checks a request.
  init(_ error: any Error) {
    switch error {
    case let error as RequestError: self = error
    case let error as WireError: self = .undecodable(error)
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
