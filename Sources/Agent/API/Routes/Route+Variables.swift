import Base
import HTTP

/// Variables: small secrets that tasks read.
extension Route {
  func variable() throws(APIFailure) -> RouteAction {
    let path = segments.dropFirst().joined(separator: "/")
    if path.isEmpty { throw APIFailure("missing variable path", status: 400) }
    switch request.method {
    case .get:
      return try read("Variables.Read", .member("Data", Shapes.variable, .all, missing: "variable not found")) {
        $0.add("Path", path)
      }
    case .put, .post: return try setVariable(path)
    case .delete:
      let index = try checkedIndex()
      return try apply(
        index == nil ? "delete" : "delete-cas", path, index: index ?? 0, isDeletion: true)
    default: throw APIFailure("Invalid method", status: 400)
    }
  }

  /// Returns the value of `cas`; `nil` when the write is unconditional.
  private func checkedIndex() throws(APIFailure) -> UInt64? {
    guard let text = request.query.first("cas"), !text.isEmpty else { return nil }
    guard let index = UInt64(text) else {
      throw APIFailure("can not parse cas: strconv.ParseUint: parsing \(text.goQuoted): invalid syntax", status: 400)
    }
    return index
  }

  private func setVariable(_ path: String) throws(APIFailure) -> RouteAction {
    let body = try RequestBody(request.body, type: "VariableDecrypted")
    let items = try body.strings("Items")
    let operations = ["lock-acquire", "lock-renew", "lock-release"].filter { request.query.first($0) != nil }
    if operations.count > 1 { throw APIFailure("multiple lock operations", status: 400) }
    let index = try checkedIndex()
    if !operations.isEmpty, index != nil { throw APIFailure("CAS can't be used with lock operations", status: 400) }
    if operations.isEmpty, items?.isEmpty != false {
      throw APIFailure("variable missing required Items object", status: 400)
    }
    let given = try body.structure("Lock", type: "VariableDecrypted.Lock", goType: "api.VariableLock")
    let lockID = try given?.string("ID") ?? ""
    if operations == ["lock-renew"] {
      return try write("Variables.RenewLock", .member("VarMeta", Shapes.variable, .none, missing: nil)) {
        $0.add("Path", path)
        $0.add("LockID", lockID)
      }
    }
    var lock: JSONValue = nil
    if let given {
      lock = [
        "ID": .string(lockID), "LockDelay": .integer(try given.duration("LockDelay").nanoseconds),
        "TTL": .integer(try given.duration("TTL").nanoseconds),
      ]
    }
    return try apply(
      operations.first ?? (index == nil ? "set" : "cas"), path, index: index ?? 0,
      namespace: try body.string("Namespace"), items: JSONValue(map: items), lock: lock)
  }

  private func apply(
    _ operation: String, _ path: String, index: UInt64, namespace: String = "", items: JSONValue = nil,
    lock: JSONValue = nil, isDeletion: Bool = false
  ) throws(APIFailure) -> RouteAction {
    try write("Variables.Apply", .variable(isDeletion: isDeletion)) {
      $0.add("Op", operation)
      $0.add(
        "Var",
        [
          "CreateIndex": 0, "CreateTime": 0, "Items": items, "Lock": lock, "ModifyIndex": .unsigned(index),
          "ModifyTime": 0, "Namespace": .string(namespace), "Path": .string(path),
        ] as JSONValue)
    }
  }
}
