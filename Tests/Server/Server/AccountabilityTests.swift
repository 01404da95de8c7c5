import ACL
import Audit
import Base
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

/// What a refusal says, which methods are audited, and who a job's versions name.
@Suite struct AccountabilityTests {
  private let server: LoneServer
  private let web = JobKey(namespace: "default", id: "web")

  init() throws { server = try .withACLs() }

  private func token(named name: String, _ rules: String = #"namespace "default" { policy = "write" }"#) throws
    -> String
  {
    let token: JSONValue = ["Name": .string(name), "Type": "client", "Policies": [.string(try server.policy(rules))]]
    let made = try server.call(.aclUpsertTokens, ["Tokens": [token]])
    return try #require(made["Tokens"]?.array?.first?["SecretID"]?.string)
  }

  private func reason(_ method: RPCMethod, _ fields: JSONObject = [:], as token: String) throws -> String {
    let text = try #require(throws: RPCErrorMessage.self) { try server.call(method, fields, as: token) }.text
    #expect(text.hasSuffix(": Permission denied"))
    return String(text.dropLast(": Permission denied".count))
  }

  private var authors: [String] { server.state.versions(of: web).map(\.definition.author.name).reversed() }

  @Test func `a refusal names the capability and its object`() throws {
    let ada = try token(named: "ada")
    let withVolume = registration(group: ["Volumes": ["v": ["Name": "v", "Type": "host", "Source": "pgdata"]]])
    let found = [
      try reason(.jobList, as: ""), try reason(.jobList, as: "00000000-0000-4000-8000-000000000000"),
      try reason(.jobList, ["Namespace": "prod"], as: ada), try reason(.nodeList, as: ada),
      try reason(.aclListTokens, as: ada), try reason(.variablesRead, ["Path": "shop/db"], as: ada),
      try reason(.jobRegister, withVolume, as: ada),
      try reason(.jobRegister, registration("web", ["Namespace": "prod"]), as: ada),
      try reason(.jobList, ["Namespace": "No cluster leader"], as: ada),
    ]
    #expect(
      found == [
        #"no token was sent, and this needs list-jobs in the namespace "default""#,
        "the token is unknown or has expired", #"the token lacks list-jobs in the namespace "prod""#,
        "the token lacks node:read", "the token lacks management rights",
        #"the token lacks read on the variable "shop/db" in the namespace "default""#,
        #"the token lacks mount-readwrite on the host_volume "pgdata""#,
        #"the token lacks submit-job or register-job in the namespace "prod""#,
        "the token lacks list-jobs in the namespace (with an unusual name)",
      ])
  }

  @Test func `only who may deploy the ingress may ask for its ports`() throws {
    func port(_ number: Int64) -> JSONObject {
      ["Networks": [["ReservedPorts": [["Label": "web", "Value": .integer(number)]]]]]
    }
    let ada = try token(named: "ada")
    _ = try server.call(.jobRegister, registration("early", group: port(80)), as: ada)
    _ = try server.call(.namespaceUpsertNamespaces, ["Namespaces": [["Name": "ingress"]]])
    _ = try server.call(.jobRegister, registration("ingress", ["Namespace": "ingress"], group: port(80)))
    _ = try server.call(.jobRegister, registration("certificates", ["Namespace": "ingress"]))
    let refused = [
      registration(group: port(80)), registration("web", ["NodePool": "all"], group: port(80)),
      registration(task: ["Resources": .object(port(80))]),
    ]
    for job in refused { #expect(try reason(.jobRegister, job, as: ada).contains("static port 80")) }
    _ = try server.call(.jobRegister, registration(group: port(81)), as: ada)
    _ = try server.call(.jobRegister, registration(group: port(80)))
  }

  @Test func `an automatic revert gives nobody the volumes of an earlier version`() throws {
    func mark(_ version: Int64, _ isStable: Bool) -> JSONObject {
      ["JobID": "web", "JobVersion": .integer(version), "Stable": .bool(isStable)]
    }
    let ada = try token(named: "ada")
    let service: JSONObject = ["Type": "service"]
    let volumes: JSONValue = ["v": ["Name": "v", "Type": "host", "Source": "pgdata"]]
    let reverting = registration("web", service, group: ["Update": ["AutoRevert": true]])
    _ = try server.call(.jobRegister, registration("web", service, group: ["Volumes": volumes]))
    #expect(try reason(.jobStable, mark(0, true), as: ada).contains("auto_revert"))
    _ = try server.call(.jobStable, mark(0, true))
    #expect(try reason(.jobRegister, reverting, as: ada).contains("auto_revert"))
    _ = try server.call(.jobRegister, registration("web", service), as: ada)
    _ = try server.call(.jobStable, mark(1, true), as: ada)
    _ = try server.call(.jobRegister, reverting, as: ada)
    #expect(try reason(.jobStable, mark(1, false), as: ada).contains("auto_revert"))
  }

  @Test func `a refusal names only what the caller has sent or may read`() throws {
    try server.addNode()
    _ = try server.call(.namespaceUpsertNamespaces, ["Namespaces": [["Name": "hidden"]]])
    _ = try server.call(.jobRegister, registration("web", ["Namespace": "hidden"]))
    server.pass(.seconds(1))
    let allocation = try #require(server.state.allocations(of: JobKey(namespace: "hidden", id: "web")).first)
    #expect(
      try reason(.allocationStop, ["AllocID": .string("\(allocation.id)")], as: token(named: "ada"))
        == "the token lacks alloc-lifecycle in the allocation's namespace")

    let volumes: JSONValue = ["v": ["Name": "v", "Type": "host", "Source": "hidden"]]
    _ = try server.call(.jobRegister, registration(group: ["Volumes": volumes]))
    _ = try server.call(.jobRegister, registration())
    let reverter = try token(named: "bob", #"namespace "default" { capabilities = ["revert-job"] }"#)
    #expect(
      try reason(.jobRevert, ["JobID": "web", "JobVersion": 0], as: reverter)
        == "the token lacks mount-readwrite on a host_volume of the job")
  }

  private func refusal(_ method: RPCMethod, _ fields: JSONObject, as token: String) throws -> String {
    try #require(throws: RPCErrorMessage.self) { try server.call(method, fields, as: token) }.text
  }

  @Test func `a revert quotes the stored job only to those who may read it`() throws {
    _ = try server.call(.nodePoolUpsertNodePools, ["NodePools": [["Name": "hidden"]]])
    _ = try server.call(.jobRegister, registration("web", ["NodePool": "hidden"]))
    _ = try server.call(.jobRegister, registration())
    _ = try server.call(.nodePoolDeleteNodePools, ["Names": ["hidden"]])
    let reverter = try token(named: "bob", #"namespace "default" { capabilities = ["revert-job"] }"#)
    let request: JSONObject = ["JobID": "web", "JobVersion": 0]
    let text = try refusal(.jobRevert, request, as: reverter)
    #expect(text.contains("no longer valid") && !text.contains("hidden"))
    #expect(try refusal(.jobRevert, request, as: token(named: "ada")).contains("hidden"))
  }

  @Test func `a volume's refusals name no node, volume or allocation that the caller may not read`() throws {
    let id = "88888888-2222-4333-8444-555555555555"
    try server.addNode(volumes: ["data": ["Name": "data", "Path": "/d", "ID": .string(id)]])
    let creator = try token(named: "ada", #"namespace "default" { capabilities = ["host-volume-create"] }"#)
    let anywhere: JSONObject = ["Volume": ["Name": "data", "PluginID": "mkdir"]]
    #expect(try refusal(.hostVolumeCreate, anywhere, as: creator).hasSuffix("node:read shows which"))
    let onNode: JSONObject = ["Volume": ["Name": "data", "PluginID": "mkdir", "NodeID": LoneServer.nodeID]]
    #expect(try refusal(.hostVolumeCreate, onNode, as: creator).hasSuffix(HostVolumeConfig.nameTaken))

    var volume = HostVolume()
    volume.config.id = id
    volume.config.name = "data"
    volume.config.namespace = "default"
    volume.config.nodeID = LoneServer.nodeID.string ?? ""
    volume.capabilities = [HostVolume.Capability()]
    server.drive { machine, _, effects in
      machine.core.proposeInternal([MessageType.hostVolumeUpsert.rawValue] + VolumeUpsert(volume).packed, &effects)
    }
    server.pass(.seconds(1))
    let volumes: JSONValue = ["v": ["Name": "v", "Type": "host", "Source": "data"]]
    _ = try server.call(.jobRegister, registration(group: ["Volumes": volumes]))
    server.pass(.seconds(1))
    let deleter = try token(named: "bob", #"namespace "default" { capabilities = ["host-volume-delete"] }"#)
    let text = try refusal(.hostVolumeDelete, ["VolumeID": .string(id)], as: deleter)
    #expect(text.hasSuffix("host-volume-read shows which"))
  }

  @Test func `every method that a user can have the leader carry out is audited, unless it changes nothing`() {
    let unaudited = RPCMethod.allCases.filter {
      $0.row.isWrite && !$0.isAudited && ![.server, .node, .registration].contains($0.permission)
    }
    #expect(
      Set(unaudited) == [
        .jobPlan, .jobValidate, .operatorServerHealth, .variablesRenewLock, .nomaddListImages, .nomaddUploadImage,
        .aclOIDCAuthURL, .nomaddSearchLogs,
        .nomaddJobUsage, .nomaddNodeUsage, .nomaddTaskUsage,
      ])
    for method in RPCMethod.allCases where method.isAudited {
      if case .anyReplica = method.row { Issue.record("\(method.name) only reads") }
    }
  }

  @Test func `each version names who made it, and a posted name counts for nothing`() throws {
    _ = try server.call(
      .jobRegister, registration("web", ["SubmittedBy": "eve", "NomadTokenID": "e"]), as: token(named: "ada"))
    _ = try server.call(.jobScale, ["JobID": "web", "Target": ["Group": "g"], "Count": 2], as: token(named: "bob"))
    _ = try server.call(.jobRevert, ["JobID": "web", "JobVersion": 0], as: token(named: "cy"))
    _ = try server.call(.jobDeregister, ["JobID": "web"], as: token(named: "di"))
    #expect(authors == ["ada", "bob", "cy", "di"])
    for version in server.state.versions(of: web).map(\.definition.author) {
      #expect(server.state.access.tokens[version.accessorID]?.name == version.name)
    }
    #expect(
      server.state.job(web)?.automaticallyReverted(from: nil, keeping: []).definition.author
        == JobAuthor(name: "auto_revert"))
  }

  @Test func `the same job from somebody else is no change`() throws {
    _ = try server.call(.jobRegister, registration(), as: token(named: "ada"))
    let bob = try token(named: "bob")
    var plan = registration()
    plan["Diff"] = true
    #expect(try server.call(.jobPlan, plan, as: bob)["Diff"]?["Type"] == "None")
    _ = try server.call(.jobRegister, registration(), as: bob)
    #expect(authors == ["ada"])
  }

  @Test func `without ACLs a job is stored without an author`() throws {
    let open = try LoneServer()
    _ = try open.call(.jobRegister, registration("web", ["SubmittedBy": "eve"]))
    _ = try open.call(.jobDeregister, ["JobID": "web"])
    #expect(open.state.versions(of: web).map { $0.definition.has(\.submittedBy) } == [false, false])
  }
}
