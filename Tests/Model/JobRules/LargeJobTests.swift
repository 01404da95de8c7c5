import JSON
import JobRules
import JobSchema
import Testing

@Suite struct LargeJobTests {
  /// A posted job may have very many members; the work must stay linear.
  @Test func `time grows linearly with the number of members`() throws {
    var members: [JSONObject.Member] = [.init(name: "ID", value: "x")]
    for index in 0..<10_000 {
      members.append(.init(name: "Stranger\(index)", value: .integer(1)))
      members.append(.init(name: "Name", value: .string("n\(index)")))
    }
    let meta = (0..<20_000).map { JSONObject.Member(name: "key\($0)", value: "v") }
    members.append(.init(name: "Meta", value: .object(JSONObject(members: meta))))
    let start = ContinuousClock.now
    let job = try Admission().submitted(Admission.read(JSONObject(members: members))).tree
    #expect(job["Name"] == "n9999")
    #expect(job["Meta"]?.object?.members.count == 20_000)
    // Seconds without optimisation; hours if anything were quadratic.
    #expect(ContinuousClock.now - start < .seconds(60))
  }

  @Test func `the exact spelling of a field wins`() throws {
    let posted = try JSONValue(parsing: Array(#"{"id":"a","ID":"b","iD":"c","name":"d","NAME":"e"}"#.utf8))
    let job = try Admission().submitted(Admission.read(try #require(posted.object))).tree
    #expect(job["ID"] == "b" && job["Name"] == "e")
  }

  @Test(arguments: [(10, 1000, true), (10_000, 1000, false), (1, 150_001, false)])
  func `a key counts once for each value below it`(keyBytes: Int, values: Int, isAccepted: Bool) {
    let tree: JSONValue = [String(repeating: "k", count: keyBytes): .array(Array(repeating: "v", count: values))]
    let tasks: [JSONValue] = [["Config": tree], ["Services": [["Checks": [["Header": tree]]]]]]
    for task in tasks {
      let job: JSONObject = ["TaskGroups": [["Tasks": [task]]]]
      #expect(((try? Admission.read(job)) != nil) == isAccepted)
    }
  }

  @Test func `a diff pairs many blocks in linear time`() throws {
    func job(_ numbers: [Int]) throws -> JobDefinition {
      try Admission.read(["Constraints": .array(numbers.map { ["RTarget": .string("\($0)")] })])
    }
    let start = ContinuousClock.now
    let diff = try JobDiff(from: job(Array(0..<10_000)), to: job((1...10_000).reversed()))
    #expect(diff.objects.map(\.change) == [.deleted, .added])
    #expect(ContinuousClock.now - start < .seconds(120))
  }
}
