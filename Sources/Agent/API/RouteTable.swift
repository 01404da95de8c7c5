import ACL
import HTTP
import Wire

/// Every endpoint of the HTTP API. Routing, the check of permissions, `docs/reference/api.md` and the tests of access
/// are made from it. The first path that matches wins, so specific paths must precede more general ones.
enum RouteTable {
  static let groups: [(title: String, routes: [Route])] = [
    ("Jobs", APIRequest.jobListRoutes + APIRequest.jobRoutes),
    ("Allocations", APIRequest.allocationRoutes),
    ("Evaluations", APIRequest.evaluationRoutes),
    ("Deployments", APIRequest.deploymentRoutes),
    ("Scaling", APIRequest.scalingRoutes),
    ("Services", APIRequest.serviceRoutes),
    ("Variables", APIRequest.variableRoutes),
    ("Namespaces", APIRequest.namespaceRoutes),
    ("Node pools", APIRequest.nodePoolRoutes),
    ("Nodes", APIRequest.nodeRoutes),
    ("Clients: tasks, files and logs", APIRequest.clientRoutes),
    ("Volumes", APIRequest.volumeRoutes),
    ("Images", ImageRoutes.all),
    ("Usage", UsageRoutes.all),
    ("The overview", APIRequest.overviewRoutes + LogRoutes.all),
    ("The timeline", TimelineRoutes.all),
    ("The region", APIRequest.clusterRoutes),
    ("The agent", APIRequest.agentRoutes),
    ("Operating the servers", APIRequest.operatorRoutes),
    ("Reboots", RebootRoutes.all),
    ("Root keys", APIRequest.keyringRoutes),
    ("Access control", APIRequest.aclRoutes),
    ("Nomad Enterprise", APIRequest.enterpriseRoutes),
  ]

  static var routes: [Route] { groups.flatMap(\.routes) }

  /// The routes indexed by their second segment, which is always a literal: `job` in `/v1/job/*id`.
  private static let byResource = Dictionary(grouping: routes) { $0.path.segments[1] }

  /// The row for a request; nil for an unknown path. Throws if the path has no row for the verb.
  static func find(_ request: HTTPRequest) throws(APIFailure) -> (route: Route, captures: PathPattern.Captures)? {
    let path = PathPattern.segments(of: request.path)
    guard path.count > 1, let candidates = byResource[path[1]] else { return nil }
    for (position, first) in candidates.enumerated() {
      guard let captures = first.path.captures(in: path) else { continue }
      let route = candidates[position...].first {
        $0.path.segments == first.path.segments && $0.verbs.contains(Route.Verbs(request.method))
          && $0.path.accepts(request.query)
      }
      guard let route else { throw first.wrongMethodFailure }
      return (route, captures)
    }
    return nil
  }

  /// The content of `docs/reference/api.md`.
  static var documentation: String {
    let sections = groups.compactMap { title, routes -> String? in
      let rows = routes.compactMap(\.documentation)
      guard !rows.isEmpty else { return nil }
      return "## \(title)\n\n| request | | needs | answered by |\n|---|---|---|---|\n" + rows.joined()
    }
    return """
      # The HTTP API

      Every endpoint, made from the route table (`Sources/Agent/API/Routes`). Parameters, bodies and errors are Nomad's.
      In a path, `:name` is one segment, and `*id` may contain slashes. The token goes into the header `X-Nomad-Token`,
      or after `Authorization: Bearer`.

      *Needs* is what a caller's token must allow when ACLs are on. Without ACLs, the rows marked † are open only to
      operators: those who know the `operator_token` or, if there is none, call from this host, a server or
      `trusted_networks`.

      \(sections.joined(separator: "\n"))
      """
  }
}

extension Route {
  fileprivate var documentation: String? {
    let who: String
    switch responder {
    case .rpc(let method, _): who = "`\(method.name)`"
    case .stream(let method, _): who = "`\(method.name)`, streaming"
    case .upgrade(let method, _): who = "`\(method.name)`, over a WebSocket"
    case .agent: who = role.map { "this \($0)" } ?? "this agent"
    case .refusal: return nil
    }
    let names: [(Verbs, String)] = [(.get, "GET"), (.put, "PUT"), (.post, "POST"), (.delete, "DELETE")]
    let list = verbs == .any ? "any verb" : names.filter { verbs.contains($0.0) }.map(\.1).joined(separator: ", ")
    return "| \(list) `\(path.text)` | \(help) | \(responder.permission)\(isForOperators ? " †" : "") | \(who) |\n"
  }
}
