import Base
import HTTP
import Testing

@testable import API

/// Go matches the keys of a struct without regard to case, at every depth. Keys of maps are data, and keep theirs.
@Suite struct KeyCaseTests {
  /// Keys that begin with `My` belong to maps.
  private static let requests = [
    #"POST /v1/jobs/statuses {"Jobs":[{"ID":"web","Namespace":"blue"}],"IncludeChildren":true}"#,
    """
    PUT /v1/namespace/n {"Meta":{"MyKey":"v"},"Capabilities":{"DisabledTaskDrivers":["raw_exec"]},
    "NodePoolConfiguration":{"Default":"p","Allowed":["p"]},"RequiredExtraClaims":{"MyKey":"v"}}
    """,
    #"PUT /v1/node/pool/p {"Name":"p","Meta":{"MyKey":"v"},"SchedulerConfiguration":{"SchedulerAlgorithm":"spread"}}"#,
    """
    PUT /v1/operator/scheduler/configuration {"RejectJobRegistration":true,
    "PreemptionConfig":{"SysBatchSchedulerEnabled":true,"BatchSchedulerEnabled":true}}
    """,
    #"PUT /v1/var/a?lock-acquire {"Items":{"MyKey":"v"},"Lock":{"TTL":"15s"}}"#,
    #"PUT /v1/node/a/drain {"DrainSpec":{"Deadline":5},"Meta":{"MyKey":"v"}}"#,
    """
    PUT /v1/jobs {"Job":{"ID":"j","Namespace":"blue","Meta":{"MyKey":"v"},"TaskGroups":[{"Name":"g",
    "Consul":{"Namespace":"n"},"Services":[{"Name":"s","Connect":{"SidecarService":{},
    "SidecarTask":{"Env":{"MyName":"v"},"Resources":{"MemoryMB":20}}}}],
    "Tasks":[{"Name":"t","Config":{"MyKey":1},"Env":{"MyKey":"v"},"Resources":{"NUMA":{"Affinity":"none"}}}]}]}}
    """,
  ]

  /// Gives each letter of each key a seeded case. A planted flaw drops the changed keys below `depth`, as a reader
  /// would that ignores case only down to there.
  private func scrambled(_ value: JSONValue, _ random: inout RandomSource, depth: Int) -> JSONValue {
    if let elements = value.array { return .array(elements.map { scrambled($0, &random, depth: depth) }) }
    guard let members = value.object?.members else { return value }
    var object = JSONObject()
    for member in members {
      let letters = member.name.map { random.chance(0.5) ? $0.uppercased() : $0.lowercased() }
      let name = member.name.hasPrefix("My") ? member.name : letters.joined()
      if depth > 0 || name == member.name { object[name] = scrambled(member.value, &random, depth: depth - 1) }
    }
    return .object(object)
  }

  private func differences(_ line: String, seed: UInt64, depth: Int = .max) throws -> [String] {
    var (request, random) = (try request(line), RandomSource(seed: seed))
    let expected = try #require(try sent(request))
    #expect(expected.text().contains("My") == line.contains("My"))
    request.body = Array(scrambled(try JSONValue(parsing: request.body), &random, depth: depth).text().utf8)
    return Corpus.differences(expected, try #require(try sent(request)))
  }

  private func sent(_ request: HTTPRequest) throws -> JSONValue? {
    guard case .call(.rpc(let rpc), _) = APIMachine(settings: serverSettings).handle(request) else { return nil }
    return try JSONValue(parsing: Array(try describe(rpc.body).utf8))
  }

  @Test(arguments: requests)
  func `keys in any case make the same call`(line: String) throws {
    for seed in 1...10 as ClosedRange<UInt64> { #expect(try differences(line, seed: seed) == [], "seed \(seed)") }
  }

  @Test func `a reader that ignores case only near the top is found`() throws {
    #expect(try differences(try #require(Self.requests.last), seed: 1, depth: 5) != [])
  }

  @Test(arguments: [
    #"PUT /v1/namespace/n {"Meta":{"a":1}}"#, #"PUT /v1/namespace/n {"Capabilities":{"EnabledTaskDrivers":"a"}}"#,
    #"PUT /v1/namespace/n {"NodePoolConfiguration":7}"#, #"POST /v1/jobs/statuses {"Jobs":[7]}"#,
    #"PUT /v1/node/pool/p {"Name":"p","SchedulerConfiguration":{"SchedulerAlgorithm":[]}}"#,
  ])
  func `a nested value of the wrong type is refused`(line: String) throws {
    #expect(try sent(try request(line)) == nil)
  }
}
