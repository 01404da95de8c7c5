import Foundation
import Testing

/// Everything from outside is the Swift toolchain or a C library of the distribution. The build needs no network, and
/// the distribution fixes vulnerabilities in the libraries.
@Suite struct DependencyTests {
  private static func text(_ path: String) throws -> String {
    try String(contentsOf: SourceTree.root.appending(path: path), encoding: .utf8)
  }

  /// The package manager and pytest pass over other files in silence.
  @Test func `every file of tests is in a folder that is run`() throws {
    let suites = try Self.text("Package.swift").matches(of: /tests\(\s*"([^"]+)"/).map { "Tests/\($0.1)/" }
    for file in SourceTree.files(in: "Tests", extensions: ["swift", "py"]) {
      let folders = file.path.hasSuffix(".py") ? ["Tests/Clusters/", "Tests/Interop/"] : suites
      let isRun = folders.contains { file.path.hasPrefix($0) }
      #expect(isRun, "\(file.path) belongs to no suite")
    }
  }

  @Test func `no Swift package is fetched`() throws {
    #expect(try !Self.text("Package.swift").contains(".package("))
    #expect(!FileManager.default.fileExists(atPath: SourceTree.root.appending(path: "Package.resolved").path))
  }

  /// The manifest and the page of requirements must agree with the list in scripts/packages.txt.
  @Test func `one list names the Debian packages`() throws {
    let rows = try Self.text("scripts/packages.txt").split(separator: "\n").map { $0.split(separator: " ") }
    let needed = rows.filter { $0.first == "build" }.map { String($0[1]) }
    let manifest = try Self.text("Package.swift")
    let wrapped = manifest.matches(of: /"([^"]+-dev)"/).map { String($0.1) }
    #expect(!wrapped.isEmpty && wrapped.sorted() == needed.filter { $0.hasSuffix("-dev") }.sorted())
    let page = try Self.text("docs/guide/requirements.md")
    for package in needed { #expect(page.contains("`\(package)`"), "requirements.md does not name \(package)") }
  }
}
