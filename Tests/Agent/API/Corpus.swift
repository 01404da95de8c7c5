import Foundation
import HTTP
import Testing

/// Recorded responses of Nomad 2.0.5, one JSON object per line; see the README next to them.
enum Corpus {
  static func lines(_ name: String) -> [JSONObject] {
    let file = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "Corpus/" + name)
    guard let data = try? Data(contentsOf: file) else { return [] }
    return data.split(separator: 0x0A).compactMap { (try? JSONValue(parsing: [UInt8]($0)))?.object }
  }

  /// Where two trees differ, as `TaskGroups[0].Count: 1, not 2`.
  static func differences(_ expected: JSONValue, _ found: JSONValue, at path: String = "") -> [String] {
    switch (expected, found) {
    case (.object(let a), .object(let b)):
      let names = Set(a.members.map(\.name)).union(b.members.map(\.name)).sorted()
      return names.flatMap { name -> [String] in
        switch (a[name], b[name]) {
        case (let x?, let y?): differences(x, y, at: "\(path).\(name)")
        case (nil, _): ["\(path).\(name): should be absent"]
        default: ["\(path).\(name): is absent"]
        }
      }
    case (.array(let a), .array(let b)) where a.count == b.count:
      return zip(a, b).enumerated().flatMap { differences($0.element.0, $0.element.1, at: "\(path)[\($0.offset)]") }
    default:
      if expected == found || expected.number != nil && expected.number == found.number { return [] }
      return ["\(path): \(found), not \(expected)"]
    }
  }

  /// Prints how many cases agree, and fails for a case that is not known to differ, or no longer does.
  static func check(
    _ title: String, _ results: [(name: String, problems: [String])], known: [String: String] = [:],
    sourceLocation: SourceLocation = #_sourceLocation
  ) {
    let differing = results.filter { !$0.problems.isEmpty }
    print("\(title): \(results.count - differing.count) of \(results.count) agree")
    #expect(!results.isEmpty, sourceLocation: sourceLocation)
    for result in differing where known[result.name] == nil {
      Issue.record("\(result.name): \(result.problems.prefix(6))", sourceLocation: sourceLocation)
    }
    let solved = Set(known.keys).subtracting(differing.map(\.name)).sorted()
    #expect(solved.isEmpty, "agree now: \(solved)", sourceLocation: sourceLocation)
  }
}
