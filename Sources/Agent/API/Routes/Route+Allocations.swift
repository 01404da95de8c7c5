import Base
import HTTP

/// Allocations and evaluations.
extension Route {
  /// Rejects a malformed ID; servers only look up IDs of 36 characters.
  func checkID(_ id: String, _ prefix: String) throws(APIFailure) {
    guard id.utf8.count == 36 else { throw try lookupFailure(prefix, "UUID must be 36 characters") }
  }

  /// Rejects a `prefix` that cannot match any ID. Unlike in Nomad, it may have an odd number of digits.
  func checkIDPrefix(_ context: String) throws(APIFailure) {
    let text = request.query.first("prefix") ?? ""
    if text.utf8.count > 36 {
      throw try lookupFailure(context, "Invalid UUID length. UUID have 36 characters; got \(text.utf8.count)")
    }
    guard let byte = text.utf8.first(where: { !"0123456789abcdefABCDEF-".utf8.contains($0) }) else { return }
    let code = (byte < 16 ? "U+000" : "U+00") + String(byte, radix: 16, uppercase: true)
    throw try lookupFailure(context, "Invalid UUID: encoding/hex: invalid byte: \(code) '\(Unicode.Scalar(byte))'")
  }

  /// Worded as if it came from the server doing the lookup.
  private func lookupFailure(_ context: String, _ text: String) throws(APIFailure) -> APIFailure {
    let isLocal = try parameters().region == settings.region && settings.isServer
    return APIFailure("\(isLocal ? "" : "rpc error: ")\(context)index error: \(text)")
  }

  func allocations() throws(APIFailure) -> RouteAction {
    try checkIDPrefix("alloc lookup failed: ")
    let resources = try optionalFlag("resources")
    let states = try optionalFlag("task_states")
    return try list("Alloc.List", "Allocations", of: Shapes.allocationStub) {
      guard resources != nil || states != nil else { return $0.addNil("Fields") }
      $0.add("Fields", ["Resources": .bool(resources ?? false), "TaskStates": .bool(states ?? true)] as JSONValue)
    }
  }

  func allocation() throws(APIFailure) -> RouteAction {
    let id = segments[1]
    guard segments.count > 2 else {
      try require(.get)
      try checkID(id, "alloc lookup failed: ")
      return try read("Alloc.GetAlloc", .member("Alloc", Shapes.allocation, .all, missing: "alloc not found")) {
        $0.add("AllocID", id)
      }
    }
    switch segments.count == 3 ? segments[2] : "" {
    case "stop":
      try requireWrite()
      let skipsDelay = try flag("no_shutdown_delay")
      let reschedules = try flag("reschedule")
      try checkID(id, "alloc lookup failed: ")
      return try write("Alloc.Stop", .whole(Shapes.allocationStop, .index)) {
        $0.add("AllocID", id)
        $0.add("NoShutdownDelay", skipsDelay)
        $0.add("Reschedule", reschedules)
      }
    case "services":
      try require(.get)
      return try read(
        "Alloc.GetServiceRegistrations", .member("Services", .any, .all, missing: "allocation not found")
      ) { $0.add("AllocID", id) }
    case "checks": return try checks(id)
    default: throw APIFailure("resource not found", status: 404)
    }
  }

  /// Health checks, known only to the client that runs them.
  func checks(_ id: String) throws(APIFailure) -> RouteAction {
    try require(.get)
    return try read("ClientAllocations.Checks", .member("Results", .any, .none, missing: nil)) {
      $0.add("AllocID", id)
    }
  }

  // MARK: Evaluations

  func evaluations() throws(APIFailure) -> RouteAction? {
    try checkIDPrefix("eval lookup failed: ")
    if segments == ["evaluations", "count"] {
      try require(.get)
      return try read("Eval.Count", .whole(Shapes.withMeta, .all))
    }
    guard segments.count == 1 else { return nil }
    if request.method == .delete { return try deleteEvaluations() }
    let job = request.query.first("job") ?? ""
    let status = request.query.first("status") ?? ""
    if !job.isEmpty || !status.isEmpty, request.query.first("filter")?.isEmpty == false {
      throw APIFailure("Filter expression cannot be used with other filter parameters", status: 400)
    }
    return try list("Eval.List", "Evaluations", of: Shapes.evaluation) {
      $0.add("FilterJobID", job)
      $0.add("FilterEvalStatus", status)
    }
  }

  private func deleteEvaluations() throws(APIFailure) -> RouteAction {
    let body = try RequestBody(request.body, type: "EvalDeleteRequest")
    let ids = try body.texts("EvalIDs")
    let filter = try body.string("Filter")
    let hasIDs = ids?.isEmpty == false
    if !hasIDs, filter.isEmpty { throw APIFailure("evals must be deleted by either ID or filter", status: 400) }
    if hasIDs, !filter.isEmpty { throw APIFailure("evals cannot be deleted by both ID and filter", status: 400) }
    return try write("Eval.Delete", .whole(.any, .index)) {
      $0.add("EvalIDs") { $0.pack(ids) }
      $0.add("Filter", filter)
    }
  }

  func evaluation() throws(APIFailure) -> RouteAction {
    try require(.get)
    if segments.count == 3, segments[2] == "allocations" {
      try checkID(segments[1], "")
      return try list("Eval.Allocations", "Allocations", of: Shapes.allocationStub) { $0.add("EvalID", segments[1]) }
    }
    let id = segments.dropFirst().joined(separator: "/")
    try checkID(id, "failed to lookup eval: eval lookup failed: ")
    let includesRelated = request.query.first("related") == "true"
    return try read("Eval.GetEval", .member("Eval", Shapes.evaluation, .all, missing: "eval not found")) {
      $0.add("EvalID", id)
      $0.add("IncludeRelated", includesRelated)
    }
  }
}
