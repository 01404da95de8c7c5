import Base
import JSON
import JobRules
import JobSchema
import Testing

@Suite struct CanonicalFormTests {
  static let cases = Corpus.lines("stored.jsonl")

  static func admission(for entry: JSONObject) -> Admission {
    var settings = AdmissionSettings()
    if entry["vault"] == true {
      settings.isVaultEnabled = true
      (settings.vaultIdentity.audience, settings.vaultIdentity.lifetime) = (["vault.io"], .hours(1))
    }
    return Admission(settings: settings)
  }

  @Test func `posted jobs are stored as Nomad stores them`() throws {
    Corpus.check("stored jobs", try Self.cases.map(storedDifferences))
  }

  @Test(.enabled(if: Corpus.outside != nil, "needs CORPUS"))
  func `public job files are stored as in Nomad, with the same warnings`() throws {
    let cases = try Corpus.publicJobs()
    #expect(cases.count == 198)
    Corpus.check("stored public jobs", try cases.map(storedDifferences))
    Corpus.check("warnings of public jobs", try cases.map(ValidationTests.warningDifferences))
  }

  private func storedDifferences(_ entry: JSONObject) throws -> (name: String, differences: [String]) {
    var stored = try Self.admission(for: entry).canonicalize(try #require(entry["posted"]?.object))
    var random = RandomSource(seed: 1)
    ScalingPolicies.identify(in: &stored, like: nil, using: &random)
    return (entry["name"]?.string ?? "", Corpus.differences(entry["stored"], .object(stored.tree)))
  }

  @Test func `parsed jobs get the same defaults as in Nomad`() throws {
    let results = try Self.cases.filter { $0["canonical"] != nil }.map { entry in
      let posted = try #require(entry["posted"]?.object)
      let canonical = try Self.admission(for: entry).canonical(posted)
      return (entry["name"]?.string ?? "", Corpus.differences(entry["canonical"], .object(canonical)))
    }
    #expect(!results.isEmpty)
    Corpus.check("canonical jobs, a selection", results)
  }

  @Test func `preparing a job twice changes nothing`() throws {
    let results = try Self.cases.map { entry in
      let admission = Self.admission(for: entry)
      let once = try admission.canonicalize(try #require(entry["posted"]?.object)).tree
      let twice = try admission.canonicalize(once).tree
      return (entry["name"]?.string ?? "", Corpus.differences(.object(once), .object(twice)))
    }
    for (name, differences) in results { #expect(differences == [], "\(name)") }
  }

  @Test func `a submitted job produces the same stored job`() throws {
    let results = try Self.cases.map { entry in
      let admission = Self.admission(for: entry)
      let posted = try #require(entry["posted"]?.object)
      let direct = try admission.canonicalize(posted).tree
      let sent = admission.submitted(try Admission.read(posted)).tree
      let passedOn = admission.admitted(try Admission.read(sent), isMerged: true).tree
      return (entry["name"]?.string ?? "", Corpus.differences(.object(direct), .object(passedOn)))
    }
    for (name, differences) in results { #expect(differences == [], "\(name)") }
  }
}
