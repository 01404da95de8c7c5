import Base
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

/// The catalog that clients replicate, and the warnings of `job run` about names.
@Suite struct ServiceDiscoveryTests {
  private func instance(namespace: String = "a", job: String = "a", node: String = "a") -> CatalogShard.Instance {
    var instance = CatalogShard.Instance()
    instance.registration.key = ScopedName("id", in: namespace)
    instance.registration.name = "db"
    instance.registration.jobID = job
    instance.registration.nodeID = node
    return instance
  }

  @Test func `a flood of instances pushes out no other namespace, job or node`() {
    let others = [instance(namespace: "z"), instance(job: "z"), instance(node: "z")]
    for budget in [
      CatalogBudget(historyBytes: 0, namespaceBytes: 8000), CatalogBudget(historyBytes: 0, shardBytes: 8000),
    ] {
      let (kept, omitted) = budget.divide(Array(repeating: instance(), count: 100) + others)
      #expect(Set(kept).isSuperset(of: others) && kept.map(\.estimatedMemory).reduce(0, +) < 9000)
      #expect(Set(omitted) == [instance()])
    }
  }

  @Test func `a large shard that keeps changing holds back no other`() {
    let sizes = [4 << 20, 4 << 20, 1000]
    let replies = (0..<32).map { seed in CatalogStore.select([0, 1, 2], sizes: sizes, seed: UInt64(seed)).sorted() }
    #expect(Set(replies) == [[0, 2], [1, 2]])
  }

  @Test func `an allocation's services have a limited size, and registering one again takes no room`() throws {
    let server = try LoneServer()
    _ = try server.addNode()
    let allocation = try server.run()
    func register(_ number: Int) throws {
      let service: JSONValue = [
        "ID": .string("\(number)"), "ServiceName": "web", "Namespace": "default", "JobID": "web", "AllocID": allocation,
        "NodeID": LoneServer.nodeID, "Tags": [.string(String(repeating: "a", count: 250 << 10))],
      ]
      _ = try server.call(.serviceRegistrationUpsert, ["Services": [service]])
    }
    for number in 0...16 { try register(number % 16) }
    #expect(throws: RPCErrorMessage.self) { try register(16) }
  }

  @Test func `unknown fields do not get around the size limit of services`() throws {
    let server = try LoneServer()
    _ = try server.addNode()
    let allocation = try server.run()
    func register(unknownBytes: Int) throws {
      let service: JSONValue = [
        "ID": "1", "ServiceName": "web", "Namespace": "default", "JobID": "web", "AllocID": allocation,
        "NodeID": LoneServer.nodeID, "Future": .string(String(repeating: "a", count: unknownBytes)),
      ]
      _ = try server.call(.serviceRegistrationUpsert, ["Services": [service]])
    }
    try register(unknownBytes: 500)
    #expect(throws: RPCErrorMessage.self) { try register(unknownBytes: 2000) }
  }

  /// The warnings for a job that has `value` in its environment, on a client with these `DiscoveryAttribute`s.
  private func warnings(
    _ value: JSONValue, offers: [String] = [DiscoveryAttribute.taskDNS], port: Int64? = 80,
    namespace: JSONValue = "default", driver: JSONValue = "exec", service: JSONValue = "db"
  ) throws -> String {
    let server = try LoneServer()
    var attributes: JSONObject = ["consul.version": "1.8.0+nomadd"]
    for name in offers { attributes[name] = "default" }
    _ = try server.addNode(attributes: attributes)
    _ = try server.call(.namespaceUpsertNamespaces, ["Namespaces": [["Name": "shop"]]])
    var network: JSONObject = [:]
    network[port == nil ? "DynamicPorts" : "ReservedPorts"] = [["Label": "p", "Value": .integer(port ?? 0)]]
    let task: JSONValue = ["Name": "t", "Driver": driver, "Config": ["command": "/bin/true"], "Env": ["A": value]]
    let services: JSONValue = [["Name": service, "PortLabel": "p"]]
    let group: JSONValue = [
      "Name": "g", "Count": 1, "Networks": [.object(network)], "Services": services, "Tasks": [task],
    ]
    let job: JSONValue = ["ID": "web", "Name": "web", "Namespace": namespace, "Type": "service", "TaskGroups": [group]]
    return try server.call(.jobRegister, ["Job": job, "Namespace": namespace])["Warnings"]?.string ?? ""
  }

  @Test func `only the first names of a large job are looked up`() throws {
    let others = (0..<30).map { "other\($0):80" }.joined(separator: " ")
    let padding = String(repeating: "x", count: 200_000)
    #expect(try warnings(.string("db:80 \(others) \(padding)"), port: nil).contains("has a dynamic port"))
    #expect(try !warnings(.string("\(others) db:80 \(padding)"), port: nil).contains("has a dynamic port"))
  }

  @Test func `a job is warned of names that cannot work, and of no others`() throws {
    for value: JSONValue in ["db:80", "postgres://user:secret@db/shop", "http://db.service.consul"] {
      #expect(try warnings(value, port: nil).contains("has a dynamic port"))
      #expect(try !warnings(value).contains("db"))
    }
    #expect(try !warnings("mongodb+srv://db.service.nomad", port: nil).contains("has a dynamic port"))
    #expect(try warnings("db.service.nomad", offers: []).contains("task_dns = true"))
    #expect(try warnings("db.service.consul", namespace: "shop").contains("write db.service.shop.nomad"))
    #expect(try warnings("db.service.nomad", driver: "raw_exec").contains("the host's resolver"))
    #expect(try warnings("", port: 53).contains("task_dns = false"))
    #expect(try warnings("", service: "nomad").contains("rename it"))
  }

  @Test func `a group or task that is used as a name is told to become a service`() throws {
    let server = try LoneServer()
    var attributes: JSONObject = ["consul.version": "1.8.0+nomadd"]
    for name in [DiscoveryAttribute.taskDNS, PrivateNetwork.Attribute.range] { attributes[name] = "default" }
    _ = try server.addNode(attributes: attributes)
    func warnings(host: JSONValue, services: JSONValue = []) throws -> String {
      let app: JSONValue = ["Name": "app", "Driver": "docker", "Config": ["image": "a:1"], "Env": ["PGHOST": host]]
      let database: JSONValue = ["Name": "postgres", "Driver": "docker", "Config": ["image": "b:1"]]
      let groups: JSONValue = [
        ["Name": "web", "Count": 1, "Tasks": [app]],
        ["Name": "db", "Count": 1, "Tasks": [database], "Services": services],
      ]
      let job: JSONValue = ["ID": "web", "Name": "web", "Type": "service", "TaskGroups": groups]
      return try server.call(.jobRegister, ["Job": job])["Warnings"]?.string ?? ""
    }
    #expect(try warnings(host: "db").contains(#"add to the group "db": service { name = "db" }"#))
    #expect(try warnings(host: "postgres").contains(#"add to the group "db": service { name = "postgres" }"#))
    #expect(try !warnings(host: "db", services: [["Name": "db"]]).contains("connects to"))
    for host: JSONValue in ["nas", "app", "web"] { #expect(try !warnings(host: host).contains("connects to")) }
  }

  @Test func `a job that looks for Consul is told the setting that it lacks`() throws {
    let option: JSONValue = "--providers.consulcatalog"
    let catalog = [DiscoveryAttribute.consulCatalog]
    #expect(try warnings(option).contains("consul_catalog {}"))
    #expect(try !warnings(option, offers: catalog).contains("consul_catalog"))
    #expect(try !warnings(option, offers: ["consul.datacenter"]).contains("consul_catalog"))
    #expect(try warnings(option, offers: catalog, namespace: "shop").contains("consul_catalog.namespaces"))
    #expect(try warnings("consul_sd_configs ${NOMAD_IP_p}:8500", offers: catalog).contains("listen_on_node_address"))
  }

  @Test func `in a private network only a process needs a static port`() throws {
    let offers = [DiscoveryAttribute.taskDNS, PrivateNetwork.Attribute.range]
    #expect(try !warnings("db:80", offers: offers, port: nil, driver: "docker").contains("has a dynamic port"))
    #expect(try warnings("db:80", offers: offers, port: nil).contains("has a dynamic port"))
    #expect(try warnings("db:80", port: nil, driver: "docker").contains("has a dynamic port"))
  }
}
