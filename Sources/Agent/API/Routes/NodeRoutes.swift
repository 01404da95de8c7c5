import Base
import HTTP
import Wire

/// Nodes. The operation is taken from the end of the path, as in Nomad, so that an ID may contain anything.
extension APIRequest {
  static let nodeRoutes: [Route] = [
    Route(.get, "/v1/nodes", .rpc(.nodeList, allNodes), "Lists nodes."),
    Route(.get, "/v1/node/*id/allocations", .rpc(.nodeGetAllocations, nodeAllocations), "Lists a node's allocations."),
    Route(
      .write, "/v1/node/*id/eligibility", .rpc(.nodeUpdateEligibility, eligibility),
      "Allows or forbids new allocations on it."),
    Route(.write, "/v1/node/*id/drain", .rpc(.nodeUpdateDrain, drain), "Begins or ends moving its allocations away."),
    Route(.write, "/v1/node/*id/evaluate", .rpc(.nodeEvaluate, changeNode), "Has its jobs planned again."),
    Route(.write, "/v1/node/*id/purge", .rpc(.nodeDeregister, changeNode), "Forgets it."),
    Route(.get, "/v1/node/*id", .rpc(.nodeGetNode, showNode), "Shows a node."),
  ]

  private func allNodes() throws(APIFailure) -> RouteAction { try nodes(inPool: nil) }

  func nodes(inPool pool: String?) throws(APIFailure) -> RouteAction {
    let resources: Bool
    let system: Bool
    do throws(APIFailure) {
      resources = try flag("resources")
      system = try flag("os")
    } catch {
      throw APIFailure("Failed to parse node list fields: " + error.text, status: 400)
    }
    return try list("Nodes", of: Shapes.nodeStub) {
      if let pool { $0.add("Name", pool) }
      guard resources || system else { return }
      $0.group("Fields") {
        $0.add("Resources", resources)
        if system { $0.add("OS", true) }
      }
    }
  }

  private func showNode() throws(APIFailure) -> RouteAction {
    if id.isEmpty { throw APIFailure("missing node ID") }
    return try readNode(.member("Node", Shapes.node, .all, missing: "node not found"))
  }

  private func nodeAllocations() throws(APIFailure) -> RouteAction {
    try readNode(.member("Allocs", .rows(Shapes.embeddedAllocation), .all, missing: nil))
  }

  private func readNode(_ projection: Projection) throws(APIFailure) -> RouteAction {
    try read(projection) {
      $0.add("NodeID", id)
      $0.add("SecretID", "")
    }
  }

  private func changeNode() throws(APIFailure) -> RouteAction {
    try write(.whole(Shapes.nodeUpdate, .index)) { $0.add("NodeID", id) }
  }

  private func eligibility() throws(APIFailure) -> RouteAction {
    let body = try RequestBody(http.body, type: "NodeUpdateEligibilityRequest")
    let eligibility = try body.string("Eligibility")
    let named = try body.string("NodeID")
    return try write(.whole(Shapes.nodeChange, .index)) {
      $0.add("NodeID", named.isEmpty ? id : named)
      $0.add("Eligibility", eligibility)
      $0.add("NodeEvent", JSONValue.null)
      $0.add("UpdatedAt", Int64(0))
    }
  }

  private func drain() throws(APIFailure) -> RouteAction {
    let body = try RequestBody(http.body, type: "NodeUpdateDrainRequest")
    let specification = try body.structure("DrainSpec", type: "DrainSpec.DrainSpec", goType: "api.DrainSpec")
    let deadline = try specification?.integer("Deadline", goType: "time.Duration") ?? 0
    let ignoresSystemJobs = try specification?.bool("IgnoreSystemJobs") ?? false
    let marksEligible = try body.bool("MarkEligible")
    let meta = try body.strings("Meta")
    let named = try body.string("NodeID")
    return try write(.whole(Shapes.nodeChange, .index)) {
      $0.add("NodeID", named.isEmpty ? id : named)
      if specification == nil {
        $0.add("DrainStrategy", JSONValue.null)
      } else {
        $0.group("DrainStrategy") {
          $0.add("Deadline", deadline)
          $0.add("ForceDeadline", GoTime.zero)
          $0.add("IgnoreSystemJobs", ignoresSystemJobs)
          $0.add("StartedAt", GoTime.zero)
        }
      }
      $0.add("MarkEligible", marksEligible)
      $0.add("NodeEvent", JSONValue.null)
      $0.add("UpdatedAt", Int64(0))
      $0.add("Meta", JSONValue(map: meta))
    }
  }
}
