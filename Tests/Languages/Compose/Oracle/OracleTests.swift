import Foundation
import JSON
import Testing

@testable import Compose

/// Gives projects to the reader and to the real docker-compose. Both must mean the same by each, or both refuse it.
///
///     PROJECTS=5000 SEED=1 make test SUITE=Compose FILTER=OracleTests
@Suite(.enabled("docker-compose comes from conda-forge") { try ComposeProgram.path.get() != nil })
struct OracleTests {
  enum Outcome: Equatable {
    case equal, bothRefuse
    /// With the description of the `DeliberateDifference`.
    case deliberate(String)
    case wrong(String)
  }

  /// `plant` changes what only the reader sees.
  private func compare(_ project: SampleProject, plant: (inout SampleProject) -> Void = { _ in }) throws -> Outcome {
    let top = FileManager.default.temporaryDirectory.resolvingSymlinksInPath().appending(path: UUID().uuidString)
    let folder = top.appending(path: "app")
    for (name, text) in project.files {
      let file = folder.appending(path: name)
      try FileManager.default.createDirectory(at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
      try Data(text.utf8).write(to: file)
    }
    let program = try #require(try ComposeProgram.path.get())
    let (status, output) = try ComposeProgram.run(
      program, ["config", "--format", "json"], in: folder, project.environment)
    try FileManager.default.removeItem(at: top)
    guard status <= 1 else { return .wrong("Compose has ended with status \(status).") }
    var seen = project
    plant(&seen)
    let host = seen.host(in: folder.path)
    let ours: ComposeModel
    do { ours = try ComposeModel(host.project(), on: host) } catch let error as ComposeError {
      guard error.description.contains(#/^[\w./-]+:\d+: /#) else { return .wrong("No line is named: \(error)") }
      guard status == 0 else { return .bothRefuse }
      return try outcome(of: error.description, by: \.refusal, or: "Only nomadd refuses")
    }
    guard status == 0 else { return try outcome(of: output, by: \.objection, or: "Only Compose refuses") }
    let differences = ours.differences(from: ComposeModel(try JSONValue(parsing: Array(output.utf8))))
    guard !differences.isEmpty else { return .equal }
    return try outcome(of: differences.joined(separator: "; "), by: \.objection, or: "The models differ")
  }

  /// `message` is the refusal of one side, or how the models differ.
  private func outcome(of message: String, by pattern: (DeliberateDifference) -> String?, or fault: String) throws
    -> Outcome
  {
    for difference in DeliberateDifference.all {
      if let text = pattern(difference), message.contains(try Regex(text)) {
        return .deliberate(difference.description)
      }
    }
    return .wrong("\(fault): \(message.split(separator: "\n").last ?? "")")
  }

  @Test func `a drawn project means what it means to Compose, or is refused with its line`() throws {
    let first = ComposeProgram.settings["SEED"].flatMap { Int($0) } ?? 1
    let count = ComposeProgram.settings["PROJECTS"].flatMap { Int($0) } ?? 300
    var (equal, refused, deliberate) = (0, 0, 0)
    for seed in first..<first + count {
      let project = DrawnProject.project(seed: seed)
      switch try compare(project) {
      case .equal: equal += 1
      case .bothRefuse: refused += 1
      case .deliberate: deliberate += 1
      case .wrong(let reason): Issue.record("SEED=\(seed) PROJECTS=1\n\(reason)\(count == 1 ? "\n\(project)" : "")")
      }
    }
    print(
      "Of \(count) projects, \(equal) are equal, \(refused) refused by both, and \(deliberate) differ on purpose.")
    // Projects that nobody accepts would show nothing.
    #expect(count < 100 || equal > count / 3 && refused > count / 10)
  }

  @Test(arguments: DeliberateDifference.all.indices)
  func `each deliberate difference is one`(row: Int) throws {
    let difference = DeliberateDifference.all[row]
    let outcome = try compare(difference.example)
    if difference.refusal ?? difference.objection == nil, case .wrong(let reason) = outcome {
      #expect(!reason.hasPrefix("Only"), "\(difference)")
    } else {
      #expect(outcome == .deliberate(difference.description))
    }
  }

  @Test(arguments: ["an override is ignored", "a second document is ignored", "single quotes are expanded"])
  func `a planted misreading is caught within the seeds of every run`(flaw: String) throws {
    func plant(_ project: inout SampleProject) {
      for (name, text) in project.files {
        switch flaw {
        case "an override is ignored": if name.contains("override") { project.files[name] = nil }
        case "a second document is ignored": project.files[name] = text.components(separatedBy: "\n---\n")[0]
        default: if name.hasSuffix(".env") { project.files[name] = text.replacing(/C='(.*)'/) { "C=\"\($0.1)\"" } }
        }
      }
    }
    let caught = try (1...300).lazy.map(DrawnProject.project).contains { project in
      var planted = project
      plant(&planted)
      guard planted.files != project.files, case .wrong = try compare(project, plant: plant) else { return false }
      return try compare(project) == .equal
    }
    #expect(caught)
  }
}

@Suite struct DifferenceTableTests {
  @Test func `the reference has the table of deliberate differences`() throws {
    let page = URL(filePath: #filePath).appending(path: "../../../../../docs/reference/files.md").standardized
    let text = try String(contentsOf: page, encoding: .utf8)
    let mark = "<!-- The rest is generated by Tests/Languages/Compose/Oracle/OracleTests.swift. Do not edit. -->"
    func rows(refused: Bool) -> String {
      DeliberateDifference.all.filter { ($0.refusal != nil) == refused }
        .map { "| \($0) | \($0.compose) | \($0.remedy) |" }.joined(separator: "\n")
    }
    let expected = """
      \(text.components(separatedBy: mark)[0])\(mark)

      | nomadd refuses | Compose | remedy |
      |---|---|---|
      \(rows(refused: true))

      | nomadd reads otherwise | Compose | nomadd |
      |---|---|---|
      \(rows(refused: false))

      """
    if ProcessInfo.processInfo.environment["UPDATE"] != nil {
      try expected.write(to: page, atomically: true, encoding: .utf8)
    } else {
      let isCurrent = text == expected
      #expect(isCurrent, "Run UPDATE=1 make test SUITE=Compose.")
    }
  }
}
