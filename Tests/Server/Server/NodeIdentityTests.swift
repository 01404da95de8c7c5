import ACL
import Base
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

/// The identities of nodes, introductions, and what the thief of a node's secret gets.
@Suite struct NodeIdentityTests {
  private static let thiefID: JSONValue = "22222222-2222-4333-8444-555555555555"
  private static let thief = "88888888-2222-4333-8444-555555555555"
  private let heartbeat: JSONObject = ["NodeID": LoneServer.nodeID, "Status": "ready"]

  private func newNode(name: JSONValue = "new", pool: JSONValue = "default") -> JSONObject {
    let node: JSONValue = [
      "ID": Self.thiefID, "SecretID": .string(Self.thief), "Name": name, "NodePool": pool, "Datacenter": "dc1",
      "Attributes": ["nomad.version": "1.11.3"],
    ]
    return ["Node": node]
  }

  @Test func `a node gets an identity, has it renewed, and has a way back when it has expired`() throws {
    let server = try LoneServer.withACLs()
    let first = try #require(server.addNode()["SignedIdentity"]?.string)
    #expect(try server.call(.nodeUpdateStatus, heartbeat, as: first)["SignedIdentity"] == nil)
    server.sleep(.hours(13))
    let second = try #require(server.call(.nodeUpdateStatus, heartbeat, as: first)["SignedIdentity"]?.string)
    server.sleep(.hours(12))
    #expect(
      try server.denies(.nodeGetNode, heartbeat, as: first) && !server.denies(.nodeGetNode, heartbeat, as: second))
    var late = heartbeat
    late["AuthToken"] = .string(first)
    #expect(try server.refusal(.nodeUpdateStatus, late).hasSuffix("node not found"))
    #expect(try server.addNode(token: first)["SignedIdentity"]?.string != nil)

    _ = try server.call(.nodeDeregister, ["NodeID": LoneServer.nodeID])
    for token in [second, LoneServer.secret.string ?? ""] {
      #expect(try server.denies(.nodeGetNode, heartbeat, as: token))
    }
    #expect(try server.refusal(.nodeUpdateStatus, heartbeat) == "node not found")
  }

  @Test func `a client's key gives a node the rights that a client needs and no others`() throws {
    let server = try LoneServer.withACLs()
    let identity = try #require(server.addNode()["SignedIdentity"]?.string)
    let aboutNodesAndAgents = RPCMethod.allCases.filter {
      if case .level = $0.permission { true } else { false }
    }
    #expect(aboutNodesAndAgents.contains(.agentMonitor) && aboutNodesAndAgents.contains(.nodeList))
    for token in [identity, LoneServer.secret.string ?? ""] {
      #expect(try !server.denies(.nodeGetNode, heartbeat, as: token))
      for method in aboutNodesAndAgents { #expect(try server.denies(method, heartbeat, as: token), "\(method)") }
    }
  }

  @Test func `a node that ignores its identity cannot keep the leader signing`() throws {
    let server = try LoneServer.withACLs()
    try server.addNode()
    let replies = try (0..<3).map { _ in
      try server.call(.nodeUpdateStatus, heartbeat, as: LoneServer.secret.string ?? "")
    }
    #expect(replies.map { $0["SignedIdentity"] != nil } == [true, false, false])
  }

  @Test(arguments: [false, true]) func `strict enforcement admits only introduced nodes`(hasACLs: Bool) throws {
    let server =
      hasACLs
      ? try LoneServer.withACLs { $0.introduction.enforcement = "strict" }
      : try LoneServer { $0.introduction.enforcement = "strict" }
    func introduction() throws -> String {
      let wanted: JSONObject = ["NodeName": "new", "TTL": .integer(Interval.hours(9).nanoseconds)]
      return try #require(server.call(.aclCreateClientIntroductionToken, wanted)["JWT"]?.string)
    }
    let old = try introduction()
    server.pass(.minutes(32))
    let token = try introduction()
    for other in ["", Self.thief, old, LoneServer.management, String(token.dropLast(4)) + "AAAA"] {
      #expect(try server.denies(.nodeRegister, newNode(), as: other))
    }
    #expect(try server.denies(.nodeRegister, newNode(name: "other"), as: token))
    #expect(try server.denies(.nodeRegister, newNode(pool: "gpu"), as: token))
    let identity = try #require(server.call(.nodeRegister, newNode(), as: token)["SignedIdentity"]?.string)
    _ = try server.call(.nodeRegister, newNode(), as: "")
    _ = try server.call(.nodeDeregister, ["NodeID": Self.thiefID])
    #expect(
      try server.denies(.nodeRegister, newNode(), as: "") && !server.denies(.nodeRegister, newNode(), as: identity))
    _ = try server.call(.nodeDeregister, ["NodeID": Self.thiefID])
    if hasACLs { #expect(try server.denies(.nodeList, as: token)) }
    server.sleep(.hours(25))
    #expect(try server.denies(.nodeRegister, newNode(), as: identity))
  }

  @Test(arguments: [false, true]) func `a registration does not undo a pending purge`(isBatch: Bool) throws {
    let server = try LoneServer.withACLs { $0.introduction.enforcement = "strict" }
    let introduction = try #require(server.call(.aclCreateClientIntroductionToken, [:])["JWT"]?.string)
    _ = try server.call(.nodeRegister, newNode(), as: introduction)
    var registration = newNode()
    registration["AuthToken"] = ""
    let method: RPCMethod = isBatch ? .nodeBatchDeregister : .nodeDeregister
    let purge: JSONObject = isBatch ? ["NodeIDs": [Self.thiefID]] : ["NodeID": Self.thiefID]
    let results = server.together([(method, purge), (.nodeRegister, registration)])
    #expect(results.map { (try? $0.get()) != nil } == [true, false])
    #expect(server.state.nodeCount == 0)
  }

  @Test func `with strict enforcement a node enters another pool only by an introduction`() throws {
    let server = try LoneServer.withACLs { $0.introduction.enforcement = "strict" }
    func introduction(to pool: JSONValue) throws -> String {
      try #require(server.call(.aclCreateClientIntroductionToken, ["NodePool": pool])["JWT"]?.string)
    }
    let reply = try server.call(.nodeRegister, newNode(), as: introduction(to: "default"))
    let identity = try #require(reply["SignedIdentity"]?.string)
    for token in ["", identity] { #expect(try server.denies(.nodeRegister, newNode(pool: "gpu"), as: token)) }
    _ = try server.call(.nodeDeregister, ["NodeID": Self.thiefID])
    #expect(try server.denies(.nodeRegister, newNode(pool: "gpu"), as: identity))
    _ = try server.call(.nodeRegister, newNode(), as: identity)
    _ = try server.call(.nodeRegister, newNode(pool: "gpu"), as: introduction(to: "gpu"))
    #expect(try server.denies(.nodeRegister, newNode(), as: identity))
  }

  @Test func `the API takes only identities that are meant for it`() throws {
    let server = try LoneServer.withACLs()
    try server.addNode()
    let identities: JSONValue = [
      ["Name": "ours", "Audience": ["other", "nomadproject.io"]], ["Name": "theirs", "Audience": ["other"]],
    ]
    let allocation = try server.run(task: ["Identities": identities])
    for (name, isTaken) in [("ours", true), ("theirs", false)] {
      let wanted: JSONValue = [["AllocID": allocation, "WorkloadIdentifier": "t", "IdentityName": .string(name)]]
      let reply = try server.call(.allocationSignIdentities, ["Identities": wanted, "AuthToken": LoneServer.secret])
      let token = try #require(reply["SignedIdentities"]?.array?.first?["JWT"]?.string)
      #expect(try server.denies(.variablesRead, ["Path": "nomad/jobs/web"], as: token) != isTaken)
    }
  }

  @Test func `a node cannot change the text around the variables of a service's name`() {
    let written = "web-${meta.zone}-api"
    #expect(IdentitySigner.serviceName(written, interpolatedAs: "web-a-api") == "web-a-api")
    for claimed in ["", "payments", "web-a", "db-a-api", "web-api"] {
      #expect(IdentitySigner.serviceName(written, interpolatedAs: claimed) == written)
    }
    #expect(IdentitySigner.serviceName("web", interpolatedAs: "web-a") == "web")
    #expect(IdentitySigner.serviceName("${meta.name}", interpolatedAs: "db") == "db")
  }

  @Test func `no identity is signed for an allocation that has ended`() throws {
    let server = try LoneServer.withACLs()
    try server.addNode()
    let allocation = try server.run(task: ["Identities": [["Name": "vault", "Audience": ["vault.io"]]]])
    func isSigned() throws -> Bool {
      let wanted: JSONValue = [["AllocID": allocation, "WorkloadIdentifier": "t", "IdentityName": "vault"]]
      let reply = try server.call(.allocationSignIdentities, ["Identities": wanted, "AuthToken": LoneServer.secret])
      return reply["SignedIdentities"]?.array?.isEmpty == false
    }
    #expect(try isSigned())
    let report: JSONValue = [["ID": allocation, "ClientStatus": "complete"]]
    _ = try server.call(.nodeUpdateAllocation, ["Alloc": report, "AuthToken": LoneServer.secret])
    #expect(try !isSigned())
  }

  @Test func `an allocation that has ended is sent without its identities`() throws {
    let server = try LoneServer.withACLs()
    try server.addNode()
    let allocation = try server.run(task: ["Identity": ["Env": true]])
    func identity() throws -> String? {
      let reply = try server.call(
        .allocationGetAllocations, ["AllocIDs": [allocation], "AuthToken": LoneServer.secret])
      return reply["Allocs"]?.array?.first?["SignedIdentities"]?["t"]?.string
    }
    #expect(try identity()?.hasPrefix("eyJ") == true)
    let report: JSONValue = [["ID": allocation, "ClientStatus": "complete"]]
    _ = try server.call(.nodeUpdateAllocation, ["Alloc": report, "AuthToken": LoneServer.secret])
    #expect(try identity() == "unsigned")
  }

  @Test func `with strict enforcement a banned node comes back only by an introduction`() throws {
    let server = try LoneServer.withACLs { $0.introduction.enforcement = "strict" }
    let introduction = try #require(server.call(.aclCreateClientIntroductionToken, [:])["JWT"]?.string)
    var node = try #require(newNode()["Node"]?.object)
    let stolen = try #require(node["SecretID"])
    node["Links"] = ["nomadd.key": "aaaaaaaaaaaaaaaa"]
    _ = try server.call(.nodeRegister, ["Node": .object(node)], as: introduction)
    let ban: JSONValue = ["Path": "nomadd/banned/aaaaaaaaaaaaaaaa", "Items": ["reason": "stolen"]]
    _ = try server.call(.variablesApply, ["Op": "set", "Var": ban])
    node["Links"] = ["nomadd.key": "bbbbbbbbbbbbbbbb"]
    node["SecretID"] = "66666666-2222-4333-8444-555555555555"
    let request: JSONObject = ["Node": .object(node), "FormerSecretIDs": [stolen]]
    #expect(try server.denies(.nodeRegister, request, as: ""))
    _ = try server.call(.nodeRegister, request, as: introduction)
  }

  @Test func `registrations create a limited number of node pools`() throws {
    let server = try LoneServer()
    let pools = (0..<NodeService.automaticPoolsMax).map { ["Name": .string("p\($0)")] as JSONValue }
    _ = try server.call(.nodePoolUpsertNodePools, ["NodePools": .array(pools)])
    #expect(try server.refusal(.nodeRegister, newNode(pool: "gpu")).contains("node pool apply"))
    _ = try server.call(.nodeRegister, newNode(pool: "p1"))
  }

  @Test func `only who knows a node's secret can replace it`() throws {
    let server = try LoneServer.withACLs()
    let first = "77777777-2222-4333-8444-555555555555"
    func register(_ secret: String, after former: [String]) throws {
      var request = newNode()
      var node = try #require(request["Node"]?.object)
      node["SecretID"] = .string(secret)
      request["Node"] = .object(node)
      request["FormerSecretIDs"] = .array(former.map(JSONValue.string))
      _ = try server.call(.nodeRegister, request, as: "")
    }
    func works(_ secret: String) throws -> Bool {
      try !server.denies(.nodeGetNode, ["NodeID": Self.thiefID], as: secret)
    }
    try register(first, after: [])
    #expect(throws: RPCErrorMessage.self) { try register(Self.thief, after: [Self.thief, ""]) }
    #expect(try works(first) && !works(Self.thief))
    try register(Self.thief, after: [first])
    #expect(try !works(first) && works(Self.thief))
    #expect(throws: RPCErrorMessage.self) { try register(first, after: [first]) }
  }

  @Test func `one node gets nothing of another`() throws {
    let server = try LoneServer.withACLs()
    try server.addNode()
    let allocation = try server.run(task: ["Env": ["PASSWORD": "hush"]])
    let service: JSONValue = [
      "ID": "s", "ServiceName": "s", "Namespace": "default", "NodeID": LoneServer.nodeID, "JobID": "web",
      "AllocID": allocation, "Address": "10.0.0.1",
    ]
    _ = try server.call(.serviceRegistrationUpsert, ["Services": [service], "AuthToken": LoneServer.secret])
    let identity = try #require(server.call(.nodeRegister, newNode(), as: "")["SignedIdentity"]?.string)
    let report: JSONValue = [
      "ID": allocation, "NodeID": LoneServer.nodeID, "ClientStatus": "running", "ClientDescription": "hush",
      "TaskStates": ["t": ["State": "running", "Events": [["Type": "Driver", "DisplayMessage": "hush"]]]],
    ]
    _ = try server.call(.nodeUpdateAllocation, ["Alloc": [report], "AuthToken": LoneServer.secret])
    var twice: JSONObject = ["NodeID": Self.thiefID, "Status": "down"]
    twice.members.append(.init(name: "NodeID", value: LoneServer.nodeID))
    let attempts: [(RPCMethod, JSONObject)] = [
      (.nodeUpdateStatus, heartbeat), (.nodeUpdateStatus, twice), (.nodeUpdateDrain, ["NodeID": LoneServer.nodeID]),
      (.nodeGetClientAllocations, ["NodeID": LoneServer.nodeID, "SecretID": .string(Self.thief)]),
      (.nodeUpdateAllocation, ["Alloc": [["ID": allocation, "NodeID": Self.thiefID, "ClientStatus": "failed"]]]),
      (.allocationGetAllocations, ["AllocIDs": [allocation]]),
      (.allocationSignIdentities, ["Identities": [["AllocID": allocation]]]),
      (.serviceRegistrationUpsert, ["Services": [service]]), (.serviceRegistrationDeleteByID, ["ID": "s"]),
      (.jobGetJob, ["JobID": "web"]), (.keyringGet, [:]), (.nodeGetAllocations, ["NodeID": LoneServer.nodeID]),
    ]
    #expect(try server.denies(.variablesRead, ["Path": "nomad/jobs/web"], as: Self.thief))
    for token in [Self.thief, identity] {
      for (method, request) in attempts { #expect(try server.denies(method, request, as: token), "\(method.name)") }
      for method in [RPCMethod.allocationGetAllocation, .nodeGetNode] {
        let reply = try server.call(method, ["AllocID": allocation, "NodeID": LoneServer.nodeID], as: token)
        #expect(!["hush", "eyJ", "99999999"].contains(where: JSONValue.object(reply).text().contains))
      }
    }
  }

  @Test func `another node sees a failed allocation as running while a task may write to its migrating disk`() throws {
    let server = try LoneServer.withACLs()
    try server.addNode()
    let id = try server.run(group: ["EphemeralDisk": ["Migrate": true, "SizeMB": 300]])
    _ = try server.call(.nodeRegister, newNode(), as: "")
    for (task, shown) in [("running", "running"), ("dead", "failed")] {
      let report: JSONValue = [
        "ID": id, "NodeID": LoneServer.nodeID, "ClientStatus": "failed", "TaskStates": ["t": ["State": .string(task)]],
      ]
      _ = try server.call(.nodeUpdateAllocation, ["Alloc": [report], "AuthToken": LoneServer.secret])
      let reply = try server.call(.allocationGetAllocation, ["AllocID": id], as: Self.thief)
      #expect(reply["Alloc"]?["ClientStatus"]?.string == shown)
    }
  }

  @Test func `a registration creates no pool with an invalid name`() throws {
    let server = try LoneServer()
    #expect(try server.refusal(.nodeRegister, newNode(pool: "../bad pool")).contains("invalid node pool"))
    #expect(server.state.nodePool("../bad pool") == nil)
    _ = try server.call(.nodeRegister, newNode(pool: "good_pool-1"))
    #expect(server.state.nodePool("good_pool-1") != nil)
  }

  @Test func `a node's attempt to remove the service of another leaves a line`() throws {
    let server = try LoneServer.withACLs { $0.isAudited = true }
    try server.addNode()
    let allocation = try server.run()
    _ = try server.call(.nodeRegister, newNode(), as: Self.thief)
    let service: JSONValue = [
      "ID": "s", "ServiceName": "web", "Namespace": "default", "NodeID": LoneServer.nodeID, "Datacenter": "dc1",
      "JobID": "web", "AllocID": allocation, "Address": "10.0.0.1", "Port": 80,
    ]
    _ = try server.call(.serviceRegistrationUpsert, ["Services": [service]], as: LoneServer.secret.string ?? "")
    let connection = ConnectionID(number: 1 << 40)
    server.drive {
      $0.handleAccepted(connection, from: SocketAddress(.loopback, port: 1), on: .rpc, at: $1, effects: &$2)
    }
    func linesOfRemoval(by secret: JSONValue, after first: [UInt8] = []) -> Int {
      var bytes = first
      (["Seq": 1, "ServiceMethod": "ServiceRegistration.DeleteByID"] as JSONObject).packJob(into: &bytes)
      (["ID": "s", "Region": "global", "Namespace": "default", "AuthToken": secret] as JSONObject).packJob(into: &bytes)
      server.drive { $0.handleReceived(connection, bytes.bytes, at: $1, effects: &$2) }
      server.pass(.milliseconds(100))
      var count = 0
      server.drive { machine, _, _ in count = machine.takeAuditEntries().count }
      return count
    }
    #expect(linesOfRemoval(by: .string(Self.thief), after: [1]) == 1)
    #expect(linesOfRemoval(by: LoneServer.secret) == 0)
    #expect(server.state.service(ScopedName("s", in: "default")) == nil)
  }
}
