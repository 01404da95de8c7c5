import HTTP
import Testing

@testable import nomad

@Suite struct OutcomeTests {
  /// Version n of the job has the index 10 n. The evaluation is of version 2, and names a successful deployment.
  private func agent(deployed: Int64, placed: Int64, count: Int64 = 1) -> ScriptedAgent {
    let deployment: JSONValue = [
      "ID": "d", "Status": "successful", "JobVersion": .integer(deployed),
      "JobSpecModifyIndex": .integer(deployed * 10),
    ]
    let groups: JSONValue = [["Count": .integer(count)]]
    let versions = [3, 2, 1].map { (number: Int64) -> JSONValue in
      ["Version": .integer(number), "JobModifyIndex": .integer(number * 10), "TaskGroups": groups]
    }
    let evaluation: JSONValue = [
      "JobID": "web", "Type": "system", "TriggeredBy": "job-register", "Status": "complete", "DeploymentID": "d",
      "JobModifyIndex": 21, "CreateIndex": 22,
      "PlanAnnotations": ["DesiredTGUpdates": ["g": ["Place": .integer(placed), "Stop": 2]]],
    ]
    return ScriptedAgent([
      "/v1/jobs?per_page=20&prefix=web": [["ID": "web"]], "/v1/job/web/evaluate": ["EvalID": "e"],
      "/v1/evaluation/e?related=true": evaluation, "/v1/job/web/versions": ["Versions": .array(versions)],
      "/v1/deployment/d": deployment, "/v1/deployment/d?stale=": deployment,
    ])
  }

  @Test(arguments: [1, 2, 3]) func `only the deployment of the evaluated version is shown`(deployed: Int64) {
    let agent = agent(deployed: deployed, placed: 1)
    #expect(agent.run("job eval web") == (deployed == 3 ? 1 : 0))
    #expect(agent.output.contains("successful") == (deployed == 2))
  }

  @Test func `a system job that runs nowhere is a failure, unless its count is zero`() {
    #expect(agent(deployed: 1, placed: 0).run("job eval web") == 2)
    #expect(agent(deployed: 2, placed: 0).run("job eval web") == 2)
    #expect(agent(deployed: 1, placed: 0, count: 0).run("job eval web") == 0)
  }

  @Test func `scaling a stopped job says that nothing runs`() {
    let agent = agent(deployed: 1, placed: 1)
    agent.answers["/v1/job/web/scale"] = ["TaskGroups": ["g": ["Desired": 1]], "EvalID": "e"]
    agent.answers["/v1/job/web"] = ["Stop": true]
    #expect(agent.run("job scale web 1") == 2 && agent.errors.contains("'nomad job start web'"))
  }

  @Test(arguments: [
    ("successful", "running", 0), ("successful", "failing", 1), ("failed", "starting", 1), ("failed", "running", 0),
  ])
  func `an unchanged job is judged by its present state`(deployment: String, state: String, code: Int) {
    let agent = agent(deployed: 2, placed: 1)
    agent.answers["/v1/job/web"] = ["Version": 2, "JobModifyIndex": 20]
    agent.answers["/v1/jobs"] = ["EvalID": "e", "JobModifyIndex": 20]
    agent.answers["/v1/deployment/d"] = ["Status": .string(deployment), "JobSpecModifyIndex": 21]
    agent.answers["/v1/overview"] = ["Jobs": [["Key": "web@", "State": .string(state)]]]
    #expect(agent.run("job run -json -", input: #"{"ID": "web"}"#) == code)
    #expect(agent.output.contains("Nothing has changed") && !agent.output.contains("successful"))
  }

  @Test func `a terminal shows a stored secret only on request`() {
    let agent = ScriptedAgent(["/v1/var/p?cas=0": ["Path": "p", "Items": ["k": "hunter2"]]])
    #expect(agent.run("var put p k=hunter2", typed: "") == 0 && !agent.output.contains("hunter2"))
    #expect(agent.run("var put -out=table p k=hunter2", typed: "") == 0 && agent.output.contains("hunter2"))
  }
}
