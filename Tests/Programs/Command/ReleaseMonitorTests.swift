import HTTP
import Testing

@testable import nomad

/// Follows releases through `var set`, which restarts the group `web`, and so makes version 1.
@Suite struct ReleaseMonitorTests {
  private static func job(_ version: Int64) -> JSONValue {
    let secrets: JSONValue = [["Name": "job", "Provider": "nomad", "Path": "p"]]
    let groups = [("web", "MAIL__2"), ("db", "MAIL_TO")].map { name, item -> JSONValue in
      let task: JSONValue = ["Name": .string(name), "Secrets": secrets, "Env": ["A": .string("${secret.job.\(item)}")]]
      return ["Name": .string(name), "Count": 1, "Tasks": [task]]
    }
    return [
      "ID": "app", "Version": .integer(version), "JobModifyIndex": .integer(20 * version), "TaskGroups": .array(groups),
    ]
  }

  private static func instance(_ group: String, _ version: Int64, crashes: Bool = false) -> JSONValue {
    let crashed: JSONValue = ["StartedAt": "2026-01-01T00:00:00Z", "Events": [["Type": "Terminated", "ExitCode": 3]]]
    return [
      "ID": "a", "TaskGroup": .string(group), "JobVersion": .integer(version), "DesiredStatus": "run",
      "ClientStatus": crashes ? "failed" : "running", "CreateIndex": .integer(20 * version + 1),
      "DeploymentStatus": ["Healthy": .bool(!crashes)], "TaskStates": crashes ? ["web": crashed] : [:],
    ]
  }

  /// After the restart, the job has a deployment with each status, from version 1 on, and these instances.
  private func agent(_ statuses: [String], _ instances: [JSONValue], outages: Int = 0) -> ScriptedAgent {
    let deployments = statuses.enumerated().map { index, status -> JSONValue in
      [
        "JobVersion": .integer(Int64(index + 1)), "Status": .string(status),
        "TaskGroups": ["web": ["AutoRevert": true]],
      ]
    }
    let agent = ScriptedAgent([
      "/v1/var/p": ["Path": "p", "ModifyIndex": 5, "Items": ["MAIL": "a", "MAIL__2": "b", "MAIL_TO": "c"]],
      "/v1/var/p?cas=5": ["Path": "p", "ModifyIndex": 10], "/v1/evaluation/e": ["CreateIndex": 20],
      "/v1/job/app/rolling-restart?group=web": ["EvalID": "e"],
    ])
    agent.answers["/v1/job/app"] = Self.job(Int64(statuses.count))
    agent.answers["/v1/job/app/versions"] = ["Versions": [Self.job(2), Self.job(1)]]
    agent.answers["/v1/job/app/deployments"] = .array(deployments)
    agent.answers["/v1/job/app/allocations"] = [Self.instance("web", 0), Self.instance("db", 0)]
    var outages = outages
    agent.respond = { [unowned agent] request in
      func reply(_ text: String) -> HTTPResponse { HTTPResponse(status: 200, headers: [], body: Array(text.utf8)) }
      if request.target.hasPrefix("/v1/jobs?") { return reply(#"[{"ID": "app"}]"#) }
      if request.target.contains("type=stderr") { return reply("\u{1B}[31mfatal: no mail\u{1B}[0m\n") }
      guard request.target.contains("/deployments") else { return nil }
      agent.answers["/v1/job/app/allocations"] = .array(instances)
      outages -= 1
      return outages < 0 ? nil : HTTPResponse(status: 502)
    }
    return agent
  }

  @Test func `one item changes, only its readers restart, and a lost connection is ridden out`() {
    let agent = agent(["successful"], [Self.instance("web", 1), Self.instance("db", 1)], outages: 1)
    #expect(agent.run("var set p MAIL=new") == 0 && agent.output.hasSuffix("Version 1 is running.\n"))
    let items: JSONValue = ["MAIL": "new", "MAIL__2": "new", "MAIL_TO": "c"]
    #expect(agent.writes.first?.body["Items"]?.sorted == items.sorted)
    #expect(agent.writes.last?.target == "/v1/job/app/rolling-restart?group=web")
    #expect(agent.run("var set p MAIL=") == 1 && agent.writes.isEmpty)
  }

  @Test(arguments: ["successful", "failed"]) func `a crash is a failure, whatever the deployment says`(status: String) {
    let agent = agent([status], [Self.instance("web", 1, crashes: true), Self.instance("db", 1)])
    #expect(agent.run("var set p MAIL=new") == 1 && agent.errors.contains("  | fatal: no mail\n"))
    #expect(agent.errors.contains("failed (web: exited with code 3). Now web is down, db runs version 1.\n"))
    #expect(agent.errors.hasSuffix("To undo it, set the former one.\n"))
  }

  @Test(arguments: [true, false]) func `a revert is reported only if it has worked`(works: Bool) {
    let web = [Self.instance("web", 1, crashes: true), Self.instance("web", 2, crashes: !works)]
    let agent = agent(["failed", works ? "successful" : "failed"], web + [Self.instance("db", 2)])
    #expect(agent.run("var set p MAIL=new") == 1)
    #expect(agent.errors.contains(works ? "runs again, as version 2.\n" : "web is down, db runs version 2.\n"))
  }

  @Test func `a version that has become healthy after its deployment failed runs`() {
    #expect(agent(["failed"], [Self.instance("web", 1), Self.instance("db", 1)]).run("var set p MAIL=new") == 0)
    #expect(agent(["failed"], [Self.instance("web", 0), Self.instance("db", 1)]).run("var set p MAIL=new") == 1)
  }

  @Test func `another version's success is not this one's`() {
    let agent = agent(["cancelled", "successful"], [Self.instance("web", 2), Self.instance("db", 2)])
    #expect(agent.run("var set p MAIL=new") == 1 && agent.errors.contains("replaced by version 2"))
  }
}
