import JSON
import Testing
import Workload

@testable import Server

@Suite struct GatewayTests {
  private let server: LoneServer

  init() throws {
    server = try LoneServer()
    try server.addNode(isOurs: false, attributes: ["consul.version": "1.20.0"])
  }

  private func job(port: Int64) -> JSONObject {
    let listener: JSONValue = ["Port": .integer(port), "Services": [["Name": "api"]]]
    let service: JSONValue = ["Name": "edge", "Connect": ["Gateway": ["Ingress": ["Listeners": [listener]]]]]
    return registration(group: ["Networks": [["Mode": "bridge"]], "Services": [service], "Tasks": []])
  }

  private var writtenPorts: [Int64] {
    server.consulEntries.compactMap { $0["Listeners"]?.array?.first?["Port"]?.integer }
  }

  @Test func `each registration and revert writes the entry, and a dry run does not`() throws {
    _ = try server.call(.jobValidate, job(port: 1))
    _ = try server.call(.jobPlan, job(port: 1))
    for port: Int64 in [80, 80, 81] { _ = try server.call(.jobRegister, job(port: port)) }
    _ = try server.call(.jobRevert, ["JobID": "web", "JobVersion": 0])
    #expect(writtenPorts == [80, 80, 81, 80])
  }

  @Test func `a job that Consul refuses is not stored, and may be tried again at once`() throws {
    server.consulRefusal = "no such service"
    #expect(try server.refusal(.jobRegister, job(port: 80)).contains("no such service"))
    #expect(server.state.job(JobKey(id: "web")) == nil)
    server.consulRefusal = nil
    _ = try server.call(.jobRegister, job(port: 80))
    #expect(server.state.job(JobKey(id: "web")) != nil)
  }
}
