import Base
import HTTP
import Testing
import Wire

@testable import API

/// The calls that Nomad made for a request, and the responses it built from the replies.
@Suite struct RecordedCallTests {
  let server = APIMachine(settings: APISettings(region: "global", isServer: true, isClient: false))

  func call(_ line: String, _ body: String = "") throws -> (APIRPC, APIContext)? {
    let request = try request(body.isEmpty ? line : line + " " + body)
    if case .call(.rpc(let rpc), let context) = server.handle(request) { return (rpc, context) }
    return nil
  }

  /// Go reads an absent field as its zero value, so those are left out. A job is compared as it is.
  func asDecoded(_ value: JSONValue) -> JSONValue {
    if let elements = value.array { return .array(elements.map(asDecoded)) }
    guard var object = value.object else { return value }
    object.members.removeAll { [nil, false, 0, ""].contains($0.value) }
    for index in object.members.indices where object.members[index].name != "Job" {
      object.members[index].value = asDecoded(object.members[index].value)
    }
    return .object(object)
  }

  @Test func `requests become the same calls as in Nomad`() throws {
    let results = try Corpus.lines("requests.jsonl").map { entry in
      let line = entry["request"]?.string ?? ""
      guard let (rpc, _) = try call(line, entry["body"]?.string ?? "") else { return (line, ["no call"]) }
      var expected = try #require(entry["rpc"]?.object)
      var found = try #require(JSONValue(parsing: Array(try describe(rpc.body).utf8)).object)
      // Servers change these in transit.
      for name in ["AllowStale", "AuthToken", "Forwarded", "IdempotencyToken", "MinQueryIndex", "MaxQueryTime"] {
        expected[name] = nil
        found[name] = nil
      }
      // Notes for nomadd's leaders, which Nomad skips.
      (found["LacksPriority"], found["NomaddMerged"]) = (nil, nil)
      var problems = Corpus.differences(asDecoded(.object(expected)), asDecoded(.object(found)))
      let method = entry["method"]?.string ?? ""
      if rpc.method.name != method, rpc.method.name != "Client" + method { problems.append("calls \(rpc.method.name)") }
      return (line, problems)
    }
    Corpus.check("recorded requests", results)
  }

  @Test func `replies become the same responses as in Nomad`() throws {
    let results = try Corpus.lines("replies.jsonl").map { entry in
      let path = entry["path"]?.string ?? ""
      guard let (_, context) = try call("GET " + path) else { return (path, ["no call"]) }
      let reply = try Base64.decode(entry["reply"]?.string ?? "")
      let response = server.response(to: .reply(reply), for: context)
      guard response.status == 200 else { return (path, ["\(response.status): \(response.text)"]) }
      return (path, Corpus.differences(entry["answer"] ?? nil, try JSONValue(parsing: response.body)))
    }
    Corpus.check("recorded replies", results)
  }

  @Test func `a dispatched payload is decompressed`() throws {
    // The literal "payload text\n" in Snappy's block format, as a server stores it.
    let text = Array("payload text\n".utf8)
    let stored = [UInt8(text.count), UInt8(text.count - 1) << 2] + text
    var reply: [UInt8] = []
    reply.packMapHeader(1)
    reply.pack("Job" as StaticString)
    reply.packMapHeader(1)
    reply.pack("Payload" as StaticString)
    reply.pack(raw: stored)
    let (_, context) = try #require(try call("GET /v1/job/par/dispatch-1"))
    #expect(
      server.response(to: .reply(reply), for: context).text == #"{"Payload":"cGF5bG9hZCB0ZXh0Cg=="}"#)
  }

  @Test func `back references in compressed payloads may overlap`() {
    func expand(_ bytes: [UInt8]) -> String? {
      Snappy.expand(bytes.bytes).map { String(decoding: $0, as: UTF8.self) }
    }
    // "ab", then 8 bytes from 2 bytes before.
    #expect(expand([10, 0x04, 0x61, 0x62, 0x11, 0x02]) == "ababababab")
    #expect(expand([10, 0x04, 0x61, 0x62, 0x1E, 0x02, 0x00]) == "ababababab")
    #expect(expand([0]) == "")
    for bad: [UInt8] in [
      [], [10], [0xFF, 0xFF, 0xFF, 0xFF, 0xFF], [0xFF, 0xFF, 0xFF, 0xFF, 0x0F], [2, 0x04, 0x61], [4, 0x01, 0x01],
      [10, 0x04, 0x61, 0x62, 0x11, 0x03], [3, 0x04, 0x61, 0x62, 0x11, 0x02], [9, 0xFC, 0xFF, 0xFF, 0xFF, 0xFF],
    ] { #expect(expand(bad) == nil, "\(bad)") }
  }

  @Test func `hostile payloads never trap`() {
    var random = RandomSource(seed: 7)
    for _ in 0..<20_000 {
      let bytes = (0..<random.below(24)).map { _ in UInt8(truncatingIfNeeded: random.next()) }
      _ = Snappy.expand(bytes.bytes)
    }
  }
}
