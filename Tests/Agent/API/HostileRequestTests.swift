import Base
import HTTP
import Testing

@testable import API

/// Any host may send anything to the API, and another server may reply with anything.
@Suite struct HostileRequestTests {
  let server = APIMachine(settings: APISettings(region: "global", isServer: true, isClient: true))

  @Test func `the access log keeps little of a waiting request`() throws {
    let request = try HTTPRequest(method: .get, target: "/v1/jobs", headers: [HTTPHeader("X", "y")], body: [1, 2, 3])
    let kept = try #require(request.keptForLog)
    #expect(kept.headers.isEmpty && kept.body.count == 1 && kept.loggedTarget == "/v1/jobs")
    let long = try HTTPRequest(method: .get, target: "/" + String(repeating: "x", count: 2000))
    #expect(long.keptForLog == nil)
  }

  @Test func `a combining mark hides no markup`() {
    #expect("<\u{301}".htmlEscaped == "&lt;\u{301}")
  }

  @Test func `corrupted requests are answered or forwarded`() throws {
    var random = RandomSource(seed: 11)
    for entry in Corpus.lines("requests.jsonl") + Corpus.lines("answers.jsonl") {
      let original = try request(entry["request"]?.string ?? "")
      let body = Array((entry["body"]?.string ?? "").utf8)
      for _ in 0..<20 {
        var request = original
        request.body = body
        for _ in 0..<3 where !request.body.isEmpty {
          request.body[random.below(request.body.count)] = spoiled(&random)
        }
        request.method = [.get, .put, .delete, original.method][random.below(4)]
        _ = server.handle(request)
      }
    }
  }

  /// Often a character that means something in JSON.
  private func spoiled(_ random: inout RandomSource) -> UInt8 {
    let characters = Array(#"{}[]",:0-9eE.ntf\u"#.utf8)
    return random.below(4) == 0 ? UInt8(truncatingIfNeeded: random.next()) : characters[random.below(characters.count)]
  }

  @Test func `corrupted replies still produce a response`() throws {
    var random = RandomSource(seed: 12)
    for entry in Corpus.lines("replies.jsonl") {
      let request = try request("GET " + (entry["path"]?.string ?? ""))
      guard case .call(_, let context) = server.handle(request) else { continue }
      let reply = try Base64.decode(entry["reply"]?.string ?? "")
      for _ in 0..<200 {
        var spoiled = reply
        for _ in 0..<3 { spoiled[random.below(spoiled.count)] = UInt8(truncatingIfNeeded: random.next()) }
        let response = server.response(to: .reply(spoiled), for: context)
        #expect([200, 404, 500].contains(response.status))
      }
    }
  }

  @Test func `a malformed job is refused with the position of the error`() throws {
    for (body, text) in [
      (#"{"Job":5}"#, "json: cannot unmarshal number into Go struct field JobRegisterRequest.Job of type api.Job"),
      (
        #"{"Job":{"ID":"x","TaskGroups":[null]}}"#,
        "json: cannot unmarshal null into Go struct field Job.Job.TaskGroups of type api.TaskGroup"
      ),
      (#"{"Job":{"ID":"x","Payload":"*"}}"#, "illegal base64 data at input byte 0"),
    ] {
      guard case .respond(let response) = server.handle(try request("PUT /v1/jobs " + body)) else {
        Issue.record("\(body) became a call")
        continue
      }
      #expect(response.status == 400)
      #expect(response.text == text)
    }
  }

  @Test(arguments: [
    ("/v1/acl/token/48f37e7b-0000", "/v1/acl/token/REDACTED"), ("/v1/acl/token/self", "/v1/acl/token/self"),
    ("/v1//acl/token/48f37e7b-0000", "/v1/acl/token/REDACTED"),
    ("/v1/v1/acl//token/48f37e7b-0000", "/v1/acl/token/REDACTED"),
    ("http://user:password@host/v1/jobs", "/v1/jobs"), ("/ui/#ott=48f37e7b", "/ui/"),
    ("/v1/acl/tokens?prefix=48f37e7b", "/v1/acl/tokens?prefix=REDACTED"),
    ("/ui/&ott=48f37e7b", "/ui/&REDACTED"), ("/ui/?namespace=a?ott=48f37e7b", "/ui/?namespace=REDACTED"),
    ("/v1/jobs?48f37e7b-0000&stale&c2VjcmV0==", "/v1/jobs?REDACTED&stale&REDACTED"),
  ])
  func `a secret in the wrong place of a target is not logged`(target: String, logged: String) throws {
    #expect(try request("GET " + target).loggedTarget == logged)
  }

  @Test func `no escape brings in an overlong run of marks`() throws {
    let escaped = String(repeating: "%CC%81", count: 513)
    let request = try request("GET /v1/job/a\(escaped)?namespace=\(escaped)")
    let body = try JSONValue(parsing: Array("\"\(String(repeating: "\\u0301", count: 513))\"".utf8))
    for text in [request.path, request.query.first("namespace"), body.string] {
      #expect(text?.unicodeScalars.contains("\u{34F}") == true)
    }
  }
}
