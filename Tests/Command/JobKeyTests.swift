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
/// - a scenario of `Tests/System` that is marked `@shows("block.key")`;
/// - another test of its effect, named in `JobKeyEvidence.tests`;
/// - a job in `JobKeyEvidence.unused` that is refused, or warned about, with the name of the key.
@Suite struct JobKeyTests {
  private static let folder = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()

  /// The text of every test, and of the recordings that tests play, by its path below `Tests`.
  private static let files: [String: String] = {
    let paths = FileManager.default.subpaths(atPath: folder.path) ?? []
    let wanted = paths.filter {
      $0.hasSuffix(".py") || ($0.hasSuffix(".swift") && !$0.contains("JobKey")) || $0.hasSuffix("/scheduling.jsonl")
    }
    return wanted.reduce(into: [:]) { $0[$1] = try? String(contentsOf: folder.appending(path: $1), encoding: .utf8) }
  }()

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
    // The suite `engines` marks the keys of the container drivers, which have a test of their own.
    let marks = files.filter { $0.key.hasSuffix(".py") && !$0.key.hasPrefix("System/engines/") }.values.flatMap {
      $0.components(separatedBy: "@shows(").dropFirst()
    }
    return marks.flatMap(keys(inMark:))
  }

  private static func keys(inMark text: String) -> [String] {
    text.prefix { $0 != ")" }.matches(of: /"([a-z_.]+)"/).map { String($0.output.1) }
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

  @Test func `the named tests exist, and their files or recordings have the keys`() {
    let declared = Self.declared
    var paths: [String: [String]] = [:]
    for (path, text) in Self.files where !path.hasSuffix(".jsonl") {
      let (opening, closing): (String, Character) = path.hasSuffix(".py") ? ("\ndef ", "(") : ("func `", "`")
      for rest in text.components(separatedBy: opening).dropFirst() {
        paths[String(rest.prefix { $0 != closing }), default: []].append(path)
      }
    }
    for (test, keys) in JobKeyEvidence.tests {
      let homes = Self.files.filter { paths[test]?.contains($0.key) == true }
      #expect(!homes.isEmpty, "there is no test \(test.quoted)")
      let recordings = Self.files.filter { file in
        file.key.hasSuffix(".jsonl") && homes.keys.contains { $0.hasPrefix(file.key.prefix { $0 != "/" } + "/") }
      }
      let texts = Array(homes.values) + recordings.values
      for key in keys {
        let names = [String(key.drop { $0 != "." }.dropFirst()), declared[key] ?? key]
        let isNamed = texts.contains { text in names.contains { text.contains($0) } }
        #expect(isNamed, "\(test.quoted) lacks \(key)")
      }
    }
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
    let verdict = admission.verdict(on: try admission.canonicalize(parsed.job), in: context)
    return verdict.errorText + verdict.warningText + submitted.warnings.joined(separator: "\n")
  }

  @Test func `a key that does nothing is named`() throws {
    #expect(try remarks() == "")
    for row in JobKeyEvidence.unused + JobKeyEvidence.unusedInPlace {
      let said = try remarks(job: row.job, group: row.group, task: row.task)
      let name = row.words ?? String(row.key.drop { $0 != "." }.dropFirst())
      #expect(said.contains(name), "\(row.key): \(said)")
    }
  }

  @Test func `what a server has said is not said twice`() {
    let merged = JobWarnings.merging(["ours", "both"], into: "2 warnings:\n\n* theirs\n* both")
    #expect(merged == "3 warnings:\n\n* ours\n* theirs\n* both")
  }

  @Test func `only so many unused keys are listed`() {
    let tasks: [JSONValue] = (1...130).map { ["Name": .string("t\($0)"), "Kind": "other"] }
    let sentences = UnusedKeys(in: JobDefinition(["TaskGroups": [["Name": "g", "Tasks": .array(tasks)]]])).sentences
    #expect(sentences.count == 101)
    #expect(sentences.last == "30 more keys have no effect")
  }

  @Test(arguments: [["Namespace": ""], ["Namespace": "", "Cluster": "default", "Partition": ""]] as [JSONValue])
  func `the consul block that others add to every group causes no warning`(block: JSONValue) {
    #expect(UnusedKeys(in: JobDefinition(["TaskGroups": [["Name": "g", "Consul": block]]])).sentences == [])
  }

  @Test func `what servers fill in causes no warning when the job is posted again`() throws {
    let task: JSONValue = ["Name": "t", "Driver": "exec", "Config": ["command": "a"]]
    let stored = try Admission().canonicalize(["ID": "j", "TaskGroups": [["Name": "g", "Tasks": [task]]]])
    #expect(SubmittedJob(job: stored.tree, submission: .null).warnings == [])
  }
}
