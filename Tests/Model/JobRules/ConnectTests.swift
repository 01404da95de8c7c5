import JSON
import JobRules
import JobSchema
import Testing

/// Jobs with Consul Connect, and with other things that only Nomad's clients run.
@Suite struct ConnectTests {
  static let cases = Corpus.lines("connect.jsonl")
  static let known = [
    "task-name-taken": "Nomad gives the sidecar a random name; here the two tasks of one name are refused",
    "expose-plain": "without a connect block, expose has only ever been a warning here",
    "native-tasks": "refused in other words",
  ]

  /// The digits in the label of an exposed check's port are not Nomad's.
  private static func masked(_ value: JSONValue) throws -> JSONValue {
    try JSONValue(parsing: Array(value.text().replacing(/_ck_[0-9a-f]{6}"/, with: "_ck_\"").utf8))
  }

  @Test func `they are stored or refused as by Nomad`() throws {
    let results = try Self.cases.map { entry -> (name: String, differences: [String]) in
      let name = entry["name"]?.string ?? ""
      let job = try Admission().canonicalize(try #require(entry["posted"]?.object))
      let errors = Admission().validationResult(on: job, in: ValidationTests.validationContext).errors
      guard let expected = entry["errors"]?.array?.compactMap(\.string) else {
        let groups = try Self.masked(job[json: \.groups])
        return (name, errors + Corpus.differences(try Self.masked(try #require(entry["groups"])), groups))
      }
      return (name, expected.filter { !errors.joined().contains($0) }.map { "\($0) | \(errors)" })
    }
    Corpus.check("Connect", results, known: Self.known)
  }

  @Test func `a job file that Nomad has stored changes nothing, not even the label of an exposed check`() throws {
    for entry in Self.cases where Self.known[entry["name"]?.string ?? ""] == nil {
      guard let groups = entry["groups"], let posted = entry["posted"]?.object else { continue }
      let job = Admission().admitted(try Admission.read(posted)) { JobDefinition(["TaskGroups": groups]) }
      #expect(Corpus.differences(groups, job[json: \.groups]) == [], "\(entry["name"]?.string ?? "")")
    }
  }

  @Test func `an ingress gateway's entry says what Nomad's says`() throws {
    let recorded = Self.cases.filter { $0["entry"] != nil }
    #expect(recorded.count > 20)
    for entry in recorded {
      let job = try Admission().canonicalize(try #require(entry["posted"]?.object))
      let gateway = try #require(IngressGateway(job.groups[0].services[0]))
      #expect(Corpus.differences(entry["entry"], gateway.configurationEntry) == [], "\(entry["name"]?.string ?? "")")
    }
  }

  @Test func `a stored job is stored unchanged, and so is one that an agent has passed on`() throws {
    for entry in Self.cases where entry["groups"] != nil {
      var posted = try #require(entry["posted"]?.object)
      let name = entry["name"]?.string ?? ""
      let once = try Admission().canonicalize(posted).tree
      let twice = try Admission().canonicalize(once).tree
      #expect(Corpus.differences(.object(once), .object(twice)) == [], "\(name)")
      let sent = Admission().submitted(try Admission.read(posted)).tree
      let passedOn = Admission().admitted(try Admission.read(sent), isMerged: true).tree
      #expect(Corpus.differences(.object(once), .object(passedOn)) == [], "\(name)")
      posted.put("TaskGroups", try #require(entry["groups"]))
      let takenOver = try Admission().canonicalize(posted)
      #expect(Corpus.differences(entry["groups"], takenOver[json: \.groups]) == [], "\(name)")
    }
  }
}
