import HTTP
import Testing

@testable import API

@Suite struct JobFileCallTests {
  let server = APIMachine(settings: APISettings(region: "global", isServer: true, isClient: false))

  @Test func `a job file is parsed by the shell and completed here`() throws {
    for (isCanonical, priority) in [(false, JSONValue.null), (true, 50)] {
      let body = #"{"JobHCL":"job","Variables":"a = 1","Canonicalize":\#(isCanonical)}"#
      guard case .call(.parseJob(let file), let context) = server.handle(try request("POST /v1/jobs/parse " + body))
      else {
        Issue.record("expected a parseJob call")
        return
      }
      #expect(file == APIJobFile(source: Array("job".utf8), variables: Array("a = 1".utf8)))
      let job = JSONObject(members: [.init(name: "ID", value: "x"), .init(name: "Priority", value: nil)])
      let response = server.response(to: .parsedJob(job), for: context)
      #expect(response.status == 200)
      #expect(try JSONValue(parsing: response.body)["Priority"] == priority)
    }
  }

  @Test func `allocation files are streamed`() throws {
    func stream(_ line: String) throws -> APIStream? {
      let id = "48f37e7b-474b-6b28-1f65-17cab3dfe365"
      let line = line.split(separator: "ID", maxSplits: 1).joined(separator: id)
      guard case .call(.stream(let stream), _) = server.handle(try request(line)) else { return nil }
      return stream
    }
    let logs = try #require(try stream("GET /v1/client/fs/logs/ID?task=t&type=stdout&follow=true&offset=5&origin=end"))
    let fields = try JSONValue(parsing: Array(try describe(logs.request).utf8))
    #expect(logs.method == .fileSystemLogs && fields["PlainText"] == nil)
    #expect(fields["Follow"] == true && fields["Offset"] == 5 && fields["Origin"] == "end")
    let file = try #require(try stream("GET /v1/client/fs/cat/ID?path=a"))
    #expect(try file.method == .fileSystemStream && describe(file.request).contains(#""PlainText":true"#))
    guard case .body(let logHeaders, .httpStatus) = logs.form, case .body(let fileHeaders, .asContent) = file.form
    else {
      Issue.record("\(logs.form), \(file.form)")
      return
    }
    #expect(logHeaders.first(named: "content-type") == "application/json")
    #expect(fileHeaders.first(named: "content-security-policy")?.contains("sandbox") == true)
  }
}
