import Base
import JSON
import Scheduler
import Testing
import Workload

/// One static port on a node with two addresses.
@Suite struct MappedPortTests {
  private static func job(_ name: String, mode: String, hostNetwork: String) -> JSONValue {
    let port: JSONValue = ["Label": "http", "Value": 8080, "HostNetwork": .string(hostNetwork)]
    let network: JSONValue = ["Mode": .string(mode), "ReservedPorts": [port]]
    let group: JSONValue = ["Name": "g", "Networks": [network], "Tasks": [["Name": "t", "Driver": "exec"]]]
    return ["ID": .string(name), "TaskGroups": [group]]
  }

  @Test(arguments: [
    ("bridge", "bridge", "default", 0), ("host", "bridge", "default", 0), ("host", "host", "default", 1),
    ("bridge", "bridge", "public", 1),
  ])
  func `a port that will be mapped on all addresses must be free on all`(
    holder: String, mode: String, secondNetwork: String, placed: Int
  ) throws {
    let player = try Player(["nodes": ["a": [:]]])
    player.cluster.change("a") { (node: inout NodeProfile) in
      node.resources.addresses.append(NodeResources.Address(alias: secondNetwork, address: "10.0.0.2"))
    }
    try player.play(["run": Self.job("first", mode: holder, hostNetwork: "default")])
    #expect(player.cluster.allocations.count == 1)
    let second = try Job(Self.job("second", mode: mode, hostNetwork: secondNetwork))
    #expect(player.dryRun(second).placed.count == placed)
  }
}
