import JSON
import JobRules
import Testing

@Suite struct ValidationTests {
  static let validationContext = ValidationContext(
    hasNamespace: { ["default", "ops"].contains($0) }, hasNodePool: { ["default", "all"].contains($0) },
    zones: PeriodicTests.zones,
    regularExpressionError: { $0 == "(" ? "error parsing regexp: missing closing ): `(`" : nil })

  static let known = [
    "reschedule-too-many":
      "the real server doubles the delay until its number overflows, and advises an interval of 0s",
    "reschedule-delay-short": "the recording is of Nomad 1.11.3, and since 2.0.6 a delay of 1s is allowed",
  ]

  @Test func `user errors are reported with Nomad's messages`() throws {
    let results = try Corpus.lines("validation.jsonl").map { entry in
      // The file is there as well (`hcl`), for when it can be parsed here.
      let posted = try #require(entry["posted"]?.object)
      let validationResult = Admission().validationResult(
        on: try Admission().canonicalize(posted), in: Self.validationContext)
      var differences = Corpus.differences(
        entry["errors"], .array(validationResult.errors.map { .string($0) }), at: "errors")
      if entry["errors"] == nil, validationResult.errors.isEmpty { differences = [] }
      if entry["warnings"] != .some(.null) {
        differences += Corpus.differences(
          entry["warnings"] ?? "", .string(validationResult.warningText), at: "warnings")
      }
      return (entry["name"]?.string ?? "", differences)
    }
    Corpus.check("validation", results, known: Self.known)
  }

  @Test(
    arguments: [
      (["Services": [["Name": "s", "Provider": "nomad", "Weights": ["Passing": 5]]]], "does not use: weights"),
      (["Services": [["Name": "s", "Kind": "other"]]], "kind must be one of"),
      (["Consul": ["Namespace": "n"]], "consul.namespace needs Nomad Enterprise"),
      (["Consul": ["Cluster": "c"]], "non-default Consul cluster"),
    ] as [(JSONObject, String)])
  func `a key for Consul that would do nothing is refused or named`(keys: JSONObject, words: String) throws {
    var group = keys
    group["Name"] = "g"
    group["Tasks"] = [["Name": "t", "Driver": "raw_exec"]]
    let job = try Admission().canonicalize(["ID": "x", "TaskGroups": [.object(group)]])
    let validationResult = Admission().validationResult(on: job, in: Self.validationContext)
    #expect(
      (validationResult.errors + [validationResult.warningText]).contains { $0.contains(words) }, "\(validationResult)")
  }

  @Test(
    arguments: [
      (["DestPath": "/alloc/x"], 1), (["DestPath": "alloc/x"], 1), (["DestPath": "/etc/x"], 1),
      (["DestPath": "/local/x"], 0), (["DestPath": "${NOMAD_ALLOC_DIR}/x"], 0), (["DestPath": "../alloc/x"], 0),
      (["DestPath": "conf/x"], 0), (["DestPath": "./bound"], 0), (["DestPath": "x", "Envvars": true], 0),
      (["DestPath": "local/x", "Perms": "2750"], 1), (["DestPath": "local/x", "Perms": "0750"], 0),
    ] as [(JSONObject, Int)])
  func `a file that a container would not get as asked is named`(template: JSONObject, count: Int) throws {
    let config: JSONValue = ["volumes": ["conf:/etc/app"], "mount": [["source": "bound"]]]
    let task: JSONValue = ["Name": "t", "Driver": "docker", "Config": config, "Templates": [.object(template)]]
    let job = try Admission().canonicalize(["ID": "x", "TaskGroups": [["Name": "g", "Tasks": [task]]]])
    #expect(UnusedKeys(in: job).warnings.filter { $0.hasPrefix("task ") }.count == count)
  }

  @Test func `stored jobs are accepted with the same warnings`() throws {
    Corpus.check("warnings of stored jobs", try CanonicalFormTests.cases.map(Self.warningDifferences))
  }

  static func warningDifferences(_ entry: JSONObject) throws -> (name: String, differences: [String]) {
    let admission = CanonicalFormTests.admission(for: entry)
    let job = try admission.canonicalize(try #require(entry["posted"]?.object))
    let validationResult = admission.validationResult(on: job, in: validationContext)
    var differences = validationResult.errors
    if let warnings = entry["warnings"] {
      differences += Corpus.differences(warnings, .string(validationResult.warningText), at: "warnings")
    }
    return (entry["name"]?.string ?? "", differences)
  }
}
