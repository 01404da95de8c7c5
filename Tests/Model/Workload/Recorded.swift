import Foundation
import JSON
import Testing
import Wire
import Workload

@testable import Workload

/// One record as sent by Nomad: see `Corpus/README.md`.
struct Recorded: Decodable, Sendable {
  let kind: String
  let version: String
  let base64: String

  var bytes: [UInt8] { [UInt8](Data(base64Encoded: base64) ?? Data()) }

  static let all: [Recorded] = {
    let file = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "Corpus/records.jsonl")
    let lines = ((try? Data(contentsOf: file)) ?? Data()).split(separator: 10)
    return lines.compactMap { try? JSONDecoder().decode(Recorded.self, from: $0) }
  }()

  static func all(_ kind: String) -> [Recorded] { all.filter { $0.kind == kind } }

  /// Decodes the record and encodes it again.
  static func roundTrip(_ kind: String, _ bytes: [UInt8]) throws(WireError) -> [UInt8] {
    var reader = MessagePackReader(bytes.bytes)
    var out: [UInt8] = []
    switch kind {
    case "allocation": try Allocation(&reader).pack(into: &out)
    case "evaluation": try Evaluation(&reader).pack(into: &out)
    case "deployment": try Deployment(&reader).pack(into: &out)
    case "job": try Job(&reader).pack(into: &out)
    default: try Node(&reader).pack(into: &out)
    }
    return out
  }
}

/// Whether two encoded records say the same: order and the width of numbers aside, and with empty like absent.
func isSame(_ a: [UInt8], _ b: [UInt8]) -> Bool {
  func tree(_ bytes: [UInt8]) -> JobDefinition? {
    var reader = MessagePackReader(bytes.bytes)
    // Any record can be compared as a job is: to a job, all its fields are unknown ones.
    return (try? JSONObject(encodedJob: &reader)).map(JobDefinition.init)
  }
  guard let first = tree(a), let second = tree(b) else { return false }
  return first.isEquivalent(to: second)
}
