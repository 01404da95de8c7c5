import JSON
import State
import Testing
import Wire

/// What `job plan` says about the addresses at which a job's ports will answer.
@Suite struct PublicPortTests {
  /// The node offers `address` for ports, and maps those of the bridge on `alsoAt` too.
  private func warnings(address: String, alsoAt: String?, mode: String, count: Int64 = 2, fits: Bool = true) throws
    -> String
  {
    let server = try LoneServer()
    var attributes: JSONObject = ["kernel.name": "linux", "driver.raw_exec": "1", "nomad.version": "2.0.5"]
    attributes["plugins.cni.version.bridge"] = "1.5.0"
    for plugin in ["firewall", "host-local", "loopback", "portmap"] {
      attributes["plugins.cni.version." + plugin] = "1.5.0"
    }
    if let alsoAt { attributes[PublicAddress.attribute] = .string(alsoAt) }
    let offered: JSONValue = [["Family": "ipv4", "Alias": "default", "Address": .string(address)]]
    let resources: JSONValue = [
      "Cpu": ["CpuShares": 4000], "Memory": ["MemoryMB": 4000], "Disk": ["DiskMB": 10000],
      "Networks": [["Mode": "host", "Device": "eth0", "IP": .string(address)], ["Mode": "bridge"]],
      "NodeNetworks": [["Mode": "host", "Device": "eth0", "Addresses": offered], ["Mode": "bridge"]],
    ]
    let node: JSONValue = [
      "ID": LoneServer.nodeID, "SecretID": LoneServer.secret, "Name": "box", "Datacenter": "dc1", "Status": "ready",
      "Attributes": .object(attributes), "NodeResources": resources,
      "Drivers": ["raw_exec": ["Detected": true, "Healthy": true]],
    ]
    _ = try server.call(.nodeRegister, ["Node": node])
    let group: JSONValue = [
      "Name": "g", "Count": .integer(count), "EphemeralDisk": ["SizeMB": fits ? 300 : 90_000],
      "Networks": [["Mode": .string(mode), "DynamicPorts": [["Label": "db"]]]],
      "Tasks": [["Name": "t", "Driver": "raw_exec", "Config": ["command": "/bin/true"]]],
    ]
    let reply = try server.call(.jobPlan, ["Job": ["ID": "web", "TaskGroups": [group]]])
    #expect((reply["FailedTGAllocs"]?.object?.members.isEmpty != false) == fits)
    return reply["Warnings"]?.string ?? ""
  }

  @Test(
    arguments: [
      ("203.0.113.7", nil, "host", "203.0.113.7"), ("10.0.0.7", "203.0.113.8", "bridge", "203.0.113.8"),
      ("10.0.0.7", "203.0.113.8", "host", nil), ("10.0.0.7", nil, "bridge", nil), ("127.0.0.1", nil, "host", nil),
    ] as [(String, String?, String, String?)])
  func `a plan says when a port will answer on a public address`(
    address: String, alsoAt: String?, mode: String, named: String?
  ) throws {
    let lines = try warnings(address: address, alsoAt: alsoAt, mode: mode).split(separator: "\n")
    let said = lines.filter { $0.contains("public address") }
    #expect(said.count == (named == nil ? 0 : 1))
    for (count, fits) in [(Int64(0), true), (1, false)] {
      let unplaced = try warnings(address: address, alsoAt: alsoAt, mode: mode, count: count, fits: fits)
      #expect(unplaced.contains("public address") == (named != nil))
    }
    guard let named else { return }
    #expect(said.first?.hasPrefix(#"Port "db" of group "g" will answer on the public address \#(named) "#) == true)
  }
}
