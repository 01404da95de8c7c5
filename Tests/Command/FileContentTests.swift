import Testing

@testable import nomad

@Suite struct FileContentTests {
  @Test func `a refusal does not pass for the content of its file`() throws {
    let body = Array("Reading secret file prohibited: web/secrets/key".utf8)
    #expect(throws: ClientError.self) { try FilesCommand.content(body, of: "web/secrets/key") }
    #expect(try FilesCommand.content(body, of: "alloc/logs/web.stderr.0") == body)
  }
}
