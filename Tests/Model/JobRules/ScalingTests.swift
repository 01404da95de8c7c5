import Base
import JSON
import JobRules
import JobSchema
import Testing

@Suite struct ScalingTests {
  static func job(_ type: JSONValue = "service", scaling: JSONValue = nil) throws -> StoredJob {
    let group: JSONValue = ["Name": "g", "Count": 1, "Scaling": scaling, "Tasks": [["Name": "t", "Driver": "exec"]]]
    return StoredJob(try StoredJobTests.job(["Type": type, "TaskGroups": [group]]))
  }

  static func refusal(_ work: () throws -> Void) throws -> String? {
    do {
      try work()
      return nil
    } catch let refusal as JobRejection {
      return "\(refusal.status) \(refusal.text)"
    }
  }

  @Test func `invalid requests are refused with Nomad's messages`() throws {
    let cases: [(JSONObject, String?)] = [
      (["Count": -1, "Target": ["Group": "g"]], "400 scaling action count can't be negative"),
      (["Count": 2, "Target": [:]], "400 missing task group name for scaling action"),
      (["Count": 2, "Target": ["Group": "g", "Job": "x"]], "400 job ID in payload did not match URL"),
      (
        ["Count": 2, "Error": true, "Target": ["Group": "g"]],
        "400 scaling action should not contain count if error is true"
      ),
      (["Error": true, "Target": ["Group": "g"]], nil),
    ]
    for (body, text) in cases {
      #expect(try Self.refusal { try ScalingRequest(json: body).check(job: "web") } == text)
    }
  }

  @Test func `a group grows within the limits of its policy`() throws {
    let job = try Self.job(scaling: ["Min": 1, "Max": 5])
    func refusal(_ job: StoredJob, _ group: String, _ count: Int64) throws -> String? {
      try Self.refusal { _ = try job.scaled(group: group, to: count) }
    }
    #expect(try refusal(job, "g", 9) == "400 group count was greater than scaling policy maximum: 9 > 5")
    #expect(try refusal(job, "g", 0) == "400 group count was less than scaling policy minimum: 0 < 1")
    #expect(try refusal(job, "zz", 2) == "400 task group \"zz\" specified for scaling does not exist in job")
    #expect(
      try refusal(Self.job("system"), "g", 2) == "400 jobs of type \"system\" can only be scaled between 0 and 1")
    let scaled = try job.scaled(group: "g", to: 3)
    #expect(scaled.groups.map(\.count) == [3])
    #expect(!scaled.isEquivalent(to: job.job))
  }

  @Test func `autoscaler messages become events`() throws {
    let request = try ScalingRequest(json: ["Message": "bad", "Error": true, "Target": ["Group": "g"]])
    let event = request.event(previousCount: 3, evaluation: nil, now: WallTime(unixNanoseconds: 5))
    #expect(
      event == [
        "Count": nil, "CreateIndex": 0, "Error": true, "EvalID": nil, "Message": "bad", "Meta": nil,
        "PreviousCount": 3, "Time": 5,
      ])
  }

  @Test func `a revert turns an old version into a new one`() throws {
    var old = try StoredJobTests.job(["Priority": 70])
    var current = try StoredJobTests.job([:])
    old.tree["Stable"] = true
    old.tree["Version"] = 1
    old.tree["VersionTag"] = ["Name": "golden"]
    current.tree["Version"] = 5
    let job = StoredJob(current)
    #expect(try job.reverted(to: 1, old, enforcing: 5) == StoredJobTests.job(["Priority": 70]))
    #expect(
      try Self.refusal { _ = try job.reverted(to: 5, current, enforcing: nil) }
        == "500 can't revert to current version")
    #expect(
      try Self.refusal { _ = try job.reverted(to: 1, old, enforcing: 9) }
        == "500 Current job has version 5; enforcing version 9")
    #expect(
      try Self.refusal { _ = try job.reverted(to: 7, nil, enforcing: nil) }
        == "500 job \"web\" in namespace \"default\" at version 7 not found")
  }
}
