import Base
import Foundation
import JSON
import Testing

@testable import JobFile

/// Recorded answers, see Corpus/README.md.
enum Corpus {
  static let folder = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "Corpus")

  static func lines(_ name: String) throws -> [JSONValue] {
    let text = try String(contentsOf: folder.appending(path: name), encoding: .utf8)
    return try text.utf8.split(separator: 0x0A).map { try JSONValue(parsing: Array($0)) }
  }

  /// `text`, or `base64` if it is not UTF-8.
  static func bytes(_ value: JSONValue?) -> [UInt8] {
    if let text = value?["text"]?.string { return Array(text.utf8) }
    return (try? Base64.decode(value?["base64"]?.string ?? "")) ?? []
  }

  static let files: [String: [UInt8]] = {
    let text = (try? Data(contentsOf: folder.appending(path: "files.json"))) ?? Data()
    let members = (try? JSONValue(parsing: Array(text)))?.object?.members ?? []
    return Dictionary(uniqueKeysWithValues: members.map { ($0.name, bytes($0.value)) })
  }()

  static let fileSystem = JobFileSystem(
    currentDirectory: "/jobs", homeDirectory: "/home/user",
    read: { path in
      if let bytes = files[path] { return .success(bytes) }
      return .failure(files.keys.contains { $0.hasPrefix(path + "/") } ? .unreadable : .missing)
    },
    list: { path in
      path == "."
        ? Array(files.keys)
        : files.keys.filter { $0.hasPrefix(path + "/") }.map { String($0.dropFirst(path.count + 1)) }
    })

  /// An integer is equal to the same number with a point.
  static func comparable(_ value: JSONValue) -> JSONValue {
    switch value {
    case .integer(let number): .number(Double(number))
    case .unsigned(let number): .number(Double(number))
    case .array(let elements): .array(elements.map(comparable))
    case .object(let object):
      .object(JSONObject(members: object.members.map { .init(name: $0.name, value: comparable($0.value)) }))
    default: value
    }
  }

  /// The first difference between two values.
  static func difference(_ ours: JSONValue?, _ theirs: JSONValue?, at path: String = "") -> String? {
    if ours == theirs { return nil }
    if let a = ours?.object, let b = theirs?.object {
      for name in Set((a.members + b.members).map(\.name)).sorted() {
        if let difference = difference(a[name], b[name], at: "\(path).\(name)") { return difference }
      }
    }
    if let a = ours?.array, let b = theirs?.array, a.count == b.count {
      for index in a.indices {
        if let difference = difference(a[index], b[index], at: "\(path)[\(index)]") { return difference }
      }
    }
    return "\(path) is \(ours?.text() ?? "absent") and should be \(theirs?.text() ?? "absent")"
  }

  /// What programs match in the text of an error: each place with its title, sorted, and the count of those not shown.
  /// An error without a place counts as a whole.
  static func titles(_ text: String) -> [Substring] {
    let title = #/.*?(?::\d+,[\d,\-]+|<nil>): [^;]*; /#
    let titles = text.split(separator: "\n").compactMap { $0.prefixMatch(of: title)?.output }
    let count = text.firstMatch(of: /, and \d+ other diagnostic\(s\)/).map { [$0.output] } ?? []
    return titles.isEmpty ? [text[...]] : titles.sorted() + count
  }

  /// Compares our explanations, which no recording has, with a file that is reviewed as a diff.
  static func expect(explanations: [String], in name: String) throws {
    let (file, text) = (folder.appending(path: name), explanations.map { $0 + "\n" }.joined())
    if ProcessInfo.processInfo.environment["UPDATE"] != nil {
      try text.write(to: file, atomically: true, encoding: .utf8)
    }
    let isCurrent = try String(contentsOf: file, encoding: .utf8) == text
    #expect(isCurrent, "run UPDATE=1 make test SUITE=JobFile, and read the changes of \(name)")
  }
}

extension JobFileRequest {
  init(_ name: String, _ text: String) {
    self.init(name: name, bytes: Array(text.utf8), random: RandomSource(seed: 1))
  }

  /// The options of the command.
  mutating func apply(_ arguments: [JSONValue]) -> JobFileError? {
    for argument in arguments.compactMap(\.string) {
      let value = argument.drop { $0 != "=" }.dropFirst()
      if argument.hasPrefix("-var=") {
        self.arguments.append(String(value))
      } else if argument.hasPrefix("-var-file=") {
        let name = String(value)
        guard let bytes = Corpus.files[name] else {
          return .unreadableVariableFile(name, reason: "open \(name): no such file or directory")
        }
        variableFiles.append(VariableFile(name: name, bytes: bytes))
      } else if argument == "-json" {
        format = .api
      } else if argument == "-hcl2-strict=false" {
        isStrict = false
      }
    }
    return nil
  }
}
