import Base
import JSON
import JobRules
import JobSchema
import Testing

@Suite struct ChildrenTests {
  static let now = WallTime(unixNanoseconds: 1_797_496_693_000_000_000)

  @Test func `child jobs match Nomad's`() throws {
    let results = try Corpus.lines("children.jsonl").map { entry in
      let parent = StoredJob(JobDefinition(try #require(entry["parent"]?.object)))
      var random = RandomSource(seed: 1)
      var child: JSONObject
      if let body = entry["request"]?.object {
        var request = try DispatchRequest(json: body)
        request.idempotencyToken = entry["token"]?.string ?? ""
        child = try parent.dispatched(request, now: Self.now, using: &random).tree
      } else {
        child = parent.launched(at: 1_797_496_692, now: Self.now).tree
      }
      #expect(child["ID"] == child["Name"])
      var real = try #require(entry["child"]?.object)
      for name in ["ID", "Name", "CreateIndex", "JobModifyIndex", "ModifyIndex", "Status", "SubmitTime"] {
        real[name] = nil
        child[name] = nil
      }
      return (entry["name"]?.string ?? "", Corpus.differences(.object(real), .object(child)))
    }
    Corpus.check("children", results)
  }

  static func parent(_ rules: JSONValue) throws -> StoredJob {
    StoredJob(try StoredJobTests.job(["Type": "batch", "ParameterizedJob": rules, "Meta": ["a": "1", "b": "2"]]))
  }

  static func dispatch(_ body: JSONObject, to parent: StoredJob) throws -> JSONObject {
    var random = RandomSource(seed: 7)
    return try parent.dispatched(DispatchRequest(json: body), now: now, using: &random).tree
  }

  @Test func `a child's ID consists of its parent, a prefix, the time and a random suffix`() throws {
    let child = try Self.dispatch(["IdPrefixTemplate": "nice", "Priority": 70], to: try Self.parent([:]))
    let id = try #require(child["ID"]?.string)
    #expect(id.hasPrefix("web/dispatch-nice-1797496693-") && id.utf8.count == 37)
    #expect(child["Priority"] == 70)
    #expect(try Self.parent([:]).launched(at: 1_797_496_000, now: Self.now).id == "web/periodic-1797496000")
  }

  @Test func `dispatched values override the parent's`() throws {
    let parent = try Self.parent(["MetaOptional": ["b", "c"]])
    let child = try Self.dispatch(["Meta": ["b": "3", "c": "4"], "Payload": "aGVsbG8="], to: parent)
    #expect(child["Meta"] == ["a": "1", "b": "3", "c": "4"])
    // Stored in Snappy's format, which Nomad's clients expect.
    #expect(child["Payload"] == "BRBoZWxsbw==")
  }

  @Test func `requests that the parent does not allow are refused`() throws {
    func refusal(_ body: JSONObject, _ rules: JSONValue) throws -> String? {
      let parent = try Self.parent(rules)
      do {
        _ = try Self.dispatch(body, to: parent)
        return nil
      } catch let refusal as JobRejection {
        return refusal.text
      }
    }
    let tooMuch = String(repeating: "AAAA", count: 5_462)
    let cases: [(JSONObject, JSONValue, String?)] = [
      ([:], ["Payload": "required"], "Payload is not provided but required by parameterized job"),
      (["Payload": "eA=="], ["Payload": "forbidden"], "Payload provided but forbidden by parameterized job"),
      (["Payload": .string(tooMuch)], [:], "Payload exceeds maximum size; 16386 > 16384"),
      (["Payload": .string(String(tooMuch.dropLast(8)) + "AAA=")], [:], nil),
      ([:], ["MetaRequired": ["who"]], "Dispatch did not provide required meta keys: [who]"),
      (["Meta": ["zz": "1"]], [:], "Dispatch request included unpermitted metadata keys: [zz]"),
    ]
    for (body, rules, text) in cases { #expect(try refusal(body, rules) == text) }
    let plain = StoredJob(try StoredJobTests.job([:]))
    #expect(throws: JobRejection("Specified job \"web\" is not a parameterized job")) {
      try Self.dispatch([:], to: plain)
    }
    let stopped = StoredJob(try StoredJobTests.job(["Type": "batch", "ParameterizedJob": [:], "Stop": true]))
    #expect(throws: JobRejection("Specified job \"web\" is stopped")) { try Self.dispatch([:], to: stopped) }
  }
}
