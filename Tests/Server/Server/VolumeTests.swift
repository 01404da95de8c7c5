import Base
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

/// The node has the volume `data`, and cannot be called: only a deletion by force gets through.
@Suite struct VolumeServiceTests {
  private let server: LoneServer
  private static let id = "77777777-2222-4333-8444-555555555555"
  private let deletion: JSONObject = ["VolumeID": .string(Self.id), "Force": true]
  private let user = registration(group: [
    "Volumes": ["v": ["Name": "v", "Type": "host", "Source": "data", "Sticky": true]]
  ])

  init() throws {
    server = try LoneServer()
    try server.addNode(volumes: ["data": ["Name": "data", "Path": "/d", "ID": .string(Self.id)]])
    var volume = HostVolume()
    (volume.config.id, volume.config.name, volume.config.namespace) = (Self.id, "data", "default")
    (volume.config.nodeID, volume.capabilities) = (LoneServer.nodeID.string ?? "", [HostVolume.Capability()])
    server.drive { machine, _, effects in
      machine.core.proposeInternal([MessageType.hostVolumeUpsert.rawValue] + VolumeUpsert(volume).packed, &effects)
    }
    server.pass(.seconds(1))
  }

  @Test func `a deletion waits for the plan that is being made, and loses`() throws {
    var call: UInt64 = 0
    try server.withBusyPlanner {
      _ = try server.call(.jobRegister, user)
      call = server.send(.hostVolumeDelete, deletion)
      server.pass(.milliseconds(50))
    }
    let error = try #require(throws: RPCErrorMessage.self) { try server.answer(to: call) }
    #expect(error.text.contains("in use by allocations"))
    #expect(server.allocation != nil && server.state.hostVolumes.count == 1)
  }

  @Test(arguments: ["", LoneServer.nodeID]) func `a repeated creation makes nothing`(node: JSONValue) throws {
    let reply = try server.call(.hostVolumeCreate, ["Volume": ["Name": "data", "NodeID": node]])
    #expect(reply["Volume"]?["ID"]?.string == Self.id && server.state.hostVolumes.count == 1)
    let changed: JSONValue = ["Name": "data", "NodeID": node, "Parameters": ["uid": "1"]]
    #expect(try server.refusal(.hostVolumeCreate, ["Volume": changed]).contains("with other parameters"))
  }

  @Test func `no node is chosen while one has a volume of that name that the servers do not know`() throws {
    let request: JSONObject = ["Volume": ["Name": "data", "PluginID": "mkdir"]]
    _ = try server.call(.hostVolumeDelete, deletion)
    #expect(try server.refusal(.hostVolumeCreate, request).contains("no node meets constraints"))
    try server.addNode(volumes: ["data": ["Name": "data", "Path": "/d", "ID": "88888888-2222-4333-8444-555555555555"]])
    let text = try server.refusal(.hostVolumeCreate, request)
    #expect(text.contains("delete -type host 88888888") && !text.contains("no node meets constraints"))
  }

  @Test func `the regular expressions of a volume are small`() throws {
    let constraints: JSONValue = [["LTarget": "a", "Operand": "regexp", "RTarget": "a{999}b{999}c{999}"]]
    let volume: JSONValue = ["Name": "new", "PluginID": "mkdir", "Constraints": constraints]
    #expect(try server.refusal(.hostVolumeCreate, ["Volume": volume]).contains("of a volume are limited"))
  }

  @Test func `a job with a regular expression is drafted off the loop`() {
    let (plain, costly) = (Array("version".utf8), Array("regexp".utf8))
    let sizes = [DraftQueue.isLarge(plain.bytes), DraftQueue.isLarge(costly.bytes)]
    #expect(sizes == [false, true])
  }

  @Test func `nothing is placed on a volume that is being deleted`() throws {
    for result in server.together([(.jobRegister, user), (.hostVolumeDelete, deletion)]) { _ = try result.get() }
    server.pass(.seconds(1))
    #expect(server.allocation == nil && server.state.hostVolumes.isEmpty)
  }

  @Test func `a volume whose deletion has failed is offered again`() throws {
    #expect(try server.refusal(.hostVolumeDelete, ["VolumeID": .string(Self.id)]).hasSuffix("No path to node"))
    _ = try server.call(.jobRegister, user)
    server.pass(.seconds(1))
    #expect(server.allocation != nil)
  }

  @Test func `a claim survives a snapshot, and goes with its job`() throws {
    _ = try server.call(.jobRegister, user)
    server.pass(.seconds(1))
    let state = server.state
    #expect(state.volumeClaims.map(\.volumeID) == [Self.id])
    var decoder = SnapshotDecoder(index: state.lastIndex)
    let bytes = state.encodedSnapshot()
    try decoder.feed(bytes.bytes)
    let restored = try decoder.finish()
    #expect(restored.volumeClaims == state.volumeClaims && restored.hostVolumes == state.hostVolumes)
    _ = try server.call(.jobDeregister, ["JobID": "web", "Purge": true])
    #expect(server.state.volumeClaims.isEmpty)
  }
}

@Suite struct RequiredFeatureTests {
  @Test func `a driver that nomadd lacks needs a node, and its own drivers do not`() throws {
    let (server, java) = (try LoneServer(), registration(task: ["Driver": "java"]))
    _ = try server.call(.jobRegister, registration(task: ["Driver": "docker"]))
    let sentence = #"task "t" of group "g" needs the driver "java", which nomadd lacks and no node"#
    #expect(try server.refusal(.jobRegister, java).contains(sentence))
    #expect(try server.refusal(.jobPlan, java).contains(sentence))
    #expect(try server.call(.jobValidate, java)["Error"]?.string?.contains(sentence) == true)
    try server.addNode(attributes: ["driver.java": "1"])
    _ = try server.call(.jobRegister, java)
  }

  private static let tasks: [(fields: JSONObject, need: String)] = [
    (["Artifacts": [["GetterSource": "s3::https://s3.amazonaws.com/b/k"]]], "an artifact from S3"),
    (["Artifacts": [["GetterSource": "s3::http://minio/b/k", "GetterOptions": ["aws_access_key_id": "a"]]]], ""),
    (["Artifacts": [["GetterSource": "https://b.s3.amazonaws.com/k"]]], ""),
    (
      ["Templates": [["DestPath": "a", "EmbeddedTmpl": #"{{- range connect "db" }}{{ end }}"#]]],
      "the template function"
    ),
    (["Templates": [["DestPath": "a", "EmbeddedTmpl": #"connect {{/* connect */}}{{ .connect }}"#]]], ""),
    (["Templates": [["DestPath": "a", "EmbeddedTmpl": #"{{ "a" | plugin }}"#]]], #"the template function "plugin""#),
    (["KillSignal": "SIGNONE"], #"the signal "SIGNONE""#), (["KillSignal": "SIGHUP"], ""),
    (["Resources": ["Devices": [["Name": "amd/gpu"]]]], #"a plugin for the device "amd/gpu""#),
    (["Resources": ["Devices": [["Name": "gpu"], ["Name": "nvidia/gpu/T4"], ["Name": "1cf1/usb"]]]], ""),
  ]

  @Test(arguments: tasks) func `only what our clients lack is refused`(fields: JSONObject, need: String) throws {
    let server = try LoneServer()
    try server.addNode(isOurs: true, attributes: ["os.signals": "SIGINT,SIGHUP"])
    let error = try server.call(.jobValidate, registration(task: fields))["Error"]?.string ?? ""
    #expect(need.isEmpty ? error.isEmpty : error.contains("needs " + need), "\(error)")
  }

  @Test func `what only Nomad's clients can do is not placed on ours`() throws {
    let server = try LoneServer()
    let job = registration(task: ["Artifacts": [["GetterSource": "s3::https://s3.amazonaws.com/b/k"]]])
    try server.addNode()
    _ = try server.call(.nodeUpdateEligibility, ["NodeID": LoneServer.nodeID, "Eligibility": "ineligible"])
    _ = try server.call(.jobRegister, job)
    try server.addNode(isOurs: true)
    _ = try server.call(.nodeUpdateEligibility, ["NodeID": LoneServer.nodeID, "Eligibility": "eligible"])
    server.pass(.seconds(1))
    let key = JobKey(id: "web")
    #expect(server.state.allocations(of: key).isEmpty)
    try server.addNode()
    server.pass(.seconds(1))
    #expect(server.state.allocations(of: key).count == 1)
  }

  @Test func `other gateways and transparent proxies are refused by name, even with a client of Nomad`() throws {
    let server = try LoneServer()
    try server.addNode(isOurs: false, attributes: ["consul.version": "1.20.0"])
    let parts: [(String, JSONValue)] = [
      ("mesh gateway", ["Gateway": ["Proxy": [:], "Mesh": [:]]]),
      ("terminating gateway", ["Gateway": ["Terminating": [:]]]),
      ("transparent_proxy", ["SidecarService": ["Proxy": ["TransparentProxy": [:]]]]),
    ]
    for (block, connect) in parts {
      let service: JSONValue = ["Name": "s", "Connect": connect]
      let job = registration(group: ["Networks": [["Mode": "bridge"]], "Services": [service], "Tasks": []])
      #expect(try server.refusal(.jobRegister, job).contains("needs Consul Connect's \(block)"))
    }
  }

  /// A client of ours reports a version of Consul even if it has none.
  @Test(arguments: [false, true]) func `a client of ours runs Connect if it says so`(saysSo: Bool) throws {
    let server = try LoneServer()
    try server.addNode(isOurs: true, attributes: saysSo ? ["consul.connect": "true"] : ["consul.version": "1.20.0"])
    let service: JSONValue = ["Name": "s", "PortLabel": "80", "Connect": ["SidecarService": [:]]]
    let job = registration(group: ["Networks": [["Mode": "bridge"]], "Services": [service]])
    let error = try server.call(.jobValidate, job)["Error"]?.string ?? ""
    #expect(saysSo ? error.isEmpty : error.contains("needs Consul Connect"), "\(error)")
  }
}
