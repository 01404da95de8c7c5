import Base
import HTTP
import Wire

/// Variables: small secrets that tasks read.
extension APIRequest {
  static let variableRoutes: [Route] = [
    Route(.get, "/v1/vars", .rpc(.variablesList, variables), "Lists variables, without their items."),
    Route(refusing: "/v1/var/", with: APIFailure("missing variable path", status: 400)),
    Route(
      .get, "/v1/var/*path", .rpc(.variablesRead, variable), "Shows a variable.",
      otherVerbs: APIFailure("Invalid method", status: 400)),
    Route(.write, "/v1/var/*path?lock-renew", .rpc(.variablesRenewLock, setVariable), "Renews its lock."),
    Route(.write, "/v1/var/*path", .rpc(.variablesApply, setVariable), "Sets it, or acquires or releases its lock."),
    Route(.delete, "/v1/var/*path", .rpc(.variablesApply, deleteVariable), "Deletes it."),
  ]

  private var path: String { self["path"] }

  private func variables() throws(APIFailure) -> RouteAction { try list("Data", of: Shapes.variable) }

  private func variable() throws(APIFailure) -> RouteAction {
    try read(.member("Data", Shapes.variable, .all, missing: "variable not found")) { $0.add("Path", path) }
  }

  private func deleteVariable() throws(APIFailure) -> RouteAction {
    let index = try checkedIndex()
    return try apply(index == nil ? "delete" : "delete-cas", index: index ?? 0, isDeletion: true)
  }

  /// Returns the value of `cas`; `nil` when the write is unconditional.
  private func checkedIndex() throws(APIFailure) -> UInt64? {
    guard let text = query.first("cas"), !text.isEmpty else { return nil }
    guard let index = UInt64(text) else {
      throw APIFailure("can not parse cas: strconv.ParseUint: parsing \(text.goQuoted): invalid syntax", status: 400)
    }
    return index
  }

  private func setVariable() throws(APIFailure) -> RouteAction {
    let body = try RequestBody(http.body, type: "VariableDecrypted")
    let items = try body.strings("Items")
    let operations = ["lock-acquire", "lock-renew", "lock-release"].filter { query.first($0) != nil }
    if operations.count > 1 { throw APIFailure("multiple lock operations", status: 400) }
    let index = try checkedIndex()
    if !operations.isEmpty, index != nil { throw APIFailure("CAS can't be used with lock operations", status: 400) }
    if operations.isEmpty, items?.isEmpty != false {
      throw APIFailure("variable missing required Items object", status: 400)
    }
    let given = try body.structure("Lock", type: "VariableDecrypted.Lock", goType: "api.VariableLock")
    let lockID = try given?.string("ID") ?? ""
    if method == .variablesRenewLock {
      return try write(.member("VarMeta", Shapes.variable, .none, missing: nil)) {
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
      operations.first ?? (index == nil ? "set" : "cas"), index: index ?? 0,
      namespace: try body.string("Namespace"), items: JSONValue(map: items), lock: lock)
  }

  private func apply(
    _ operation: String, index: UInt64, namespace: String = "", items: JSONValue = nil,
    lock: JSONValue = nil, isDeletion: Bool = false
  ) throws(APIFailure) -> RouteAction {
    try write(.variable(isDeletion: isDeletion)) {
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
