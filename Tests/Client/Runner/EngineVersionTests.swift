import HTTP
import Testing

@testable import Runner

/// The answers are those of `daemon/server/middleware/version.go` and `api/docs/CHANGELOG.md` in Docker 29.7.2.
@Suite struct EngineVersionTests {
  private func answer(_ status: Int, _ version: String, more: [HTTPHeader] = []) -> HTTPResponse {
    HTTPResponse(status: status, headers: [HTTPHeader("api-version", version)] + more, body: [])
  }

  @Test(arguments: [(200, "1.55", "/v1.51"), (400, "1.41", "/v1.41"), (400, "1.70", "/v1.70"), (400, "1 x", "")])
  func `the tested version is used, or else the engine's own`(status: Int, version: String, prefix: String) {
    #expect(EngineVersion(answer: answer(status, version)).prefix == prefix)
    #expect(EngineVersion(answer: answer(status, version, more: [HTTPHeader("libpod-api-version", "5")])).prefix == "")
  }

  @Test func `an engine that was replaced is asked again`() {
    let known = EngineVersion(answer: answer(400, "1.41"))
    let refusal = HTTPRequestFailure(status: 400, text: "client version 1.41 is too old")
    #expect(known.isOutdated(by: .failure(refusal)) && refusal.isTransient)
    #expect(known.isOutdated(by: .success(answer(200, "1.51"))) && !known.isOutdated(by: .success(answer(200, "1.41"))))
  }

  @Test func `a failed pull is noticed without the deprecated field`() {
    var progress = PullProgress()
    progress.take(Array((#"{"errorDetail":{"message":"denied"}}"# + "\n").utf8))
    #expect(progress.error == "denied")
  }
}
