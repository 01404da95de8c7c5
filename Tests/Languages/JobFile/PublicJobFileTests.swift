import Base
import Foundation
import JSON
import JobRules
import Testing

@testable import JobFile

/// Third-party job files are not in this repository. Set CORPUS to a directory whose `jobs` has `N.nomad.hcl`, `N.json`
/// (from `nomad job run -output`), `N.canonical.json`, `N.error` and `N.vars`.
///
/// If both `N.error` and `N.json` exist, the error is the result for the file alone, and the output is the result with
/// `N.vars`, in the sibling directory `cwd`.
@Suite struct PublicJobFileTests {
  static let folder = ProcessInfo.processInfo.environment["CORPUS"]

  /// Free-form content and user-defined names, where every member counts.
  private static let free: Set<String> = ["Config", "Policy", "Env", "Meta"]

  /// Elsewhere null, absent and empty are equivalent.
  private func comparable(_ value: JSONValue, isFree: Bool = false) -> JSONValue? {
    switch value {
    case .null where !isFree: nil
    case .array(let elements):
      elements.isEmpty && !isFree ? nil : .array(elements.map { comparable($0, isFree: isFree) ?? .null })
    case .object(let object):
      object.members.isEmpty && !isFree
        ? nil
        : .object(
          JSONObject(
            members: object.members.compactMap { member in
              comparable(member.value, isFree: isFree || Self.free.contains(member.name)).map {
                .init(name: member.name, value: $0)
              }
            }))
    case .string(let text):
      .string(
        text.replacing(/[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}/, with: "UUIDV4"))
    default: Corpus.comparable(value)
    }
  }

  private func fileSystem(_ folder: URL) -> JobFileSystem {
    JobFileSystem(
      currentDirectory: folder.path, homeDirectory: "/home/user",
      read: { path in
        (try? Data(contentsOf: folder.appending(path: path))).map { .success(Array($0)) } ?? .failure(.missing)
      },
      list: { _ in [] })
  }

  private let directory = URL(filePath: Self.folder ?? "").appending(path: "jobs")

  private func text(_ name: String) -> String? {
    try? String(contentsOf: directory.appending(path: name), encoding: .utf8)
  }

  private func request(_ name: String, withVariables: Bool) -> JobFileRequest {
    var request = JobFileRequest("\(name).nomad.hcl", text("\(name).nomad.hcl") ?? "")
    if withVariables, let values = text("\(name).vars") {
      request.variableFiles = [VariableFile(name: "\(name).vars", bytes: Array(values.utf8))]
    }
    return request
  }

  private func parsingDifference(_ name: String) throws -> String? {
    var request = request(name, withVariables: false)
    request.files = fileSystem(directory)
    if let error = text("\(name).error") {
      guard case .failure(let ours) = request.parse() else { return "is accepted, but should fail: \(error)" }
      let theirs = String(error.split(separator: "\n", maxSplits: 1).last ?? "")
      guard Corpus.titles(ours.text) == Corpus.titles(theirs) else { return "\(ours.text), not \(theirs)" }
      request = self.request(name, withVariables: true)
      request.files = fileSystem(directory.deletingLastPathComponent().appending(path: "cwd"))
    }
    guard let json = text("\(name).json") else { return nil }
    let theirs = try JSONValue(parsing: Array(json.utf8))["Job"] ?? .null
    return Corpus.difference(comparable(.object(try request.parse().get())), comparable(theirs))
  }

  private func canonicalDifference(_ name: String) throws -> String? {
    let ours = try Admission().canonical(request(name, withVariables: true).parse().get())
    let theirs = try JSONValue(parsing: Array((text("\(name).canonical.json") ?? "").utf8))
    return Corpus.difference(comparable(.object(ours)), comparable(theirs))
  }

  private func check(_ subject: String, _ suffix: String, _ difference: (String) throws -> String?) throws {
    let files = try FileManager.default.contentsOfDirectory(atPath: directory.path).filter { $0.hasSuffix(suffix) }
    #expect(!files.isEmpty, "\(directory.path) has no \(suffix)")
    var agreed = 0
    for file in files.sorted() {
      let found: String?
      do { found = try difference(String(file.dropLast(suffix.count))) } catch { found = "\(error)" }
      if let found { Issue.record("\(file): \(found)") } else { agreed += 1 }
    }
    print("conformance: \(subject): \(agreed) of \(files.count) agree")
  }

  @Test(.enabled(if: folder != nil, "needs CORPUS"))
  func `public job files produce the same jobs and errors`() throws {
    try check("public job files", ".nomad.hcl", parsingDifference)
    try check("canonical jobs", ".canonical.json", canonicalDifference)
  }
}
