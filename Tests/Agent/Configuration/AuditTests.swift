import Audit
import Testing

@testable import Configuration

@Suite struct AuditSettingTests {
  private let server = ["--server", "--data-dir=/d"]

  private func sink(_ lines: String) -> String { "audit {\n sink \"file\" {\n\(lines)\n}\n}" }

  @Test func `the audit log is on with ACLs, unless it is turned off`() throws {
    let files = ["", "acl { enabled = true }", "acl { enabled = true }\naudit { enabled = false }", sink("")]
    #expect(try files.map { try accepted($0, server).agent.audit.isEnabled } == [false, true, false, true])
    let configuration = try accepted("audit { enabled = true }", server)
    #expect(configuration.agent.audit.path == "/d/audit/audit.log" && configuration.server.isAudited)
  }

  @Test func `a sink says where the lines go, and no task sees that file`() throws {
    let configuration = try accepted(sink("path = \"/log/a.json\"\nmode = \"0640\"\nrotate_max_files = 0"), server)
    let audit = configuration.agent.audit
    #expect(audit.mode == 0o640 && audit.rotateFiles == 0 && audit.overflowPath == "/log/a-overflow.json")
    #expect(configuration.privatePaths.contains("/log/a.json"))
  }

  @Test(arguments: [
    "delivery_guarantee = \"enforced\"", "type = \"syslog\"", "format = \"text\"", "path = \"audit.log\"",
    "mode = \"rw\"", "rotate_bytes = -1",
  ])
  func `what a sink cannot do is refused by name`(line: String) {
    #expect(refusal(sink(line), server)?.contains("audit.sink.file." + line.prefix { $0 != " " }) == true)
  }

  @Test func `an audit log that would have no file, or two, is refused`() {
    #expect(refusal("audit { enabled = true }", ["--dev"])?.contains("needs a file") == true)
    #expect(refusal("audit {\nsink \"a\" {}\nsink \"b\" {}\n}", server)?.contains("keep one") == true)
  }
}
