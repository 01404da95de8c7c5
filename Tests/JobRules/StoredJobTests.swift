import JSON
import JobRules
import Testing

@Suite struct StoredJobTests {
  static func job(_ fields: JSONObject) throws -> JSONObject {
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
    func refusal(_ old: JSONObject, _ new: JSONObject) -> String? { StoredJob(old).refusal(of: new) }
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
    let job = try Self.job([:])
    var stored = job
    stored["Version"] = 4
    stored["JobModifyIndex"] = 70
    stored["Status"] = "running"
    stored["Stable"] = true
    #expect(StoredJob(stored).hasSameSpecification(as: job))
    #expect(!StoredJob(stored).hasSameSpecification(as: try Self.job(["Stop": true])))
  }

  @Test func `counts and resources can be preserved`() throws {
    let scaled = try Self.job(["TaskGroups": [["Name": "g", "Count": 5, "Tasks": [["Name": "t", "Driver": "exec"]]]]])
    var new = try Self.job([:])
    StoredJob(scaled).preserve(counts: true, resources: true, in: &new)
    #expect(new == scaled)
  }
}
