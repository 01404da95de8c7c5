import Base
import Foundation
import JSON
import Testing

@testable import JobFile

/// Third-party job files are not in this repository. Set NOMADD_JOB_FILES to a directory with `N.nomad.hcl`, `N.json`
/// (from `nomad job run -output`), `N.error` and `N.vars`.
///
/// With both `N.error` and `N.json` the error is the answer alone, and the output the answer with `N.vars`, in the
/// directory `cwd` beside.
@Suite struct PublicJobFileTests {
  static let folder = ProcessInfo.processInfo.environment["NOMADD_JOB_FILES"]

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

  @Test(.enabled(if: folder != nil)) func `public job files give the same jobs and mistakes`() throws {
    let folder = URL(filePath: Self.folder ?? "")
    func text(_ name: String) -> String? { try? String(contentsOf: folder.appending(path: name), encoding: .utf8) }
    var count = 0
    for file in try FileManager.default.contentsOfDirectory(atPath: folder.path).sorted()
    where file.hasSuffix(".nomad.hcl") {
      let name = String(file.dropLast(10))
      var request = JobFileRequest(file, text(file) ?? "")
      request.files = fileSystem(folder)
      if let error = text("\(name).error") {
        count += 1
        let lines = error.split(separator: "\n", maxSplits: 1)
        guard case .failure(let ours) = request.parse() else {
          Issue.record("\(file) is accepted, but should fail: \(error)")
          continue
        }
        #expect(Corpus.sortedLines(ours.text) == Corpus.sortedLines(String(lines.last ?? "")), "\(file)")
        request.files = fileSystem(folder.deletingLastPathComponent().appending(path: "cwd"))
        if let values = text("\(name).vars") {
          request.variableFiles = [VariableFile(name: "\(name).vars", bytes: Array(values.utf8))]
        }
      }
      guard let json = text("\(name).json") else { continue }
      count += 1
      let theirs = try JSONValue(parsing: Array(json.utf8))["Job"] ?? .null
      switch request.parse() {
      case .success(let job):
        let difference = Corpus.difference(comparable(.object(job)), comparable(theirs))
        #expect(difference == nil, "\(file): \(difference ?? "")")
      case .failure(let error): Issue.record("\(file): \(error.text)")
      }
    }
    print("public job files: \(count) answers compared")
  }
}
