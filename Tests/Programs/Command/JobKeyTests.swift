import Base
import Foundation
import HTTP
import JobFile
import JobRules
import JobSchema
import Testing

@testable import nomad

/// No key of a job is accepted and then dropped. The keys come from the tables that declare them, and each has:
///
/// - a scenario of `Tests/Clusters` that is marked `@shows("block.key")`;
/// - a recorded decision of the scheduler that changes with its value, in `JobKeyEffectTests`;
/// - another test of its effect, named in `JobKeyEvidence.tests`;
/// - a job in `JobKeyEvidence.unused` that is refused, or warned about, with the name of the key.
@Suite struct JobKeyTests {
  /// `block.key` for the keys of job files, and `driver.key` for those of drivers that need no engine, each with its
  /// name in the API. Of a block that nomadd does not use at all, the keys inside are left out.
  private static var declared: [String: String] {
    var keys: [String: String] = [:]
    var seen: Set<String> = []
    func add(_ schema: BlockSchema, as block: String) {
      guard seen.insert(block).inserted else { return }
      for field in schema.declared {
        guard let name = field.fileName else { continue }
        keys["\(block).\(name)"] = field.name
        guard let inner = field.kind.schema, !JobKeyEvidence.closedBlocks.contains("\(block).\(name)") else { continue }
        add(inner, as: name)
      }
    }
    add(JobFields.schema, as: "job")
    for (driver, table) in DriverKeys.all where table.required != "image" {
      for name in table.names { keys["\(driver).\(name)"] = name }
    }
    return keys
  }

  private static var marked: [String] {
    let calls = (TestSource.files["Server/Scheduler/JobKeyEffectTests.swift"] ?? "").components(
      separatedBy: "try shows(")
    // The suite `engines` marks the keys of the container drivers, whose list `DriverKeysTests` has.
    return TestSource.marked.filter { !$0.test.path.hasPrefix("Clusters/jobs/engines/") }.flatMap(\.keys)
      + calls.dropFirst().flatMap { TestSource.quoted(in: $0.prefix { $0 != ":" }) }
  }

  @Test func `every declared key has a test of its effect, or is refused or warned about`() {
    let declared = Set(Self.declared.keys)
    var covered = Set(Self.marked)
    for row in JobKeyEvidence.tests { covered.formUnion(row.keys) }
    for row in JobKeyEvidence.unused { covered.insert(row.key) }
    #expect(declared.count > 200)
    #expect(declared.subtracting(covered).sorted() == [], "these need a test or a warning; see JobKeyEvidence")
    #expect(covered.subtracting(declared).sorted() == [], "no table declares these")
  }

  @Test func `the test of a key sets that key itself`() throws {
    let declared = Self.declared
    let named = try JobKeyEvidence.tests.map { name, keys in
      let found = TestSource.all.filter { $0.name == name }
      try #require(found.count == 1, "\(found.count) tests are called \(name.quoted)")
      return (test: found[0], keys: keys)
    }
    // The agents of the suite `engines` are shared, and have the settings of their plugins in one place.
    let settings = TestSource.keys(writtenIn: TestSource.files["Clusters/jobs/engines/site.py"] ?? "")
    for (test, keys) in named + TestSource.marked {
      let written = test.writtenKeys
      let missing = keys.filter { key in
        let name = String(key.split(separator: ".").last { $0 != "*" } ?? "")
        let isSetting = key.hasPrefix("docker.") || key.hasPrefix("nomad-driver-podman.")
        return written.isDisjoint(with: [name, declared[key] ?? name]) && !(isSetting && settings.contains(name))
      }
      #expect(missing == [], "\(test.name) does not set these")
    }
  }

  @Test func `a name, a comment, a longer key and the next test set no key`() {
    let test = TestSource("a.py", "delay(desk):\n    # delay = 1\n    run('max_delay = 1', delay)\n\n\ndelay = 1")
    #expect(test.writtenKeys == ["max_delay"])
  }

  /// What `job validate` says: the errors and warnings of a server, and those of the command.
  private func remarks(job: String = "", group: String = "", task: String = "") throws -> String {
    let text = """
      job "j" {;\(job);group "g" {;\(group);task "t" {;driver = "exec";config { command = "a" };\(task);};};};
      """.replacing(";", with: "\n")
    let request = JobFileRequest(name: "j.hcl", bytes: Array(text.utf8), random: RandomSource(seed: 1))
    let parsed = try request.parseWithIgnoredKeys().get()
    let submitted = SubmittedJob(job: parsed.job, submission: .null, ignoredKeys: parsed.ignoredKeys)
    let context = JobRules.ValidationContext(
      hasNamespace: { _ in true }, hasNodePool: { _ in true }, zones: LaunchTime.timeZones,
      regularExpressionError: { _ in nil })
    var admission = Admission()
    admission.settings.isVaultEnabled = true
    let validationResult = admission.validationResult(on: try admission.canonicalize(parsed.job), in: context)
    return validationResult.errorText + validationResult.warningText + submitted.warnings.joined(separator: "\n")
  }

  @Test func `a key that does nothing is named`() throws {
    #expect(try remarks() == "")
    for row in JobKeyEvidence.unused + JobKeyEvidence.unusedInPlace {
      let said = try remarks(job: row.job, group: row.group, task: row.task)
      let name = row.words ?? String(row.key.drop { $0 != "." }.dropFirst())
      #expect(said.contains(name), "\(row.key): \(said)")
    }
  }

  @Test func `a leader that ends before the main tasks start is warned about`() throws {
    #expect(try remarks(task: #"leader = true;lifecycle { hook = "prestart" }"#).contains("remove leader"))
    let sidecar = try remarks(task: #"leader = true;lifecycle {;hook = "prestart";sidecar = true;}"#)
    #expect(!sidecar.contains("remove leader"))
  }

  @Test func `a sticky disk is warned about only if a service has canaries`() {
    func warnings(type: JSONValue = "service", update: JSONValue = .null, isSticky: JSONValue = true) -> [String] {
      let group: JSONValue = ["Name": "g", "Update": update, "EphemeralDisk": ["Sticky": isSticky]]
      return JobWarnings.all(in: JobView(json: ["Type": type, "Update": ["Canary": 1], "TaskGroups": [group]]))
    }
    #expect(warnings().first?.contains("ephemeral_disk.sticky") == true)
    #expect(warnings(type: "system").isEmpty)
    #expect(warnings(update: ["Canary": 0]).isEmpty)
    #expect(warnings(isSticky: false).isEmpty)
  }

  @Test func `what a server has said is not said twice`() {
    let merged = JobWarnings.merging(["ours", "both"], into: "2 warnings:\n\n* theirs\n* both")
    #expect(merged == "3 warnings:\n\n* ours\n* theirs\n* both")
  }

  @Test func `only so many unused keys are listed`() {
    let tasks: [JSONValue] = (1...130).map { ["Name": .string("t\($0)"), "Kind": "other"] }
    let sentences = UnusedKeys(in: JobDefinition(["TaskGroups": [["Name": "g", "Tasks": .array(tasks)]]])).warnings
    #expect(sentences.count == 101)
    #expect(sentences.last == "30 more keys have no effect")
  }

  @Test(arguments: [["Namespace": ""], ["Namespace": "", "Cluster": "default", "Partition": ""]] as [JSONValue])
  func `the consul block that others add to every group causes no warning`(block: JSONValue) {
    #expect(UnusedKeys(in: JobDefinition(["TaskGroups": [["Name": "g", "Consul": block]]])).warnings == [])
  }

  @Test func `an unknown key in an identity or a volume of a JSON job gets a warning`() {
    let task: JSONValue = ["Identities": [["aud": ["a"], "Later": ""]], "VolumeMounts": [["read_only": true]]]
    let group: JSONValue = ["Tasks": [task], "Volumes": ["v": ["Type": "host", "read_only": true]]]
    #expect(UnusedKeys(in: JobDefinition(["TaskGroups": [group]])).warnings.count { $0.contains("is unknown") } == 3)
  }

  @Test func `what servers fill in causes no warning when the job is posted again`() throws {
    let task: JSONValue = ["Name": "t", "Driver": "exec", "Config": ["command": "a"]]
    let stored = try Admission().canonicalize(["ID": "j", "TaskGroups": [["Name": "g", "Tasks": [task]]]])
    #expect(SubmittedJob(job: stored.tree, submission: .null).warnings == [])
  }
}
