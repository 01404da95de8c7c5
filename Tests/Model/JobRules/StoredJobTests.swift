import JSON
import JobRules
import Testing
import Workload

@Suite struct StoredJobTests {
  static func job(_ fields: JSONObject) throws -> JobDefinition {
    var job: JSONObject = [
      "ID": "web", "TaskGroups": [["Name": "g", "Count": 2, "Tasks": [["Name": "t", "Driver": "exec"]]]],
    ]
    for member in fields.members { job[member.name] = member.value }
    return try Admission().canonicalize(job)
  }

  @Test func `a job cannot change its kind`() throws {
    let batch = try Self.job(["Type": "batch"])
    let periodic = try Self.job(["Type": "batch", "Periodic": ["Specs": ["@daily"]]])
    let parameterized = try Self.job(["Type": "batch", "ParameterizedJob": [:]])
    func refusal(_ old: JobDefinition, _ new: JobDefinition) -> String? { StoredJob(old).refusal(of: new) }
    #expect(refusal(batch, batch) == nil)
    #expect(refusal(try Self.job([:]), batch) == #"cannot update job from type "service" to "batch""#)
    #expect(refusal(periodic, batch) == "cannot update periodic job to being non-periodic")
    #expect(refusal(batch, periodic) == "cannot update non-periodic job to being periodic")
    #expect(refusal(parameterized, batch) == "cannot update parameterized job to being non-parameterized")
    #expect(refusal(batch, parameterized) == "cannot update non-parameterized job to being parameterized")
  }

  @Test func `the enforced index must match the stored job`() {
    #expect(StoredJob.refusal(of: 0, stored: nil) == nil)
    #expect(StoredJob.refusal(of: 3, stored: 3) == nil)
    #expect(StoredJob.refusal(of: 0, stored: 10) == "Enforcing job modify index 0: job already exists")
    #expect(StoredJob.refusal(of: 3, stored: nil) == "Enforcing job modify index 3: job does not exist")
    let conflict = "Enforcing job modify index 3: job exists with conflicting job modify index: 10"
    #expect(StoredJob.refusal(of: 3, stored: 10) == conflict)
  }

  @Test func `server-managed fields do not create a new version`() throws {
    var definition = try Self.job([:])
    let posted = try Job(definition).specification
    (definition.version, definition.jobModifyIndex, definition.status, definition.isStable) = (4, 70, "running", true)
    let stored = try Job(definition).specification
    #expect(stored.isSame(as: posted))
    #expect(!stored.isSame(as: try Job(Self.job(["Stop": true])).specification))
  }

  @Test func `counts and resources can be preserved`() throws {
    let scaled = try Self.job(["TaskGroups": [["Name": "g", "Count": 5, "Tasks": [["Name": "t", "Driver": "exec"]]]]])
    var new = try Self.job([:])
    StoredJob(scaled).preserve(counts: true, resources: true, in: &new)
    #expect(new == scaled)
  }
}
