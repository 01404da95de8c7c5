import JSON
import Region
import Server
import State
import Testing
import Wire
import Workload

/// A namespace's `enabled_network_modes` and `disabled_network_modes`.
@Suite struct NetworkModeTests {
  private static let withoutHost: [JSONValue] = [
    ["DisabledNetworkModes": ["host"]], ["EnabledNetworkModes": ["bridge"]],
  ]

  /// Whether a job with one task is refused for its network. `block` is the mode of its group's `network` block.
  private func isRefused(_ capabilities: JSONValue, _ driver: JSONValue, block: String?, _ more: JSONObject = [:])
    throws
    -> Bool
  {
    let server = try LoneServer()
    _ = try server.call(
      .namespaceUpsertNamespaces, ["Namespaces": [["Name": "default", "Capabilities": capabilities]]])
    var config: JSONObject = driver == "exec" ? ["command": "/bin/true"] : ["image": "a"]
    config.members += more.members
    let job = registration(
      group: block.map { ["Networks": [["Mode": .string($0)]]] } ?? [:],
      task: ["Driver": driver, "Config": .object(config)])
    var text = ""
    do { _ = try server.call(.jobRegister, job) } catch let error as RPCErrorMessage { text = error.text }
    let isRefused = text.contains("is not allowed in namespace")
    let isStored = server.state.job(JobKey(id: "web")) != nil
    #expect(isRefused != isStored, "\(text)")
    return isRefused
  }

  @Test(arguments: withoutHost)
  func `a namespace that forbids the host's network keeps every task out of it`(capabilities: JSONValue) throws {
    #expect(try isRefused(capabilities, "exec", block: "host"))
    #expect(try isRefused(capabilities, "exec", block: nil))
    let ways: [JSONObject] = [
      ["network_mode": "host"], ["network_mode": "${MODE}"], ["network_mode": "%{ if true }host%{ endif }"],
      ["${KEY}": "host"], ["network_mode": "0123abcd"],
    ]
    for way in ways {
      #expect(try isRefused(capabilities, "docker", block: "bridge", way), "\(way)")
      #expect(try isRefused(capabilities, "podman", block: nil, way), "\(way)")
    }
  }

  @Test(arguments: withoutHost)
  func `tasks with a network of their own still run there`(capabilities: JSONValue) throws {
    #expect(try !isRefused(capabilities, "exec", block: "bridge"))
    #expect(try !isRefused(capabilities, "docker", block: nil))
    for mode: JSONValue in ["", "none", "bridge", "default", "container:vpn-${NOMAD_ALLOC_ID}"] {
      #expect(try !isRefused(capabilities, "docker", block: "bridge", ["network_mode": mode]), "\(mode)")
    }
  }

  @Test(
    arguments: [
      ("bridge", "web", "", "", false), ("bridge", "8123", "", "alloc", false),
      ("bridge", "web", "a.example", "host", false),
      ("bridge", "web", "127.0.0.1", "", true), ("bridge", "8123", "127.0.0.1", "", true),
      ("none", "web", "", "alloc", true), ("none", "web", "", "", true), ("none", "web", "", "host", true),
    ] as [(String, String, String, String, Bool)])
  func `checks do not reach the host's network for a namespace that forbids it`(
    network: String, port: String, address: String, mode: String, isRefused: Bool
  ) throws {
    let check: JSONValue = [
      "AddressMode": .string(mode), "Interval": 10_000_000_000, "Timeout": 1_000_000_000, "Type": "tcp",
    ]
    let service: JSONValue = [
      "Address": .string(address), "AddressMode": address.isEmpty ? "alloc" : "auto", "Checks": [check], "Name": "web",
      "PortLabel": .string(port), "Provider": "nomad",
    ]
    let job = registration(
      group: ["Networks": [["DynamicPorts": [["Label": "web"]], "Mode": .string(network)]], "Services": [service]],
      task: ["Driver": "exec", "Config": ["command": "/bin/true"]])
    let server = try LoneServer()
    _ = try server.call(
      .namespaceUpsertNamespaces, ["Namespaces": [["Name": "default", "Capabilities": Self.withoutHost[0]]]])
    var text = ""
    do { _ = try server.call(.jobRegister, job) } catch let error as RPCErrorMessage { text = error.text }
    #expect(isRefused ? text.contains("forbids the host's network") : text.isEmpty, "\(text)")
  }

  @Test func `to disable one driver of the engine disables the other, unless that is enabled by name`() throws {
    #expect(try isRefused(["DisabledTaskDrivers": ["docker"]], "podman", block: nil))
    #expect(try isRefused(["DisabledTaskDrivers": ["podman"]], "docker", block: nil))
    #expect(try !isRefused(["DisabledTaskDrivers": ["docker"]], "exec", block: nil))
    #expect(
      try !isRefused(["DisabledTaskDrivers": ["podman"], "EnabledTaskDrivers": ["docker"]], "docker", block: nil))
  }

  @Test func `a network that is not allowed cannot be named by its ID`() throws {
    let byID: JSONObject = ["network_mode": "0123abcd"]
    #expect(try isRefused(["DisabledNetworkModes": ["backend"]], "docker", block: nil, byID))
    #expect(try isRefused(["EnabledNetworkModes": ["host"]], "docker", block: nil, byID))
    #expect(try !isRefused(["EnabledNetworkModes": ["db"]], "docker", block: nil, ["network_mode": "db"]))
  }

  @Test func `a podman task may join another task where only bridge is enabled`() throws {
    let joining: JSONObject = ["network_mode": "task:vpn"]
    #expect(try !isRefused(["EnabledNetworkModes": ["bridge"]], "podman", block: "bridge", joining))
    #expect(try isRefused(["EnabledNetworkModes": ["bridge"]], "docker", block: "bridge", joining))
  }

  @Test func `an engine's network counts by its name`() throws {
    #expect(try isRefused(["EnabledNetworkModes": ["cni/a"]], "docker", block: nil))
    #expect(try isRefused(["EnabledNetworkModes": ["cni/a"]], "docker", block: "cni/a", ["network_mode": "backend"]))
    #expect(try !isRefused(["EnabledNetworkModes": ["backend"]], "docker", block: nil, ["network_mode": "backend"]))
    #expect(try !isRefused(["EnabledNetworkModes": ["host"]], "docker", block: nil))
    #expect(try !isRefused(["EnabledTaskDrivers": ["docker"]], "docker", block: nil, ["network_mode": "${MODE}"]))
  }

  @Test(
    arguments: [
      ("", "bridge", false), ("", "none", true), ("none", "bridge", true), ("container:a", "bridge", true),
    ] as [(String, String, Bool)])
  func `a check aims at no port of a task that is not mapped`(mode: String, network: String, isRefused: Bool) throws {
    let check: JSONValue = ["Interval": 10_000_000_000, "Timeout": 1_000_000_000, "Type": "tcp"]
    let service: JSONValue = ["Checks": [check], "Name": "web", "PortLabel": "web", "Provider": "nomad"]
    let networks: JSONValue = [["DynamicPorts": [["Label": "web"]], "Mode": .string(network)]]
    let job = registration(task: [
      "Driver": "docker", "Config": ["image": "a", "network_mode": .string(mode)], "Services": [service],
      "Resources": ["CPU": 100, "MemoryMB": 100, "Networks": networks],
    ])
    let server = try LoneServer()
    _ = try server.call(
      .namespaceUpsertNamespaces, ["Namespaces": [["Name": "default", "Capabilities": Self.withoutHost[0]]]])
    var text = ""
    do { _ = try server.call(.jobRegister, job) } catch let error as RPCErrorMessage { text = error.text }
    #expect(isRefused ? text.contains("forbids the host's network") : text.isEmpty, "\(text)")
  }
}
