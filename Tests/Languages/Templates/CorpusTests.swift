import Base
import Configuration
import Crypto
import Foundation
import JSON
import Templates
import Testing

/// Templates and how Nomad 2.0.5 rendered them.
@Suite struct CorpusTests {
  private static let now: Int64 = 1_797_492_099

  private enum CaseResult: String { case agrees, refused, accepted, differs }

  private static func lines(_ name: String) throws -> [ArraySlice<UInt8>] {
    let url = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appending(path: "Corpus/" + name)
    return Array(try Data(contentsOf: url)).split(separator: 0x0A)
  }

  /// `Corpus/differences.txt` names the cases that do not agree. It may only shrink.
  @Test func `templates render as in Nomad`() throws {
    var known: [Int: CaseResult] = [:]
    for line in try Self.lines("differences.txt") where line.first != UInt8(ascii: "#") {
      let words = String(decoding: line, as: UTF8.self).split(separator: " ").map(String.init)
      let number = try #require(Int(words[0]))
      known[number] = CaseResult(rawValue: words[1])
    }
    let examples = try Self.lines("templates.jsonl").map { try JSONValue(parsing: Array($0)) }
    var agreed = 0
    for (line, example) in zip(1..., examples) {
      let (caseResult, expected) = (judge(example), known.removeValue(forKey: line) ?? .agrees)
      #expect(caseResult == expected, "templates.jsonl:\(line): \(example["template"]?.text().prefix(200) ?? "")")
      if caseResult == .agrees { agreed += 1 }
    }
    #expect(known.isEmpty, "these lines are not in the corpus")
    print("conformance: templates: \(agreed) of \(examples.count) agree")
  }

  /// The folder with other people's templates, which this repository does not contain.
  private static let outside = ProcessInfo.processInfo.environment["CORPUS"]

  @Test(.enabled(if: outside != nil, "needs CORPUS"))
  func `the templates of public job files render as in Nomad`() throws {
    let file = URL(filePath: try #require(Self.outside)).appending(path: "templates.jsonl")
    let examples = try Data(contentsOf: file).split(separator: 0x0A).map { try JSONValue(parsing: Array($0)) }
      .filter { $0["about"] == nil }
    let wrong = examples.filter { judge($0) != .agrees }.map { $0["source"]?.text() ?? "" }
    #expect(!examples.isEmpty && wrong.isEmpty, "\(wrong)")
    print("conformance: public templates: \(examples.count - wrong.count) of \(examples.count) agree")
  }

  @Test(arguments: [TemplateQuery.Kind.vaultWrite, .vaultCertificate])
  func `the name of a write to Vault says nothing about its body`(kind: TemplateQuery.Kind) {
    var query = TemplateQuery(kind, "pki/issue/web")
    query.choice = #"{"password":"1234"}"#
    #expect(query.description == "\(kind.rawValue)(pki/issue/web)")
  }

  private func judge(_ example: JSONValue) -> CaseResult {
    let options = example["options"] ?? .null
    let fails = example["error"]?.string != nil
    do throws(TemplateError) {
      let rendering = try Template(
        example["template"]?.string ?? "", left: options["left"]?.string ?? "", right: options["right"]?.string ?? ""
      ).render(inputs(example))
      if let first = rendering.unansweredQueries.min() {
        // Nomad also shows a hash of what is written to Vault, which nomadd leaves out on purpose.
        let waits = example["waits"]?.string?.replacing(#/ -> [0-9a-f]{8}\)/#, with: ")")
        return waits?.hasPrefix("Missing: \(first)") == true ? .agrees : fails ? .accepted : .differs
      }
      let text = try rendering.result.get()
      let variables = options["env"]?.bool == true ? try EnvironmentFile.parse(text) : []
      if fails { return .accepted }
      let hasVariables = (example["environment"]?.object?.members ?? []).allSatisfy { wanted in
        // The recorded agent had this one in its own environment.
        wanted.name == "FOO_AGENT" || variables.last { $0.name == wanted.name }?.value == wanted.value.string
      }
      return hasVariables && text == example["output"]?.string?.replacing("UNIXTIME", with: "\(Self.now)")
        ? .agrees : .differs
    } catch {
      return fails ? .agrees : .refused
    }
  }

  private func inputs(_ example: JSONValue) -> TemplateInputs {
    let given = example["given"] ?? .null
    var inputs = TemplateInputs()
    inputs.failsOnMissingKey = example["options"]?["error_on_missing_key"]?.bool == true
    inputs.usesConsul = true
    inputs.deniedFunctions = ["executeTemplate"]  // As on the recorded client.
    inputs.environment = { $0 == "attr.consul.datacenter" ? "dc1" : given["env"]?[$0]?.string }
    inputs.time = WallTime(unixNanoseconds: Self.now * 1_000_000_000)
    inputs.resolveFilePath = { $0.hasPrefix("ALLOC/t/") ? $0 : nil }
    inputs.answer = {
      if $0.kind == .consul, given["consul"]?.string == "away" { return .none }
      if $0.isVault { return given["vault"]?.object == nil ? .none : .some(answer($0, given)) }
      return $0.isLocal || $0.region == "global" ? .some(answer($0, given)) : .none
    }
    return inputs
  }

  private func choose(_ choice: String, from all: [JSONValue]) -> [JSONValue] {
    let parts = choice.split(separator: "|", maxSplits: 1, omittingEmptySubsequences: false)
    guard let count = Int(parts[0]) else { return all }
    func rank(_ record: JSONValue) -> [UInt8] {
      var bytes: [UInt8] = []
      bytes.append(bigEndian: record["Port"]?.unsigned ?? 0)
      for name in ["AllocID", "ID", "Namespace", "Address", "Name"] {
        bytes += (record[name]?.string ?? "default").utf8
      }
      for tag in record["Tags"]?.array ?? [] { bytes += (tag.string ?? "").utf8 }
      return Digest.sha256.of(bytes + parts[1].utf8) ?? []
    }
    return Array(all.sorted { rank($0).lexicographicallyPrecedes(rank($1)) }.prefix(count))
  }

  /// Simulates the servers and the host.
  private func answer(_ query: TemplateQuery, _ given: JSONValue) -> JSONValue {
    var variables: [JSONValue] = []
    for member in given["variables"]?.object?.members ?? [] {
      let parts = (member.name + "@default").split(separator: "@").map(String.init)
      guard parts[1] == query.namespace, parts[0].hasPrefix(query.name) else { continue }
      variables.append(["Path": .string(parts[0]), "Namespace": .string(parts[1]), "Items": member.value])
    }
    var services: [String: [JSONValue]] = [:]
    for var record in given["services"]?.array?.compactMap(\.object) ?? [] {
      record["ServiceName"] = record["Name"]
      record["NodeID"] = record["Node"]
      services[record["Name"]?.string ?? "", default: []].append(.object(record))
    }
    switch query.kind {
    case .identity, .consulToken, .vaultToken, .vaultList, .vaultCertificate: return .null
    case .vaultRead, .vaultWrite:
      let versioned = query.name.replacing("/", with: "/data/", maxReplacements: 1)
      return ["data": given["vault"]?[query.name] ?? given["vault"]?[versioned] ?? .null]
    case .consul: return RecordedConsul(data: given["consul"] ?? .null).answer(query.name)
    case .file: return given["files"]?[query.name] ?? ["Error": "no such file"]
    case .addresses:
      let loopback = [("127.0.0.1", 8), ("::1", 128)].compactMap { text, length in
        IPAddress(text).map { InterfaceAddress(name: "lo", address: $0, prefixLength: length) }
      }
      let text = try? HostFacts(hostName: "", interfaces: loopback).evaluate("{{ \(query.name) }}")
      return text.map(JSONValue.string) ?? ["Error": "refused"]
    case .variable: return variables.first { $0["Path"]?.string == query.name } ?? .null
    case .variables: return .array(variables)
    case .service: return .array(choose(query.choice, from: services[query.name] ?? []))
    case .services:
      let list = services.map { name, records -> JSONValue in
        let tags = Set(records.flatMap { $0["Tags"]?.array ?? [] })
        return ["ServiceName": .string(name), "Tags": .array(Array(tags))]
      }
      return [["Services": .array(list)]]
    }
  }

  @Test(arguments: [
    "{{range 9223372036854775807}}{{end}}", "{{range 99999}}{{range 99999}}{{end}}{{end}}",
    "{{loop -9223372036854775808 9223372036854775807}}", "{{printf `%999999999999d` 1}}",
    "{{$s := `x`}}{{range 99}}{{$s = print $s $s}}{{end}}", "{{$l := 1}}{{range 99}}{{$l = sprig_list $l $l}}{{end}}",
    "{{$l := 1}}{{range 999}}{{$l = sprig_list $l}}{{end}}", "{{indent 9223372036854775807 `x`}}",
    "{{define `a`}}{{template `a`}}{{end}}{{template `a`}}",
    "{{$s := sprig_repeat 9999 `x`}}{{range 999}}{{$s}}{{end}}",
    "{{sprig_seq 9223372036854775806}}", "{{printf `%.999999999999f` 1.5}}", "{{printf `%*d` -9223372036854775808 1}}",
    "{{$m := sprig_dict}}{{range 999}}{{$_ := sprig_set $m `a` $m}}{{end}}",
    "{{range 999}}{{nomadVar (print .)}}{{end}}",
  ])
  func `work and output are limited`(text: String) throws {
    let result = try Template(text).render(TemplateInputs()).result
    #expect(throws: TemplateError.self) { try result.get() }
  }
}
