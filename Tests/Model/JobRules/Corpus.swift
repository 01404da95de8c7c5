import Foundation
import JSON
import Testing

/// Recorded answers of a running Nomad 2.0.5 (Corpus/README.md), one JSON object per line.
enum Corpus {
  static func lines(_ name: String) -> [JSONObject] {
    let file = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "Corpus/" + name)
    guard let data = try? Data(contentsOf: file) else {
      Issue.record("\(file.path) is not there")
      return []
    }
    return data.split(separator: 0x0A).compactMap { line in
      (try? JSONValue(parsing: [UInt8](line)))?.object
    }
  }

  /// The folder with other people's job files and Nomad's answers to them, which this repository does not contain.
  static let outside = ProcessInfo.processInfo.environment["CORPUS"].map { URL(filePath: $0) }

  /// Those of them that Nomad has registered, in the form of `stored.jsonl`.
  static func publicJobs() throws -> [JSONObject] {
    let folder = try #require(outside)
    func read(_ name: String) throws -> [UInt8] { Array(try Data(contentsOf: folder.appending(path: name))) }
    return try read("registrations.jsonl").split(separator: 0x0A).compactMap { line -> JSONObject? in
      let registration = try JSONValue(parsing: Array(line))
      let answer = registration["with_vault"] ?? registration
      guard answer["http_status"]?.integer == 200, let name = registration["file"]?.string else { return nil }
      var entry: JSONObject = ["name": .string(name), "vault": .bool(registration["with_vault"] != nil)]
      entry["warnings"] = answer["warnings"]
      entry["posted"] = try JSONValue(parsing: read("jobs/\(name).json"))["Job"]
      entry["stored"] = try JSONValue(parsing: read("jobs/\(name).stored.json"))
      return entry
    }
  }

  /// Compares all cases, prints how many agree, and fails on any unexpected difference.
  ///
  /// `known` must shrink, never grow: a case that now agrees must be removed from it.
  static func check(
    _ subject: String, _ cases: [(name: String, differences: [String])], known: [String: String] = [:]
  ) {
    let wrong = cases.filter { !$0.differences.isEmpty }
    print("conformance: \(subject): \(cases.count - wrong.count) of \(cases.count) agree")
    for (name, differences) in wrong where known[name] == nil {
      Issue.record("\(name): \(differences.prefix(8).joined(separator: "\n  "))")
    }
    let names = Set(wrong.map(\.name))
    for name in known.keys.sorted() where !names.contains(name) {
      Issue.record("\(name) agrees now: take it out of the list")
    }
  }

  /// Where two values differ. Null counts as absent, and numbers count by value.
  static func differences(_ real: JSONValue?, _ ours: JSONValue?, at path: String = "") -> [String] {
    let real = real ?? nil
    let ours = ours ?? nil
    switch (real, ours) {
    case (.object(let a), .object(let b)):
      let names = Set(a.members.map(\.name)).union(b.members.map(\.name)).sorted()
      return names.flatMap { name in
        return differences(a[name], b[name], at: "\(path).\(name)")
      }
    case (.array(let a), .array(let b)):
      guard a.count == b.count else { return ["\(path): \(text(real)) | \(text(ours))"] }
      return zip(a, b).enumerated().flatMap { differences($1.0, $1.1, at: "\(path)[\($0)]") }
    case (.string("UUID"), .string(let id)): return id.utf8.count == 36 ? [] : ["\(path): \(id) is not a UUID"]
    default:
      if let a = real.number, let b = ours.number, a == b { return [] }
      return real == ours ? [] : ["\(path): \(text(real)) | \(text(ours))"]
    }
  }

  static func text(_ value: JSONValue?, limit: Int = 300) -> String {
    guard let value else { return "absent" }
    var writer = JSONWriter()
    writer.write(value)
    return String(String(decoding: writer.finish(), as: UTF8.self).prefix(limit))
  }
}
