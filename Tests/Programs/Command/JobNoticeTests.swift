import HTTP
import Testing

@testable import nomad

@Suite struct JobNoticeTests {
  @Test(arguments: [("dead", Int64(0), "dead (failed)"), ("dead", 1, "dead"), ("pending", 0, "pending")])
  func `a run has failed unless another attempt succeeds or may follow`(status: String, complete: Int64, text: String) {
    let summary: JSONValue = ["Summary": ["main": ["Failed": 1, "Complete": .integer(complete)]]]
    #expect(jobStatus(JobView(json: ["ParentID": "dump", "Status": .string(status), "JobSummary": summary])) == text)
  }

  @Test(arguments: [("service", 1, true), ("service", 2, false), ("batch", 1, false)])
  func `a restart warns of an only instance`(type: String, count: Int, warns: Bool) {
    let allocations = (0..<count).map { number -> JSONValue in
      [
        "ID": .string("a\(number)"), "TaskGroup": "main", "JobType": .string(type), "DesiredStatus": "run",
        "ClientStatus": "running",
      ]
    }
    let agent = ScriptedAgent([
      "/v1/jobs?per_page=20&prefix=web": [["ID": "web", "Namespace": "default"]],
      "/v1/job/web/allocations?all=true": .array(allocations),
    ])
    // The command ends before its first restart, by which time it must have warned.
    agent.refused = ["/v1/job/web/deployments"]
    agent.run("job restart -yes -batch-size=2 web")
    #expect(agent.output.contains("Restarting \(count) allocation"))
    #expect(agent.errors.contains("only one running instance") == warns)
  }
}
