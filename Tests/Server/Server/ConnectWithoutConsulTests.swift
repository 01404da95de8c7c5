import JSON
import Testing
import Workload

@testable import Server

@Suite struct ConnectWithoutConsulTests {
  private func validate(_ connect: JSONValue, hasNetwork: Bool = true, node: JSONObject = [:]) throws -> String {
    let server = try LoneServer { if hasNetwork { $0.privateNetwork = PrivateNetwork(PrivateNetwork.standardRange) } }
    try server.addNode(isOurs: true, attributes: node)
    let service: JSONValue = ["Name": "s", "PortLabel": "80", "Connect": connect]
    let job = registration(group: ["Networks": [["Mode": "bridge"]], "Services": [service]])
    let answer = try server.call(.jobValidate, job)
    return "error: \(answer["Error"]?.string ?? "") warnings: \(answer["Warnings"]?.string ?? "")"
  }

  @Test func `sidecars are left out only with the private network and without Consul, and never in silence`() throws {
    let sidecar: JSONValue = ["SidecarService": [:]]
    let served = try validate(sidecar, node: ["consul.version": "1.8.0+nomadd"])
    #expect(served.hasPrefix("error:  warnings") && served.contains("intentions do not apply"), "\(served)")
    #expect(try validate(sidecar, hasNetwork: false).contains("needs Consul Connect"))
    let unable: [JSONObject] = [["consul.datacenter": "dc1"], ["nomadd.consul": "unreadable"]]
    for node in unable { #expect(try validate(sidecar, node: node).contains("needs Consul Connect")) }
    let able: [JSONObject] = [
      ["consul.datacenter": "dc1", "consul.connect": "true"], ["consul.version": "0.0.0+unavailable"],
    ]
    for node in able {
      let answer = try validate(sidecar, node: node)
      #expect(answer.hasPrefix("error:  warnings") && !answer.contains("intentions"), "\(answer)")
    }
  }

  @Test func `what only Consul can do is refused by name`() throws {
    #expect(try validate(["Native": true]).contains("for native = true"))
    #expect(try validate(["Gateway": ["Ingress": [:]]]).contains("for a gateway"))
    let upstream: JSONValue = ["DestinationName": "db", "LocalBindPort": 1, "Datacenter": "dc2"]
    #expect(try validate(["SidecarService": ["Proxy": ["Upstreams": [upstream]]]]).contains("upstream's datacenter"))
  }
}
