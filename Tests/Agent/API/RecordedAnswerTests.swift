import Base
import HTTP
import Testing
import Wire

@testable import API

/// Requests and responses recorded from Nomad. Its leader's decisions are fed to our machine as replies.
@Suite struct RecordedAnswerTests {
  let server = APIMachine(settings: APISettings(region: "global", isServer: true, isClient: false))

  @Test func `requests get the same responses as from Nomad`() throws {
    var decidedElsewhere = 0
    var results: [(name: String, problems: [String])] = []
    for entry in Corpus.lines("answers.jsonl") {
      let line = entry["request"]?.string ?? ""
      let body = entry["body"]?.string ?? ""
      let status = entry["status"]?.integer ?? 0
      let answer = entry["answer"] ?? nil
      let response: HTTPResponse
      switch server.handle(try request(body.isEmpty ? line : line + " " + body)) {
      case .respond(let immediate): response = immediate
      case .awaitHandshake, .identify, .webUI:
        Issue.record("\(line) needs a token")
        continue
      case .call(_, let context):
        guard let reply = reply(answer, status, context.projection) else {
          decidedElsewhere += 1
          continue
        }
        response = server.response(to: .reply(reply), for: context)
      }
      results.append((line, problems(response, Int(status), answer)))
    }
    print("decided by the leader or a client: \(decidedElsewhere)")
    Corpus.check("recorded answers", results, known: Self.known)
  }

  /// Requests that get a different response, and why.
  static let known: [String: String] = {
    var known = [
      "DELETE /v1/job/s1?no_shutdown_delay=x": "the real text has a stray letter"
    ]
    for parameter in ["index", "per_page", "stale", "wait"] {
      known["GET /v1/vars?\(parameter)=x"] = "the real text ends in another one without a space between them"
    }
    return known
  }()

  private func problems(_ response: HTTPResponse, _ status: Int, _ answer: JSONValue) -> [String] {
    guard response.status == status else { return ["\(response.status) \(response.text.prefix(120)), not \(status)"] }
    if let text = answer.string, response.text == text { return [] }
    if let text = answer.string, text.hasSuffix("; TEXT"), response.text.hasPrefix(text.dropLast(4)) { return [] }
    guard let found = try? JSONValue(parsing: response.body) else {
      return response.body.isEmpty && answer.isNull ? [] : ["\(response.text.prefix(200)), not \(answer)"]
    }
    let expected = (try? JSONValue(parsing: Array((answer.string ?? "").utf8))) ?? answer
    return Corpus.differences(expected, found)
  }

  /// The reply of a server that leads to this answer; `nil` if a server refused the call.
  private func reply(_ answer: JSONValue, _ status: Int64, _ projection: Projection) -> [UInt8]? {
    var reply: [UInt8] = []
    func member(_ name: StaticString) -> [UInt8] {
      reply.packMapHeader(1)
      reply.pack(name)
      reply.packReply(answer)
      return reply
    }
    switch (projection, status) {
    case (.member(let name, _, _, _), 200): return member(name.name)
    case (.member(_, _, _, let missing?), 404) where answer == .string(missing): return [0x80]
    case (.wholeRequiring(_, _, _, let missing), 404) where answer == .string(missing): return [0x80]
    case (.whole, 200), (.wholeRequiring, 200):
      reply.packReply(answer)
      return reply
    case (.nothing, 200), (.variable(isDeletion: true), 204): return [0x80]
    case (.variable, 200): return member("Output")
    case (.variable, 409):
      reply.packMapHeader(2)
      reply.pack("Result" as StaticString)
      reply.pack("conflict")
      reply.pack("Conflict" as StaticString)
      // Its JSON is sent as text.
      reply.packReply((try? JSONValue(parsing: Array((answer.string ?? "").utf8))) ?? nil)
      return reply
    default: return nil
    }
  }
}

extension [UInt8] {
  /// Reverses the conversion from reply to response, for the few values in which they differ.
  fileprivate mutating func packReply(_ value: JSONValue, named name: String = "") {
    switch value {
    case .string("2000-01-01T00:00:00Z"): pack(GoTime(seconds: 63_082_281_600, nanoseconds: 0))
    case .string(let text):
      if name == "Hash", let bytes = try? Base64.decode(text) {
        pack(raw: bytes)
      } else if ["LockDelay", "TTL"].contains(name), let interval = GoDuration.parse(text) {
        pack(interval)
      } else {
        pack(text)
      }
    case .array(let elements):
      packArrayHeader(elements.count)
      for element in elements { packReply(element) }
    case .object(let object):
      packMapHeader(object.members.count)
      for member in object.members {
        pack(member.name)
        packReply(member.value, named: member.name)
      }
    default: value.pack(into: &self)
    }
  }
}
