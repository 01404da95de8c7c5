import Base
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

/// The node `box` has the volumes `a` and `b`, and a job that takes most of its memory uses them.
@Suite struct VolumeMoveTests {
  private let server: LoneServer
  private static let a = "aaaaaaaa-2222-4333-8444-555555555555", b = "bbbbbbbb-2222-4333-8444-555555555555"
  private static let target = "22222222-2222-4333-8444-555555555555"

  init() throws {
    server = try LoneServer()
    var offered = JSONObject()
    var requests = JSONObject()
    let volumes = [("a", Self.a), ("b", Self.b)]
    for (name, id) in volumes {
      offered[name] = ["Name": .string(name), "Path": "/d", "ID": .string(id)]
      requests[name] = ["Name": .string(name), "Type": "host", "Source": .string(name), "Sticky": true]
    }
    try server.addNode(isOurs: true, volumes: .object(offered))
    for (name, id) in volumes {
      var volume = HostVolume()
      volume.config.id = id
      volume.config.name = name
      volume.config.namespace = "default"
      volume.config.plugin = "mkdir"
      volume.config.nodeID = LoneServer.nodeID.string ?? ""
      volume.capabilities = [HostVolume.Capability()]
      server.drive { machine, _, effects in
        machine.core.proposeInternal([MessageType.hostVolumeUpsert.rawValue] + VolumeUpsert(volume).packed, &effects)
      }
    }
    let constraint: JSONValue = ["LTarget": "${node.class}", "Operand": "!=", "RTarget": "slow"]
    try server.run(
      task: ["Resources": ["MemoryMB": 3000]],
      group: ["Volumes": .object(requests), "Constraints": [constraint], "Update": ["MaxParallel": 1]])
  }

  private static func resources(memory: JSONValue) -> JSONValue {
    ["Cpu": ["CpuShares": 4000], "Memory": ["MemoryMB": memory], "Disk": ["DiskMB": 10000]]
  }

  private func addTarget(_ changes: JSONObject = [:]) throws {
    var attributes: JSONObject = ["kernel.name": "linux", "nomad.version": "2.0.5"]
    attributes[NodeAttribute.nomaddMarker.name] = "1"
    var node: JSONObject = [
      "ID": .string(Self.target), "SecretID": .string(Self.target), "Name": "other", "Datacenter": "dc1",
      "Status": "ready", "Attributes": .object(attributes), "NodeResources": Self.resources(memory: 4000),
      "Drivers": ["raw_exec": ["Detected": true, "Healthy": true]],
    ]
    for member in changes.members { node[member.name] = member.value }
    _ = try server.call(.nodeRegister, ["Node": .object(node)])
  }

  private func plan(companions: [String] = [Self.b]) throws -> VolumePlan {
    var change = VolumeChange(.move, of: Self.a)
    change.nodeID = Self.target
    change.companions = companions
    return try VolumePlan(change, BackupCatalog(server.state), newID: "", at: WallTime(unixNanoseconds: 0))
  }

  private func refusal(companions: [String] = [Self.b]) throws -> String {
    try #require(throws: RequestError.self) { try plan(companions: companions) }.text
  }

  @Test func `a move is refused if the job could not start on the target`() throws {
    let cases: [(JSONObject, String)] = [
      (["NodeClass": "slow"], "node.class"), (["Drivers": [:]], "needs the driver"),
      (["NodeResources": Self.resources(memory: 2000)], "3000 MB of memory"),
      (["NodePool": "far"], "node pool"),
      (["Attributes": ["nomad.version": "2.0.5"]], "runs Nomad's client"),
      (["HostVolumes": ["b": ["Name": "b", "Path": "/b"]]], "another volume named b"),
    ]
    for (changes, text) in cases {
      try addTarget(changes)
      #expect(try refusal().contains(text))
    }
    #expect(try refusal(companions: []).contains("sticky group"))
    try addTarget()
    #expect(try refusal(companions: []).contains("name all its volumes"))
    #expect(try plan().steps.contains(.commit))
  }

  @Test func `the tasks are not stopped if the target has filled up during the copy`() throws {
    try addTarget()
    let plan = try plan()
    _ = try server.call(.jobRegister, registration("rival", task: ["Resources": ["MemoryMB": 2000]]))
    server.pass(.seconds(1))
    #expect(throws: RequestError.self) { try plan.requireStoppableUsers(server.state) }
  }

  @Test func `nobody is told to delete a volume because another node has its former copy`() throws {
    try addTarget(["HostVolumes": ["a": ["Name": "a", "Path": "/d", "ID": .string(Self.a)]]])
    _ = try server.call(.namespaceUpsertNamespaces, ["Namespaces": [["Name": "other"]]])
    for (node, text) in [("", "no node meets"), (Self.target, "is set aside")] {
      // In the volume's own namespace, the first request would be a repetition.
      let volume: JSONValue = ["Name": "a", "Namespace": "other", "PluginID": "mkdir", "NodeID": .string(node)]
      let refusal = try server.refusal(.hostVolumeCreate, ["Volume": volume])
      #expect(refusal.contains(text) && !refusal.contains("volume delete"), "\(refusal)")
    }
  }

  private static func offering(_ volumes: KeyValuePairs<String, String>) -> JSONValue {
    .object(
      JSONObject(
        members: volumes.map { .init(name: $0, value: ["Name": .string($0), "Path": "/e", "ID": .string($1)]) }))
  }

  @Test func `a volume is looked for elsewhere only if its own node has set it aside`() throws {
    try addTarget(["HostVolumes": Self.offering(["a": Self.a])])
    func home() throws -> String? {
      try #require(server.state.hostVolumes.first { $0.config.id == Self.a }).newHome(in: server.state)?.name
    }
    #expect(try home() == nil)
    let own: JSONObject = ["ID": LoneServer.nodeID, "Name": "box", "HostVolumes": Self.offering(["b": Self.b])]
    var node = own
    node["SecretID"] = .string(try #require(server.state.node(NodeID(LoneServer.nodeID.string ?? ""))).secretID)
    try addTarget(node)
    #expect(try home() == nil && refusal(companions: []).contains("-force"))
    node["Attributes"] = .object([FormerCopy.attribute: .string(Self.a + ".former-1"), "nomad.version": "2.0.5"])
    try addTarget(node)
    #expect(try home() == "other")
  }

  @Test func `a silent node is tried at all its addresses, but not at those of a ready one`() throws {
    let addresses: JSONValue = [
      "unique.network.public-address": "203.0.113.7", "unique.platform.aws.public-ipv4": "198.51.100.7",
      "unique.network.ip-address": "10.0.0.2", "nomad.version": "2.0.5",
    ]
    try addTarget(["HTTPAddr": "10.0.0.7:5646", "Attributes": addresses])
    let third = JSONValue.string("33333333-2222-4333-8444-555555555555")
    try addTarget(["ID": third, "SecretID": third, "Name": "third", "HTTPAddr": "10.0.0.2:4646"])
    let id = try NodeID(Self.target)
    #expect(SilentNode(id, in: server.state) == nil)
    _ = try server.call(.nodeUpdateStatus, ["NodeID": .string(Self.target), "Status": "down"])
    let found = try #require(SilentNode(id, in: server.state)).addresses
    #expect(Set(found.map { "\($0.host)" }) == ["203.0.113.7", "198.51.100.7", "10.0.0.7"])
    #expect(Set(found.map(\.port)) == [443, 80, 22, 5646])
  }

  @Test func `what has begun goes first, and the others say for what they wait`() throws {
    var activity = VolumeActivity()
    activity.change = VolumeChange(.move, of: Self.a)
    let job = try #require(server.state.hostVolumes.writers(in: server.state).first)
    let node = try NodeID(LoneServer.nodeID.string ?? "")
    let release = "the release of version 0 of \(job.key.id)"
    let deployment = try #require(server.state.latestDeployment(of: job.key))
    #expect(Turns(server.state).awaited(by: activity.change) == release)
    #expect(Turns(server.state).awaited(byRebootOf: node) == release)
    var forced = activity.change
    forced.isForced = true
    #expect(Turns(server.state).awaited(by: forced) == nil)

    _ = try server.call(.deploymentFail, ["DeploymentID": .string("\(deployment.id)")])
    server.pass(.seconds(1))
    #expect(Turns(server.state).awaited(by: activity.change) == nil)
    for (phase, holdsReboot, holdsRelease) in [
      (VolumeActivity.Phase.waiting, false, false), (.working, true, false), (.switching, true, true),
    ] {
      activity.phase = phase
      let turns = Turns(server.state, [activity])
      #expect(turns.awaited(byRebootOf: node) == (holdsReboot ? "the move of a" : nil))
      #expect(turns.awaited(byReleaseOf: job) == (holdsRelease ? "the move of a" : nil))
    }
  }

  @Test func `on its own node, a job does not compete with itself`() throws {
    try addTarget()
    var plan = try plan()
    plan.target = plan.history.volume
    try plan.requireStoppableUsers(server.state)
  }
}
