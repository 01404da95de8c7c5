import Foundation
import HTTP
import Testing

/// A recorded run of Nomad's command (Corpus/README.md).
struct Recording {
  let value: JSONValue
  let exchanges: [JSONValue]

  var number: Int { Int(value["n"]?.integer ?? 0) }
  var arguments: [String] { (value["argv"]?.array ?? []).compactMap(\.string) }
  var line: String { "\(number) [\(value["state"]?.string ?? "")] nomad " + arguments.joined(separator: " ") }
  var output: String { value["stdout"]?.string ?? "" }
  var errors: String { value["stderr"]?.string ?? "" }
  var isInterrupted: Bool { value["interrupt"] != nil }
  var hasTerminal: Bool { value["tty"]?.bool == true }
  var isOrdered: Bool { value["unordered"]?.bool != true }

  /// Such as `job run`; used to count by command.
  var command: String {
    let words = arguments.prefix { !$0.hasPrefix("-") }
    let groups: Set = ["job", "alloc", "eval", "deployment", "service", "namespace", "node", "var", "volume"]
    return groups.contains(words.first ?? "") ? words.prefix(2).joined(separator: " ") : "short names, status"
  }

  static let folder = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "Corpus")

  private static func lines(_ name: String) -> [JSONValue] {
    guard let data = try? Data(contentsOf: folder.appending(path: name)) else {
      Issue.record("\(name) is not there")
      return []
    }
    return data.split(separator: 0x0A).compactMap { try? JSONValue(parsing: [UInt8]($0)) }
  }

  static let all: [Recording] = {
    var answers: [Int64: JSONValue] = [:]
    for answer in lines("answers.jsonl") { answers[answer["n"]?.integer ?? 0] = answer }
    return lines("commands.jsonl").map { line in
      Recording(value: line, exchanges: (line["http"]?.array ?? []).compactMap { answers[$0.integer ?? 0] })
    }
  }()
}
