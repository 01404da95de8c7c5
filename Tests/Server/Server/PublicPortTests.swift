import Diagnostics
import JSON
import State
import Testing
import Wire
import Workload

/// What `job plan` and `job run` say about the addresses at which a job's ports will answer.
@Suite struct PublicPortTests {
  /// The node offers `address` for ports, and maps those of the bridge on `alsoAt` too.
  private func addNode(
    to server: LoneServer, id: JSONValue = LoneServer.nodeID, address: String, alsoAt: String?, diskMB: Int64 = 10000,
    more: [String: String] = [:]
  ) throws {
    var attributes: JSONObject = ["kernel.name": "linux", "driver.raw_exec": "1", "nomad.version": "2.0.5"]
    attributes["unique.network.ip-address"] = .string(address)
    for (name, value) in more { attributes[name] = .string(value) }
    attributes["plugins.cni.version.bridge"] = "1.5.0"
    for plugin in ["firewall", "host-local", "loopback", "portmap"] {
      attributes["plugins.cni.version." + plugin] = "1.5.0"
    }
    if let alsoAt {
      attributes[alsoAt.contains(":") ? PublicAddress.ipv6Attribute : PublicAddress.attribute] = .string(alsoAt)
    }
    let offered: JSONValue = [["Family": "ipv4", "Alias": "default", "Address": .string(address)]]
    let resources: JSONValue = [
      "Cpu": ["CpuShares": 4000], "Memory": ["MemoryMB": 4000], "Disk": ["DiskMB": .integer(diskMB)],
      "Networks": [["Mode": "host", "Device": "eth0", "IP": .string(address)], ["Mode": "bridge"], ["Mode": "cni/a"]],
      "NodeNetworks": [
        ["Mode": "host", "Device": "eth0", "Addresses": offered], ["Mode": "bridge"], ["Mode": "cni/a"],
      ],
    ]
    let node: JSONValue = [
      "ID": id, "SecretID": id, "Name": "box", "Datacenter": "dc1", "Status": "ready",
      "Attributes": .object(attributes), "NodeResources": resources,
      "Drivers": ["raw_exec": ["Detected": true, "Healthy": true]],
    ]
    _ = try server.call(.nodeRegister, ["Node": node])
  }

  private func warnings(address: String, alsoAt: String?, mode: String, count: Int64 = 2, fits: Bool = true) throws
    -> String
  {
    let server = try LoneServer()
    try addNode(to: server, address: address, alsoAt: alsoAt)
    let group: JSONValue = [
      "Name": "g", "Count": .integer(count), "EphemeralDisk": ["SizeMB": fits ? 300 : 90_000],
      "Networks": [["Mode": .string(mode), "DynamicPorts": [["Label": "db"]]]],
      "Tasks": [["Name": "t", "Driver": "raw_exec", "Config": ["command": "/bin/true"]]],
    ]
    let reply = try server.call(.jobPlan, ["Job": ["ID": "web", "TaskGroups": [group]]])
    #expect((reply["FailedTGAllocs"]?.object?.members.isEmpty != false) == fits)
    return reply["Warnings"]?.string ?? ""
  }

  @Test(arguments: ["cni/a", "bridge", "host"])
  func `a public IPv6 address counts for the networks of the operator`(mode: String) throws {
    let said = try warnings(address: "10.0.0.7", alsoAt: "2001:db8::7", mode: mode)
    #expect(said.contains("may answer on a public address") == (mode == "cni/a"))
  }

  @Test(arguments: ["203.0.113.7", "10.0.0.7"])
  func `a plan without changes names the public ports that stay`(address: String) throws {
    let server = try LoneServer()
    try addNode(to: server, address: address, alsoAt: nil)
    let group: JSONValue = [
      "Name": "g", "Count": 1, "Networks": [["DynamicPorts": [["Label": "db"]]]],
      "Tasks": [["Name": "t", "Driver": "raw_exec", "Config": ["command": "/bin/true"]]],
    ]
    let job: JSONObject = ["Job": ["ID": "web", "TaskGroups": [group]]]
    _ = try server.call(.jobRegister, job)
    server.pass(.seconds(1))
    let said = try server.call(.jobPlan, job)["Warnings"]?.string ?? ""
    #expect(said.contains("will answer on the public address") == (address == "203.0.113.7"))
  }

  @Test(arguments: [1, 2] as [Int64])
  func `a plan speaks for later updates and drains, and counts what it leaves out`(atOnce: Int64) throws {
    func job(ports: Int) -> JSONObject {
      let labels = (0..<ports).map { number -> JSONValue in ["Label": .string("p\(number)")] }
      let group: JSONValue = [
        "Name": "g", "Count": 2, "Networks": [["DynamicPorts": .array(labels)]],
        "Update": [
          "MaxParallel": .integer(atOnce), "HealthCheck": "checks", "Stagger": 1, "HealthyDeadline": 60_000_000_000,
        ],
        "Tasks": [["Name": "t", "Driver": "raw_exec", "Config": ["command": "/bin/true"]]],
      ]
      return ["Job": ["ID": "web", "TaskGroups": [group]]]
    }
    let server = try LoneServer()
    try addNode(to: server, address: "10.0.0.7", alsoAt: nil)
    // The first step cannot choose this node, and the plan does not try the others.
    try addNode(to: server, id: "99999999-0000-0000-0000-000000000000", address: "203.0.113.7", alsoAt: nil, diskMB: 1)
    _ = try server.call(.jobRegister, job(ports: 1))
    server.pass(.seconds(1))
    let said = try server.call(.jobPlan, job(ports: 10))["Warnings"]?.string ?? ""
    #expect(said.contains(#"Port "p1" of group "g" may answer"#))
    #expect(said.contains("Further ports that may answer on a public address: 2."))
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

  private func runWithStaticPort(on server: LoneServer) throws -> String {
    let group: JSONValue = [
      "Name": "g", "Count": 1, "Networks": [["ReservedPorts": [["Label": "db", "Value": 5432]]]],
      "Tasks": [["Name": "t", "Driver": "raw_exec", "Config": ["command": "/bin/true"]]],
    ]
    return try server.call(.jobRegister, ["Job": ["ID": "web", "TaskGroups": [group]]])["Warnings"]?.string ?? ""
  }

  @Test(arguments: ["203.0.113.7", "10.92.0.1", "10.0.0.7"])
  func `a run says where a static port answers`(address: String) throws {
    let server = try LoneServer()
    try addNode(to: server, address: address, alsoAt: nil, more: [PrivateNetwork.Attribute.range: "10.92.0.0/14"])
    let said = try runWithStaticPort(on: server)
    #expect(said.contains("on a public address") == (address == "203.0.113.7"))
    #expect(said.contains(#"host_network = "public""#) == (address == "10.92.0.1"))
  }

  @Test(arguments: ["203.0.113.7", "203.0.113.8", "10.0.0.7"], [true, false])
  func `an allocation is replaced when its address is lost and has a successor`(next: String, isLost: Bool) throws {
    let server = try LoneServer()
    try addNode(to: server, address: "203.0.113.7", alsoAt: nil)
    _ = try runWithStaticPort(on: server)
    server.pass(.seconds(1))
    try addNode(to: server, address: next, alsoAt: nil, more: isLost ? [LostAddresses.attribute: "203.0.113.7"] : [:])
    server.pass(.seconds(1))
    let count = try server.call(.jobAllocations, ["JobID": "web"])["Allocations"]?.array?.count
    #expect(count == (isLost && next == "203.0.113.8" ? 2 : 1))
  }
}
