import Foundation
import Testing
import Wire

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

  /// Decodes the record and encodes it again; nil for a kind that is only read.
  static func roundTrip(_ kind: String, _ bytes: [UInt8]) throws(WireError) -> [UInt8]? {
    var reader = MessagePackReader(bytes.bytes)
    var out: [UInt8] = []
    switch kind {
    case "allocation": try Allocation(&reader).pack(into: &out)
    case "evaluation": try Evaluation(&reader).pack(into: &out)
    case "deployment": try Deployment(&reader).pack(into: &out)
    case "job": try Job(&reader).pack(into: &out)
    default:
      _ = try NodeProfile(&reader)
      return nil
    }
    return out
  }
}

func isSame(_ a: [UInt8], _ b: [UInt8], _ style: EncodedComparison.Style) -> Bool {
  EncodedComparison(style: style).areEqual(a.bytes, b.bytes)
}
