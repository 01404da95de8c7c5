import ACL
import Base
import Foundation
import HTTP
import JobRules
import Testing
import Wire

@testable import API

@Suite struct RouteTableTests {
  private static let document = URL(filePath: #filePath).deletingLastPathComponent()
    .appending(path: "../../../docs/reference/api.md")

  @Test func `the documentation matches the route table`() throws {
    let text = RouteTable.documentation
    if ProcessInfo.processInfo.environment["UPDATE"] != nil {
      try text.write(to: Self.document, atomically: true, encoding: .utf8)
    }
    let written = try String(contentsOf: Self.document, encoding: .utf8)
    #expect(written == text, "run UPDATE=1 make test SUITE=API FILTER=RouteTableTests")
  }

  @Test func `no row is hidden by an earlier one`() throws {
    for route in RouteTable.routes {
      for request in try route.examples() {
        let found = try RouteTable.find(request)?.route
        #expect(found?.path.text == route.path.text && found?.verbs == route.verbs, "\(request.target)")
      }
    }
  }

  @Test func `a job ID is refused exactly if its path leads to another row`() throws {
    let prefix = "/v1/job/*id"
    for route in RouteTable.routes where route.path.text.hasPrefix(prefix) {
      let ending = route.path.text.dropFirst(prefix.count)
      for id in ["web\(ending)", "web\(ending)-2", "web\(ending.dropFirst())"] {
        let found = try? RouteTable.find(try request("DELETE /v1/job/" + id))
        #expect((JobPath.problem(withID: id) == nil) == (found?.route.path.text == prefix), "\(id)")
      }
    }
  }

  @Test func `without ACLs a stranger may only read`() {
    let open = RouteTable.routes.filter { !$0.isForOperators && !$0.verbs.contains(.get) && !$0.help.isEmpty }
    // These have a body, and change nothing. ACLs being off is all that those of `/v1/acl` say.
    #expect(
      open.map(\.path.text).filter { !$0.hasPrefix("/v1/acl/") }
        == ["/v1/jobs/parse", "/v1/validate/job", "/v1/search", "/v1/search/fuzzy"])
  }

  @Test(arguments: [
    ("/v1/job/a/b/versions/v/tag", "id=a/b name=v"), ("/v1/job/allocations", "id=allocations"), ("/v1/job/", "id="),
    ("/v1/job/a/%CC%81", "id=a/\u{301}"),
  ])
  func `IDs may contain slashes`(path: String, captures: String) throws {
    let found = try #require(try RouteTable.find(try request("DELETE " + path)))
    #expect(found.captures.map { "\($0.name)=\($0.value)" }.joined(separator: " ") == captures)
  }
}

extension Route {
  /// For each verb, a request that this row must get.
  func examples(headers: [HTTPHeader] = [], query: String = "", body: String = "") throws -> [HTTPRequest] {
    let id = "11111111-2222-4333-8444-555555555555"
    // A refused remainder is longer than any path beside it.
    let filled = path.segments.map { $0 == "*rest" ? "x/x/x/x" : $0.hasPrefix("*") || $0.hasPrefix(":") ? id : $0 }
    let parameters = path.text.split(separator: "?").dropFirst().map(String.init) + (query.isEmpty ? [] : [query])
    let target = "/" + filled.joined(separator: "/") + "?" + parameters.joined(separator: "&")
    return try [HTTPMethod.get, .put, .post, .delete].filter { verbs.contains(Verbs($0)) }.map {
      try HTTPRequest(method: $0, target: target, headers: headers, body: Array(body.utf8))
    }
  }
}
