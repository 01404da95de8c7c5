import ACL
import Base
import HTTP
import Testing

@testable import API

/// Web pages and untrusted hosts are kept out, without affecting programs.
@Suite struct AccessTests {
  private func ask(
    _ line: String, _ headers: [(String, String)] = [], from host: IPAddress = .loopback, token: String = ""
  ) throws -> (status: Int, text: String)? {
    var settings = serverSettings
    settings.hosts = ["nomad.example"]
    settings.ownNames = ["server1"]
    settings.operatorToken = token
    settings.trustedNetworks = [try #require(IPNetwork("10.1.0.0/16"))]
    var request = try request(line, headers: headers.map { HTTPHeader($0.0, $0.1) })
    request.remote = SocketAddress(host, port: 40_000)
    guard case .respond(let response) = APIMachine(settings: settings).handle(request) else { return nil }
    return (response.status, response.text)
  }

  private static let changes = [
    "POST /v1/agent/join?address=10.0.0.9", "POST /v1/agent/force-leave?node=a", "POST /v1/agent/reload",
    "POST /v1/agent/leave?force=true", "PUT /v1/operator/snapshot x", "POST /v1/system/gc",
    "POST /v1/agent/test-alert",
    "DELETE /v1/operator/raft/peer?id=a", #"POST /v1/node/a/eligibility {"Eligibility":"ineligible"}"#,
  ]

  @Test(arguments: changes)
  func `web pages cannot change anything`(line: String) throws {
    let page = [("Host", "127.0.0.1:4646"), ("Content-Type", "text/plain"), ("Accept-Language", "en")]
    for headers in [
      [("Origin", "https://evil.example"), ("Sec-Fetch-Site", "cross-site")], [("Origin", "https://evil.example")],
      [("Sec-Fetch-Site", "cross-site")], [("Sec-Fetch-Site", "same-site")], [("Origin", "null")],
      [("Origin", "http://127.0.0.1:8080")], [("Origin", "http://server1:8080")],
    ] {
      #expect(try ask(line, page + headers)?.status == 403, "\(headers)")
    }
    // DNS rebinding: the attacker's own name resolves to this agent, so that the origin matches.
    let rebound = [("Host", "evil.example:4646"), ("Origin", "http://evil.example:4646"), ("Accept-Language", "en")]
    #expect(try ask(line, rebound)?.status == 403)
  }

  @Test func `the host of an origin ends at a slash before a combining mark`() throws {
    let headers = [("Host", "127.0.0.1:4646"), ("Referer", "http://127.0.0.1:4646/\u{301}")]
    #expect(try ask("GET /v1/agent/keyring/list", headers) == nil)
  }

  @Test func `a page with another scheme is another origin`() throws {
    func isRefused(_ scheme: String, _ host: String, _ more: (String, String)...) throws -> Bool {
      try ask("POST /v1/system/gc", [("Host", host), ("Origin", "\(scheme)://\(host)")] + more)?.status == 403
    }
    #expect(try isRefused("https", "server1"))
    #expect(try isRefused("ftp", "nomad.example"))
    #expect(try isRefused("http", "nomad.example", ("X-Forwarded-Proto", "https")))
    #expect(try isRefused("http", "nomad.example", ("Sec-Fetch-Site", "cross-site")))
    #expect(try !isRefused("http", "nomad.example"))
    // Behind a proxy that ends TLS.
    #expect(try !isRefused("https", "nomad.example"))
    #expect(try !isRefused("https", "server1", ("X-Forwarded-Proto", "https")))
    #expect(try !isRefused("https", "server1", ("Sec-Fetch-Site", "same-origin")))
  }

  @Test(arguments: ["/v1/client/allocation/48f37e7b-474b-6b28-1f65-17cab3dfe365/restart", "/v1/vars"])
  func `a GET that changes or reveals something is for operators only`(path: String) throws {
    #expect(try ask("GET " + path) == nil)
    #expect(try ask("GET " + path, from: .v4(0x0A02_0001))?.status == 403)
    #expect(try ask("GET " + path, [("Sec-Fetch-Site", "cross-site")])?.status == 403)
  }

  @Test(arguments: ["/v1/client/allocation/48f37e7b-474b-6b28-1f65-17cab3dfe365/restart", "/v1/client/gc?node_id=a"])
  func `a browser's GET changes nothing`(path: String) throws {
    for site in ["none", "same-origin"] {
      let headers = [("Host", "server1:4646"), ("Sec-Fetch-Site", site)]
      #expect(try ask("GET " + path, headers)?.status == 403)
      #expect(try ask("POST " + path, headers) == nil)
    }
  }

  @Test func `no overview is begun for a query that servers refuse unchecked`() throws {
    var settings = serverSettings
    settings.hasACLs = true
    let api = APIMachine(settings: settings)
    let long = String(repeating: "a", count: 70_000)
    let cases: [(region: String, token: String, expected: Int?)] = [
      ("a", "a", nil), (long, "a", 400), ("a", long, 403),
    ]
    for (region, token, expected) in cases {
      let asked = try request("GET /v1/overview?region=\(region)")
      #expect(status(of: api.handle(asked, from: Sender(asked, handshake: token))) == expected)
    }
  }

  @Test(arguments: ["PUT /v1/jobs", "PUT /v1/var/a", "POST /v1/acl/login"])
  func `no large body is parsed before its sender is known`(line: String) throws {
    var settings = serverSettings
    settings.hasACLs = true
    let api = APIMachine(settings: settings)
    var request = try request(line)
    // If it were read, it would be refused with 400.
    request.body = Array(repeating: UInt8(ascii: "x"), count: 1 << 20)
    var sender = Sender(request)
    guard case .identify = api.handle(request, from: sender) else { throw APIFailure("the body was read") }
    sender.caller = Caller(address: .loopback, identity: .anonymous, rights: .none)
    #expect(status(of: api.handle(request, from: sender)) == 403)
    for (element, expected) in [(" null,", 403), (#""a": null,"#, 400)] {
      request.body = Array(("[" + String(repeating: element, count: 2049)).utf8)
      #expect(status(of: api.handle(request, from: sender)) == expected)
    }
    let braces = [UInt8](repeating: UInt8(ascii: "{"), count: 2049)
    // The first string is still open at the braces, and the second is closed.
    request.body = Array(#"["\""#.utf8) + braces
    #expect(status(of: api.handle(request, from: sender)) == 400)
    request.body = Array(#"["\\","#.utf8) + braces
    #expect(status(of: api.handle(request, from: sender)) == 403)
    sender.caller = Caller(address: .loopback, identity: .token(accessorID: "a"), rights: .management)
    #expect(status(of: api.handle(request, from: sender)) == 400)
  }

  @Test(arguments: ["PUT /v1/jobs", "PUT /v1/job/a", "PUT /v1/job/a/plan", "PUT /v1/validate/job"], [128, 129])
  func `an overlong namespace is not copied into a job`(line: String, length: Int) throws {
    let api = APIMachine(settings: serverSettings)
    let name = String(repeating: "n", count: length)
    let expected: Int? = length > 128 ? 400 : nil
    for (inQuery, inBody) in [(name, ""), ("", name)] {
      var posted = try request("\(line)?namespace=\(inQuery)")
      posted.body = Array(#"{"Namespace":"\#(inBody)","Job":{"ID":"a"}}"#.utf8)
      #expect(status(of: api.handle(posted, from: Sender(posted))) == expected)
    }
  }

  private func status(of outcome: APIOutcome) -> Int? {
    if case .respond(let response) = outcome { response.status } else { nil }
  }

  @Test(arguments: [
    ("198.51.100.7", true), ("2001:db8::7", true), ("203.0.113.7", false), ("10.2.0.1", false), ("::1", false),
  ])
  func `with ACLs the metrics need a token only from the internet`(host: String, needsToken: Bool) throws {
    var settings = serverSettings
    settings.hasACLs = true
    settings.trustedNetworks = [try #require(IPNetwork("203.0.113.0/24"))]
    var request = try request("GET /v1/metrics")
    request.remote = SocketAddress(try #require(IPAddress(host)), port: 40_000)
    let isAsked = if case .identify = APIMachine(settings: settings).handle(request) { true } else { false }
    #expect(isAsked == needsToken)
  }

  @Test func `DNS rebinding cannot read anything`() throws {
    let answer = try ask("GET /v1/nodes", [("Host", "evil.example:4646"), ("Accept-Language", "en")])
    #expect(answer?.status == 403)
    #expect(answer?.text.contains("http_api_hosts") == true)
    for host in ["127.0.0.1:4646", "[::1]:4646", "localhost:4646", "Server1:4646", "nomad.example"] {
      #expect(try ask("GET /v1/nodes", [("Host", host), ("Accept-Language", "en")]) == nil, "\(host)")
    }
  }

  @Test(arguments: changes)
  func `programs and the agent's own pages are unaffected`(line: String) throws {
    for (host, agent) in [
      ("127.0.0.1:4646", "Go-http-client/1.1"), ("nomad.service.consul:4646", "python-requests/2.31"),
      ("balancer.corp", "curl/8.5"),
    ] {
      #expect((try ask(line, [("Host", host), ("User-Agent", agent), ("Accept-Encoding", "gzip")]))?.status != 403)
    }
    // The agent's own pages, and those of a configured host.
    for origin in ["http://127.0.0.1:4646", "https://nomad.example"] {
      let headers = [("Host", "127.0.0.1:4646"), ("Origin", origin), ("Accept-Language", "en")]
      #expect((try ask(line, headers))?.status != 403)
    }
  }

  @Test(arguments: [
    "PUT /v1/agent/leave", "PUT /v1/agent/reload", #"PUT /v1/agent/keyring/use {"Key":"AAAA"}"#,
    "PUT /v1/operator/snapshot x", "GET /v1/operator/snapshot", "DELETE /v1/operator/raft/peer?id=a",
    "PUT /v1/agent/detach?from=west", "PUT /v1/agent/force-leave?node=a", "PUT /v1/agent/join?address=a",
    "PUT /v1/system/gc", "DELETE /v1/job/web", "PUT /v1/operator/raft/transfer-leadership?id=a",
  ])
  func `only operators may do what can harm a region`(line: String) throws {
    let stranger = IPAddress.v4(0x0A02_0001)
    #expect(try ask(line, from: stranger)?.status == 403)
    #expect(try ask(line, from: stranger)?.text.contains("operator_token") == true)
    for host in ["127.0.0.1", "10.1.2.3", "::1"] {
      #expect(try ask(line, from: try #require(IPAddress(host))) == nil, "\(host)")
    }
    #expect(try ask(line, token: "secret")?.status == 403)
    #expect(try ask(line, [("X-Nomad-Token", "secreT")], token: "secret")?.status == 403)
    #expect(try ask(line, [("X-Nomad-Token", "secret")], from: stranger, token: "secret") == nil)
    #expect(try ask("GET /v1/nodes", from: stranger, token: "secret") == nil)
  }

  @Test(arguments: [
    "agent/join?address=a", "agent/force-leave?node=a", "agent/leave", "agent/reload", "agent/detach?from=a",
    #"agent/keyring/install {"Key":"AAAA"}"#, #"agent/keyring/use {"Key":"AAAA"}"#,
    #"agent/keyring/remove {"Key":"AAAA"}"#, "operator/raft/peer?id=a", "operator/raft/transfer-leadership?id=a",
    "system/gc", "system/reconcile/summaries", "node/a/evaluate", "node/a/purge",
    #"node/a/drain {"DrainSpec":null}"#, #"node/a/eligibility {"Eligibility":"eligible"}"#,
  ])
  func `a GET never changes anything`(path: String) throws {
    let status = try #require(try ask("GET /v1/" + path)).status
    #expect(status == 405 || status == 404)
  }

  @Test(arguments: ["join?address=a", "bootstrap"], [true, false])
  func `a refusal to form a cluster names the way that needs no token`(path: String, isLeaderless: Bool) throws {
    var settings = serverSettings
    settings.hasACLs = true
    let request = try request("PUT /v1/agent/" + path)
    var sender = Sender(request)
    sender.caller = Caller(address: .loopback, identity: .anonymous, rights: .none)
    sender.isLeaderless = isLeaderless
    guard case .respond(let response) = APIMachine(settings: settings).handle(request, from: sender) else {
      throw APIFailure("it was allowed")
    }
    #expect(response.status == 403 && Denial.isEntireDenial(response.text))
    #expect(response.text.contains("retry_join") == isLeaderless)
  }

  @Test func `an untrusted host cannot run a command in a task`() throws {
    let line = "GET /v1/client/allocation/11111111-2222-4333-8444-555555555555/exec"
    let headers = [("Upgrade", "websocket"), ("Sec-WebSocket-Key", "AAAA")]
    #expect(try ask(line, headers, from: .v4(0x0A02_0001))?.status == 403)
    #expect(try ask(line, headers, token: "secret")?.status == 403)
    #expect(try ask(line, headers)?.status != 403)
  }

  @Test func `a WebSocket may bring its token in the first message`() throws {
    var settings = serverSettings
    settings.operatorToken = "secret"
    let api = APIMachine(settings: settings)
    let request = try request(
      "GET /v1/client/allocation/11111111-2222-4333-8444-555555555555/exec?ws_handshake=true",
      headers: [HTTPHeader("Upgrade", "websocket"), HTTPHeader("Sec-WebSocket-Key", "AAAA")])
    func outcome(_ message: String) throws -> APIOutcome {
      api.handle(request, from: Sender(request, handshake: try ExecMessage.token(inHandshake: Array(message.utf8))))
    }
    guard case .awaitHandshake = api.handle(request),
      case .call(.stream(let stream), _) = try outcome(#"{"version":1,"auth_token":"secret"}"#),
      case .respond(let refusal) = try outcome(#"{"version":1,"auth_token":"other"}"#)
    else {
      Issue.record("wrong outcomes")
      return
    }
    #expect(try describe(stream.request).contains(#""AuthToken":"secret""#) && refusal.status == 403)
    #expect(throws: APIFailure.self) { try outcome(#"{"stdin":{"close":true}}"#) }
    let padded = #"{"version":1,"auth_token":"secret"}"# + String(repeating: " ", count: 32 << 10)
    #expect(throws: APIFailure.self) { try outcome(padded) }
  }

  @Test(arguments: [
    (["X-Nomad-Token": " a\t"], "a"), (["Authorization": "bEaReR  b"], "b"), (["Authorization": "Basic YTpi"], ""),
    (["X-Nomad-Token": "a", "Authorization": "Bearer b"], "a"),
    (["X-Nomad-Token": "", "Authorization": "Bearer b"], "b"),
  ])
  func `the token is read as Nomad reads it`(headers: [String: String], token: String) throws {
    #expect(Sender(try request("GET /v1/jobs?token=c", headers: headers.map { HTTPHeader($0, $1) })).token == token)
  }

  @Test func `a foreign page cannot list the gossip keys`() throws {
    let line = "GET /v1/agent/keyring/list"
    for header in [("Origin", "https://a.example"), ("Sec-Fetch-Site", "cross-site"), ("Referer", "http://a.example/")]
    {
      #expect(try ask(line, [("Host", "127.0.0.1:4646"), header])?.status == 403, "\(header)")
    }
    #expect(try ask(line, [("Host", "127.0.0.1:4646"), ("Referer", "http://127.0.0.1:4646/ui/")]) == nil)
  }

  @Test func `the operator token may be a bearer token`() throws {
    #expect(try ask("PUT /v1/system/gc", [("Authorization", "Bearer secret")], token: "secret") == nil)
    #expect(try ask("PUT /v1/system/gc", [("Authorization", "Bearer other")], token: "secret")?.status == 403)
  }

  @Test func `libraries that send some of a browser's headers may use any host name`() throws {
    let line = "GET /v1/client/allocation/11111111-2222-4333-8444-555555555555/exec"
    let socket = [("Host", "corp.test:4646"), ("Origin", "http://corp.test:4646"), ("Sec-WebSocket-Key", "AAAA")]
    #expect(try ask(line, socket)?.status != 403)
    #expect(try ask(line, socket + [("User-Agent", "Mozilla/5.0")])?.status == 403)
    #expect(try ask(line, socket + [("Accept-Language", "en")])?.status == 403)
    let fetch = [("Host", "corp.test:4646"), ("Accept-Language", "*"), ("Sec-Fetch-Mode", "cors")]
    #expect(try ask("GET /v1/nodes", fetch) == nil)
    #expect(try ask("GET /v1/nodes", fetch + [("Sec-Fetch-Site", "same-origin")])?.status == 403)
  }

  @Test func `gossip keys are shown only to the local machine`() throws {
    func maySee(_ host: IPAddress, token: String = "", _ headers: [HTTPHeader] = []) throws -> Bool? {
      var settings = serverSettings
      settings.operatorToken = token
      var request = try request("GET /v1/agent/keyring/list", headers: headers)
      request.remote = SocketAddress(host, port: 1)
      guard case .call(_, let context) = APIMachine(settings: settings).handle(request) else { return nil }
      return context.mayShowKeys
    }
    #expect(try maySee(.loopback) == true)
    #expect(try maySee(.v4(0x0A00_0001)) == false)
    #expect(try maySee(.v4(0x0A00_0001), token: "t", [HTTPHeader("x-nomad-token", "t")]) == true)
    #expect(try maySee(.loopback, token: "t") == false)
  }
}
