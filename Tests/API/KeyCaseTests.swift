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

  private func lowered(_ value: JSONValue) -> JSONValue {
    if let elements = value.array { return .array(elements.map(lowered)) }
    guard let members = value.object?.members else { return value }
    return .object(
      JSONObject(
        members: members.map {
          .init(name: $0.name.hasPrefix("My") ? $0.name : $0.name.lowercased(), value: lowered($0.value))
        }))
  }

  private func sent(_ request: HTTPRequest) throws -> JSONValue? {
    guard case .call(.rpc(let rpc), _) = APIMachine(settings: serverSettings).handle(request) else { return nil }
    return try JSONValue(parsing: Array(try describe(rpc.body).utf8))
  }

  @Test(arguments: requests)
  func `keys in lower case make the same call`(line: String) throws {
    var request = try request(line)
    let expected = try #require(try sent(request))
    #expect(expected.text().contains("My") == line.contains("My"))
    request.body = Array(lowered(try JSONValue(parsing: request.body)).text().utf8)
    #expect(Corpus.differences(expected, try #require(try sent(request))) == [])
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
