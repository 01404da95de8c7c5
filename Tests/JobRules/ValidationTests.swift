import JSON
import JobRules
import Testing

@Suite struct ValidationTests {
  static let surroundings = ValidationContext(
    hasNamespace: { ["default", "ops"].contains($0) }, hasNodePool: { ["default", "all"].contains($0) },
    zones: PeriodicTests.zones,
    regularExpressionError: { $0 == "(" ? "error parsing regexp: missing closing ): `(`" : nil })

  static let known = [
    "reschedule-too-many": "the real server doubles the delay until its number overflows, and advises an interval of 0s"
  ]

  @Test func `user errors are reported with Nomad's messages`() throws {
    let results = try Corpus.lines("validation.jsonl").map { entry in
      // The file is there as well (`hcl`), for when it can be parsed here.
      let posted = try #require(entry["posted"]?.object)
      let verdict = Admission().verdict(on: try Admission().canonicalize(posted), in: Self.surroundings)
      var differences = Corpus.differences(entry["errors"], .array(verdict.errors.map { .string($0) }), at: "errors")
      if entry["errors"] == nil, verdict.errors.isEmpty { differences = [] }
      if entry["warnings"] != .some(.null) {
        differences += Corpus.differences(entry["warnings"] ?? "", .string(verdict.warningText), at: "warnings")
      }
      return (entry["name"]?.string ?? "", differences)
    }
    Corpus.check("validation", results, known: Self.known)
  }

  @Test func `real-world jobs are accepted with the same warnings`() throws {
    let results = try CanonicalFormTests.cases.map { entry in
      let posted = try #require(entry["posted"]?.object)
      let admission = CanonicalFormTests.admission(for: entry)
      let verdict = admission.verdict(on: try admission.canonicalize(posted), in: Self.surroundings)
      var differences = verdict.errors
      if let warnings = entry["warnings"] {
        differences += Corpus.differences(warnings, .string(verdict.warningText), at: "warnings")
      }
      return (entry["name"]?.string ?? "", differences)
    }
    Corpus.check("warnings of stored jobs", results)
  }
}
