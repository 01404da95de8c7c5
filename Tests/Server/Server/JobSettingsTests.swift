import Base
import JSON
import JobRules
import State
import Testing
import Wire
import Workload

@testable import Server

@Suite struct JobSettingsTests {
  private let web = JobKey(id: "web")

  @Test(arguments: [3, 9]) func `job_tracked_versions applies to registrations and stops`(count: Int) throws {
    let server = try LoneServer { $0.retention.versions = count }
    for number in 0...9 { try server.run(source: "v\(number)") }
    _ = try server.call(.jobDeregister, ["JobID": "web"])
    #expect(server.state.versions(of: web).count == count)
  }

  @Test func `the diffs of a job's versions are limited in total`() throws {
    let server = try LoneServer { $0.diffBytesMax = 50_000 }
    // Each diff has the old and the new text, and so takes 20 KB.
    let texts = (0..<6).map { String(repeating: "\($0)", count: 10_000) }
    for text in texts.prefix(2) { try server.run(source: text) }
    #expect(try server.call(.jobGetJobVersions, ["JobID": "web", "Diffs": true])["Diffs"]?.array?.count == 1)
    for text in texts.dropFirst(2) { try server.run(source: text) }
    let error = #expect(throws: RPCErrorMessage.self) {
      _ = try server.call(.jobGetJobVersions, ["JobID": "web", "Diffs": true])
    }
    #expect(error?.text.contains("the diffs exceed") == true)
    #expect(try server.call(.jobGetJobVersions, ["JobID": "web"])["Versions"]?.array?.count == 6)
  }

  @Test func `only a job without a priority gets job_default_priority`() throws {
    let server = try LoneServer { $0.admission.defaultPriority = 70 }
    let group: JSONValue = ["Name": "g", "Tasks": [["Name": "t", "Driver": "exec"]]]
    let job: JSONValue = ["ID": "web", "Priority": 50, "TaskGroups": [group]]
    for lacks in [true, false] {
      _ = try server.call(.jobRegister, ["Job": job, "LacksPriority": .bool(lacks)])
      #expect(server.state.job(web)?.priority == (lacks ? 70 : 50))
    }
  }

  @Test(arguments: [false, true]) func `a job cannot name another region than its server's`(isMerged: Bool) throws {
    let server = try LoneServer()
    var request = registration("web", ["Region": "elsewhere"])
    if isMerged {
      _ = try server.call(.jobRegister, registration())
      var stored = try #require(server.state.job(web)).definition
      stored.region = "elsewhere"
      request = ["Job": .object(stored.tree), "NomaddMerged": true]
    }
    _ = try server.call(.jobRegister, request)
    #expect(server.state.job(web)?.definition.region == "global")
  }

  @Test func `a file above job_max_source_size is not kept`() throws {
    let server = try LoneServer { $0.retention.sourceBytesMax = 100 }
    try server.run(source: String(repeating: "x", count: 101))
    #expect(server.state.submission(of: web, version: 0) == nil)
  }
}
