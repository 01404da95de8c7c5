import JSON
import Server
import Testing
import Wire

@Suite struct RequestValueTests {
  private let server: LoneServer

  init() throws { server = try LoneServer() }

  @Test(arguments: [RPCMethod.jobDeregister, .jobEvaluate, .jobRevert, .jobStable, .jobScale, .jobDispatch])
  func `a change to a job in the wildcard namespace is refused`(method: RPCMethod) throws {
    try server.run()
    let text = try server.refusal(method, ["JobID": "web", "Namespace": "*"])
    #expect(text.contains(method == .jobDeregister ? "name the job's namespace" : "not found"))
  }

  @Test(arguments: ["Value", "To"], [-2, -1, 1, 65_535, 65_536] as [Int64])
  func `the ports of groups and tasks must be in range`(field: String, number: Int64) throws {
    var port: JSONObject = ["Label": "web"]
    port[field] = .integer(number)
    let networks: JSONObject = ["Networks": [["ReservedPorts": [.object(port)]]]]
    for request in [registration(group: networks), registration(task: ["Resources": .object(networks)])] {
      if (1...65_535).contains(number) || (field == "To" && number == -1) {
        _ = try server.call(.jobRegister, request)
      } else {
        #expect(try server.refusal(.jobRegister, request).contains("network validation failed"))
      }
    }
  }

  @Test(arguments: ["", "Name == box"])
  func `the node list ignores reverse with and without a filter, as Nomad does`(filter: String) throws {
    try server.addNode()
    let last: JSONValue = "22222222-2222-4333-8444-555555555555"
    let node: JSONValue = [
      "ID": last, "SecretID": last, "Name": "box", "Datacenter": "dc1", "Attributes": ["kernel.name": "linux"],
    ]
    _ = try server.call(.nodeRegister, ["Node": node])
    let nodes = try server.call(.nodeList, ["Filter": .string(filter), "Reverse": true])["Nodes"]?.array
    #expect(nodes?.compactMap { $0.object?["ID"] } == [LoneServer.nodeID, last])
  }
}
