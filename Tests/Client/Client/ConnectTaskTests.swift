import Base
import JSON
import Testing
import Wire
import Workload

@testable import Client

/// Consul Connect with a real Consul. Tests/Clusters/peers/consul/connect.py compares the details with Nomad's.
@Suite struct ConnectTaskTests {
  private static let sidecar: Tree = ["SidecarService": ["Port": "mesh"]]

  private func play(_ connect: Tree = Self.sidecar, kind: String = "connect-proxy:web", hasConsul: Bool = true) throws
    -> AllocationPlayer
  {
    let service: Tree = ["Name": "web", "Provider": "consul", "PortLabel": "80", "Connect": connect]
    var allocation = TestAllocation(tasks: [("main", [("Kind", .text(kind))])], group: [("Services", [service])])
    allocation.ports = [["Label": "mesh", "Value": 21000, "To": 7000, "HostIP": "10.0.0.1"]]
    var rules = AllocationRules()
    rules.consul.isConfigured = hasConsul
    rules.consul.isEnabled = hasConsul
    return try AllocationPlayer(allocation, rules: rules)
  }

  /// The paths that the machine writes to, if Consul has these services.
  private func writes(of machine: inout ConsulMachine, given listed: JSONValue, at now: Instant) -> [String] {
    var paths: [String] = []
    while paths.count < 10, let call = machine.nextCall(at: now) {
      if call.body != nil { paths.append(String(call.path.split(separator: "/")[1])) }
      machine.handle(.success(call.path == "services" ? listed : [:]), at: now)
    }
    return paths
  }

  @Test func `a proxy starts only when Consul has its service`() throws {
    var player = try play()
    player.wait(.seconds(5))
    #expect(player.take() == [])
    let service = try #require(player.machine.services.forConsul(isAwaited: false).first)
    #expect(service.definition["Connect"]?["SidecarService"]?["Proxy"]?["Config"]?["bind_port"]?.integer == 7000)
    var status = ConsulStatus(revision: service.revision, lastRunNumber: 0, state: .refused("no", isFinal: false))
    player.report("", .consulStatuses([service.id: status]))
    #expect(player.take() == [])
    status = ConsulStatus(revision: service.revision, lastRunNumber: 0, state: .registered(checks: [:]))
    status.isSidecarDown = true
    status.catalog = .listed
    player.report("", .consulStatuses([service.id: status]))
    #expect(player.take() == ["start main"])
    #expect(player.machine.services.problem?.contains("cannot connect to the sidecar") == true)
  }

  @Test func `a service is never registered without the protection that it asks for`() throws {
    let cases: [(AllocationPlayer, String)] = [
      (try play(hasConsul: false), "set consul.address"), (try play(kind: ""), "stored without its sidecar"),
      (try play(["SidecarService": ["Proxy": ["TransparentProxy": ["UID": "1"]]]]), "transparent_proxy"),
      (try play(["Gateway": ["Terminating": ["Services": [["Name": "a"]]]]], kind: ""), "terminating gateway"),
    ]
    for (player, text) in cases {
      #expect(player.messages("main").contains { $0.contains(text) }, "\(text)")
      #expect(player.machine.services.defined.isEmpty)
    }
  }

  @Test func `the service that Consul makes of a sidecar is kept, and restored if it is lost`() throws {
    let service = try #require(try play().machine.services.forConsul(isAwaited: false).first)
    var machine = ConsulMachine(isNamed: true)
    machine.announce(ConsulAnnouncement(services: [service]), at: .start)
    var listed = JSONObject()
    listed[service.id] = .object(service.definition)
    let without = listed
    listed[service.id + "-sidecar-proxy"] = [
      "Meta": service.definition["Meta"] ?? .null, "Proxy": ["DestinationServiceID": .string(service.id)],
    ]
    #expect(writes(of: &machine, given: .object(listed), at: .start) == [])
    #expect(writes(of: &machine, given: .object(without), at: .start + .seconds(6)) == ["register"])
    machine.announce(ConsulAnnouncement(), at: .start + .seconds(6))
    #expect(writes(of: &machine, given: .object(listed), at: .start + .seconds(12)) == ["deregister"])
  }

  @Test func `the image of a proxy is the newest Envoy that Consul supports`() {
    let agent: JSONValue = [
      "Config": ["Version": "1.20.0"], "DebugConfig": ["GRPCPort": 8502, "GRPCTLSPort": 8503],
      "xDS": ["SupportedProxies": ["envoy": ["1.31.2", "1.30.6"]]],
    ]
    var host = TaskHost()
    for each in ConsulMachine.attributes(of: agent, usesTLS: true) { host.attributes[each.name] = each.value }
    host.meta["connect.gateway_image"] = "mirror/envoy:${NOMAD_envoy_version}"
    let meta = host.seen(by: JobTask { $0.kind = "connect-proxy:web" }).meta
    #expect(meta["connect.sidecar_image"] == "docker.io/envoyproxy/envoy:v1.31.2")
    #expect(meta["connect.gateway_image"] == "mirror/envoy:1.31.2" && host.attributes["consul.grpc"] == "8503")
  }
}
