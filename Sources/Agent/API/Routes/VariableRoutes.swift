import Base
import HTTP
import Wire
import Workload

/// Variables: small secrets that tasks read.
extension APIRequest {
  static let variableRoutes: [Route] = [
    Route(.get, "/v1/vars", .rpc(.variablesList, variables), "Lists variables, without their items."),
    Route(refusing: "/v1/var/", with: APIFailure("missing variable path", status: 400)),
    Route(
      .get, "/v1/var/*path", .rpc(.variablesRead, variable), "Shows a variable.",
      wrongMethodFailure: APIFailure("Invalid method", status: 400)),
    Route(.write, "/v1/var/*path?lock-renew", .rpc(.variablesRenewLock, setVariable), "Renews its lock."),
    Route(
      .write, "/v1/var/*path?removal", .rpc(.variablesApply, removal),
      "For the removed `application`: `set-aside` keeps it for a week, `bring-back` and `erase` end that for all."),
    Route(.write, "/v1/var/*path", .rpc(.variablesApply, setVariable), "Sets it, or acquires or releases its lock."),
    Route(.delete, "/v1/var/*path", .rpc(.variablesApply, deleteVariable), "Deletes it."),
  ]

  private var path: String { self["path"] }

  private func variables() throws(APIFailure) -> RouteAction { try list(.data, of: Shapes.variable) }

  private func variable() throws(APIFailure) -> RouteAction {
    try read(.member(.data, Shapes.variable, .all, missing: "variable not found"), EncodedFields(.path, path))
  }

  private func deleteVariable() throws(APIFailure) -> RouteAction {
    let index = try checkAndSetIndex()
    return try apply(index == nil ? .delete : .checkedDelete, VariableRecord(), index: index)
  }

  private func removal() throws(APIFailure) -> RouteAction {
    guard let action = query.first("removal").flatMap(RemovalRequest.Action.init) else {
      throw APIFailure("removal is set-aside, bring-back or erase", status: 400)
    }
    let request = RemovalRequest(action, of: query.first("application") ?? "", volumes: query.first("volumes") ?? "")
    return try write(.variable(isDeletion: true), request.change(of: path))
  }

  /// Returns the value of `cas`; `nil` when the write is unconditional.
  private func checkAndSetIndex() throws(APIFailure) -> UInt64? { try value("cas", "can not parse cas", status: 400) }

  private func setVariable() throws(APIFailure) -> RouteAction {
    let body: VariableRecord = try posted(as: "VariableDecrypted")
    let operations = ["lock-acquire", "lock-renew", "lock-release"].filter { query.first($0) != nil }
    if operations.count > 1 { throw APIFailure("multiple lock operations", status: 400) }
    let index = try checkAndSetIndex()
    if !operations.isEmpty, index != nil { throw APIFailure("CAS can't be used with lock operations", status: 400) }
    if operations.isEmpty, body.items?.isEmpty != false {
      throw APIFailure("variable missing required Items object", status: 400)
    }
    guard method == .variablesRenewLock else {
      let operation = operations.first.flatMap(VariableOperation.init) ?? (index == nil ? .set : .checkedSet)
      return try apply(operation, body, index: index)
    }
    var request = LockRenewal()
    request.path = path
    request.lockID = body.lock?.id ?? ""
    return try write(.member(.varMeta, Shapes.variable, .none, missing: nil), request)
  }

  private func apply(
    _ operation: VariableOperation, _ posted: VariableRecord, index: UInt64?
  ) throws(APIFailure) -> RouteAction {
    var request = VariableChange()
    var variable = VariableRecord(ScopedName(path, in: posted.key.namespace))
    variable.items = posted.items
    variable.lock = posted.lock
    variable.indexes.modify = index ?? 0
    request.operation = operation.rawValue
    request.variable = variable
    return try write(.variable(isDeletion: operation.deletes), request)
  }
}
