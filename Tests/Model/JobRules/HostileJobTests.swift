import Base
import JSON
import JobRules
import JobSchema
import Testing

@Suite struct HostileJobTests {
  @Test func `values of the wrong type are refused with Nomad's messages`() {
    let cases: [(JSONObject, String)] = [
      (["ID": 5], "number into Go struct field Job.Job.ID of type string"),
      (
        ["TaskGroups": [["ShutdownDelay": "5s"]]],
        "string into Go struct field TaskGroup.Job.TaskGroups.ShutdownDelay of type time.Duration"
      ),
    ]
    for (job, text) in cases {
      #expect(throws: JobShapeError(text: "json: cannot unmarshal " + text)) { try Admission().canonicalize(job) }
    }
    #expect(throws: JobShapeError.self) { try Admission().canonicalize(["ID": "x", "TaskGroups": [nil]]) }
  }

  @Test func `blocks that are only passed on have their types checked too`() {
    let groups: [JSONValue] = [
      ["Consul": "x"],
      ["Consul": ["namespace": 1]],
      ["Tasks": [["Resources": ["NUMA": ["Devices": true]]]]],
      ["Services": [["Connect": ["SidecarTask": ["Env": 1]]]]],
      ["Services": [["Connect": ["Gateway": ["Ingress": ["Listeners": [["Port": "x"]]]]]]]],
    ]
    for group in groups {
      #expect(throws: JobShapeError.self) { try Admission().canonicalize(["ID": "x", "TaskGroups": [group]]) }
    }
  }

  @Test func `names match case-insensitively, and unknown fields survive`() throws {
    let job = try Admission().canonicalize(["id": "x", "taskGroups": [["NAME": "g", "Novelty": ["a": nil]]], "New": 1])
      .tree
    #expect(job["ID"] == "x" && job["New"] == 1)
    let group = try #require(job["TaskGroups"]?.array?.first)
    #expect(group["Name"] == "g" && group["Novelty"] == ["a": nil])
  }

  @Test func `requests without a usable job are refused`() {
    func text(_ job: JSONObject, _ name: String? = nil) -> String? {
      Admission.refusal(ofRegistering: JobDefinition(job), at: name)
    }
    #expect(text([:]) == "Job ID hasn't been provided")
    #expect(text(["ID": "a"], "b") == "Job ID does not match name")
    #expect(text(["ID": "a"], "a") == nil)
    let scaled: JSONObject = ["ID": "a", "Type": "system", "TaskGroups": [["Scaling": ["Max": 5]]]]
    #expect(text(scaled) == "Task groups with job type system do not support scaling blocks")
  }

  /// Puts odd values of right and wrong types into real jobs and runs every operation on them.
  @Test func `no job crashes the process`() throws {
    var random = RandomSource(seed: 20_260_101)
    let jobs = CanonicalFormTests.cases.compactMap { $0["posted"]?.object }
    var accepted = 0
    for round in 0..<250 {
      let posted = jobs[round % jobs.count]
      let odd = Self.changed(.object(posted), using: &random).object ?? [:]
      guard let job = try? Admission().canonicalize(odd) else { continue }
      accepted += 1
      _ = Admission().validationResult(on: job, in: ValidationTests.validationContext).errorText
      let old = try Admission().canonicalize(posted)
      _ = JobDiff(from: old, to: job).json
      _ = PeriodicSchedule(job.periodic ?? PeriodicBlock(), zones: PeriodicTests.zones)?.next(after: ChildrenTests.now)
      _ = StoredJob(job).launched(at: .max, now: ChildrenTests.now)
    }
    #expect(accepted > 50)
  }

  private static func changed(_ value: JSONValue, using random: inout RandomSource) -> JSONValue {
    let isHit = random.chance(0.02)
    switch value {
    case .object(let object):
      if isHit, random.chance(0.2) { return [:] }
      var members: [JSONObject.Member] = []
      for member in object.members where !random.chance(0.01) {
        members.append(.init(name: member.name, value: changed(member.value, using: &random)))
      }
      return .object(JSONObject(members: members))
    case .array(let elements):
      if isHit { return .array(elements + elements) }
      var result: [JSONValue] = []
      for element in elements { result.append(changed(element, using: &random)) }
      return .array(result)
    case .string:
      let texts: [JSONValue] = ["", "${", "${}", "/../../..", "\0", "a:b:c", "-", ",", "* * * * *", "fibonacci", "é"]
      return isHit ? texts[random.below(texts.count)] : value
    case .integer, .unsigned, .number:
      let numbers: [JSONValue] = [0, -1, 1, .integer(.max), .integer(.min), 65_536, 5_000_000_000]
      return isHit ? numbers[random.below(numbers.count)] : value
    case .bool(let flag): return isHit ? .bool(!flag) : value
    case .null: return isHit ? 7 : value
    }
  }
}
