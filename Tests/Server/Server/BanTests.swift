import ACL
import Base
import JSON
import JobRules
import RPC
import State
import Testing
import Wire
import Workload

@testable import Server

/// A client registers over TLS and runs a task; then its key is banned. Local calls are those of the HTTPS port.
@Suite struct BanTests {
  private let server: LoneServer
  private let stolen = ConnectionID(number: 1 << 40)
  private let aboutNode: JSONObject = ["NodeID": LoneServer.nodeID]
  private let secret = LoneServer.secret.string ?? ""
  private let newSecret = "77777777-2222-4333-8444-555555555555"

  init() throws {
    server = try LoneServer.withACLs { $0.rpc.tls = RPCSecurity(region: "global") }
    connect(stolen, key: 0xAA)
    register(over: stolen, secret: secret)
    try server.run(task: ["Identity": ["Env": true]], group: ["Disconnect": ["LostAfter": 3_600_000_000_000]])
  }

  private var node: Node? { (try? NodeID(LoneServer.nodeID.string ?? "")).flatMap(server.state.node) }

  private func connect(_ connection: ConnectionID, key: UInt8) {
    var peer = TLSPeer(identity: PeerIdentity(.client, of: "global"))
    peer.keyFingerprint = [UInt8](repeating: key, count: 32)
    let address = SocketAddress(.v4(0x0A02_0001), port: UInt16(key))
    server.drive { $0.handleAccepted(connection, from: address, on: .rpc, at: $1, effects: &$2) }
    send([4], over: connection)
    server.drive { $0.handleSecured(connection, peer, at: $1, effects: &$2) }
    send([1], over: connection)
  }

  private func send(_ bytes: [UInt8], over connection: ConnectionID) {
    server.drive { $0.handleReceived(connection, bytes.bytes, at: $1, effects: &$2) }
    server.pass(.milliseconds(100))
  }

  /// The client claims to have another key and, unless it `isDirect`, to be forwarded.
  private func register(
    over connection: ConnectionID, secret: String, former: JSONValue = [], isDirect: Bool = false,
    name: JSONValue = "box", isNomadd: Bool = false
  ) {
    var attributes: JSONObject = ["kernel.name": "linux", "driver.raw_exec": "1", "nomad.version": "2.0.5"]
    if isNomadd { attributes[NodeAttribute.nomaddMarker.name] = .string(NodeAttribute.nomaddMarker.value) }
    let node: JSONValue = [
      "ID": LoneServer.nodeID, "SecretID": .string(secret), "Name": name, "Datacenter": "dc1", "Status": "ready",
      "Attributes": .object(attributes),
      "NodeResources": ["Cpu": ["CpuShares": 4000], "Memory": ["MemoryMB": 4000], "Disk": ["DiskMB": 10000]],
      "Drivers": ["raw_exec": ["Detected": true, "Healthy": true]], "Links": ["nomadd.key": "other"],
    ]
    let request: JSONObject = ["Node": node, "AuthToken": "", "Forwarded": .bool(!isDirect), "FormerSecretIDs": former]
    send(.nodeRegister, request, over: connection)
  }

  private func send(_ method: RPCMethod, _ request: JSONObject, over connection: ConnectionID) {
    var bytes: [UInt8] = []
    (["Seq": 1, "ServiceMethod": .string(method.name)] as JSONObject).packJob(into: &bytes)
    send(bytes + server.encode(request), over: connection)
  }

  private func sendHeartbeat(with token: String, over connection: ConnectionID) {
    let request: JSONObject = ["NodeID": LoneServer.nodeID, "Status": "ready", "AuthToken": .string(token)]
    send(.nodeUpdateStatus, request, over: connection)
  }

  private func ban(_ key: String = "aaaaaaaaaaaaaaaa") throws {
    let variable: JSONValue = ["Path": .string("nomadd/banned/" + key), "Items": ["reason": "stolen"]]
    _ = try server.call(.variablesApply, ["Op": "set", "Var": variable])
    server.pass(.milliseconds(10))
  }

  private func nodeIdentity() throws -> String {
    let heartbeat: JSONObject = ["NodeID": LoneServer.nodeID, "Status": "ready"]
    return try #require(server.call(.nodeUpdateStatus, heartbeat, as: secret)["SignedIdentity"]?.string)
  }

  /// Whether the server has a connection over which it would pass the node's `alloc exec` sessions.
  private func isConnected() throws -> Bool {
    try server.call(.statusHasNodeConnection, aboutNode)["Connected"] == true
  }

  @Test func `a ban closes the key's connections and takes its nodes down at once`() throws {
    try ban("bbbbbbbbbbbbbbbb")
    let isOpenBefore = server.machine.core.rpc.owns(stolen)
    #expect(isOpenBefore && node?.status == Node.ready)
    try ban()
    let isOpen = server.machine.core.rpc.owns(stolen)
    #expect(!isOpen && node?.status == Node.down)
    let again = ConnectionID(number: stolen.number + 1)
    connect(again, key: 0xAA)
    register(over: again, secret: newSecret, former: [LoneServer.secret])
    #expect(node?.status == Node.down && node?.secretID == secret)
  }

  @Test func `a banned node's secret gives another key none of the node's requests`() throws {
    try ban()
    let second = ConnectionID(number: stolen.number + 1)
    connect(second, key: 0xBB)
    register(over: second, secret: secret, isDirect: true)
    #expect(try !isConnected())
    register(over: second, secret: newSecret, former: [LoneServer.secret], isDirect: true)
    #expect(try isConnected())
  }

  private func isRevoked(_ connection: NodeConnection) -> Bool {
    var result = false
    server.drive { machine, _, _ in result = machine.core.isRevoked(connection) }
    return result
  }

  enum LaterProof: CaseIterable { case nothing, wrongSecret, secret, newIdentity }

  @Test(arguments: LaterProof.allCases)
  func `a connection that has shown only an identity is not the node's once that has ended`(proof: LaterProof) throws {
    let identity = try nodeIdentity()
    let rootKey = try #require(server.state.activeRootKey).key
    sendHeartbeat(with: identity, over: stolen)
    _ = try server.call(.keyringRotate, [:])
    server.pass(.seconds(61))
    switch proof {
    case .nothing: break
    case .newIdentity: sendHeartbeat(with: try nodeIdentity(), over: stolen)
    case .secret, .wrongSecret:
      let shown = JSONValue.string(proof == .secret ? secret : newSecret)
      let request: JSONObject = ["NodeID": LoneServer.nodeID, "SecretID": shown, "AuthToken": .string(identity)]
      send(.nodeGetClientAllocations, request, over: stolen)
    }
    let id = try #require(node).id
    let session = try #require(server.machine.core.clients.session(of: id)).id
    let stream = NodeConnection(node: id, session: session, keyName: node?.keyName)
    #expect(try isConnected() && !isRevoked(stream))
    #expect(isRevoked(NodeConnection(node: try NodeID(newSecret), session: session, keyName: nil)))
    _ = try server.call(.keyringDelete, ["KeyID": .string(rootKey), "Force": true])
    let isProven = proof == .secret || proof == .newIdentity
    #expect(try isRevoked(stream) != isProven && isConnected() == isProven)
  }

  @Test func `the leader refuses a banned key that another server has let through`() throws {
    try ban()
    let record: JSONValue = [
      "ID": LoneServer.nodeID, "SecretID": .string(newSecret), "Name": "box", "Datacenter": "dc1",
      "Attributes": ["kernel.name": "linux"], "Links": ["nomadd.key": "aaaaaaaaaaaaaaaa"],
    ]
    let request: JSONObject = ["Node": record, "AuthToken": .string(newSecret), "FormerSecretIDs": [LoneServer.secret]]
    #expect(try server.refusal(.nodeRegister, request).contains("the key of this client is banned"))
    #expect(node?.secretID == secret)
  }

  @Test func `the allocations of a purged node are in no other node's pool`() throws {
    let id = try #require(server.allocation).id
    let record: JSONValue = [
      "ID": "88888888-2222-4333-8444-555555555555", "SecretID": .string(newSecret), "Name": "other",
      "Datacenter": "dc1", "Attributes": ["kernel.name": "linux"],
    ]
    _ = try server.call(.nodeRegister, ["Node": record], as: newSecret)
    let request: JSONObject = ["AllocID": .string("\(id)"), "AuthToken": .string(newSecret)]
    _ = try server.call(.allocationGetAllocation, request)
    _ = try server.call(.nodeDeregister, aboutNode)
    #expect(try server.refusal(.allocationGetAllocation, request).contains("Unknown allocation"))
  }

  @Test func `a forged event does not keep a ban from ending allocations`() throws {
    let id = try #require(server.allocation).id
    let forged: JSONObject = [
      "NodeID": LoneServer.nodeID, "Status": "down", "NodeEvent": ["Message": "Node key banned"],
    ]
    try server.withBusyPlanner {
      _ = try server.call(.nodeUpdateStatus, forged, as: secret)
      try ban()
      server.pass(.seconds(1))
      #expect(server.state.allocation(id)?.clientStatus == .lost)
    }
  }

  private func drain(hours: Int64, as token: String) -> (RPCMethod, JSONObject) {
    let strategy: JSONValue = ["Deadline": .integer(hours * 3_600_000_000_000)]
    return (.nodeUpdateDrain, ["NodeID": LoneServer.nodeID, "DrainStrategy": strategy, "AuthToken": .string(token)])
  }

  @Test func `a node neither changes nor cancels an operator's drain, even one that is not committed yet`() throws {
    let token = try server.token(#"node { policy = "write" }"#)
    try server.withBusyPlanner {
      for answer in server.together([drain(hours: 1, as: token), drain(hours: 9, as: secret)]) { _ = try answer.get() }
      #expect(try server.denies(.nodeUpdateDrain, aboutNode, as: secret))
      #expect(try node?.drainStrategy.decoded()?.deadline == .hours(1))
      _ = try server.call(.nodeUpdateDrain, aboutNode, as: token)
      #expect(node?.isDraining == false)
    }
  }

  @Test func `a node may start its own drain, but not make itself eligible`() throws {
    #expect(try !server.denies(.nodeUpdateDrain, ["NodeID": LoneServer.nodeID], as: secret))
    #expect(try server.denies(.nodeUpdateDrain, ["NodeID": LoneServer.nodeID, "MarkEligible": true], as: secret))
    _ = try server.together([drain(hours: 1, as: secret)])[0].get()
    #expect(node?.eligibility == Node.ineligible)
  }

  @Test func `a ban ends a node's secret, or its signed identity, and the identities of its tasks`() throws {
    let allocation = JSONValue.string("\(try #require(server.allocation).id)")
    let pulled = try server.call(.allocationGetAllocations, ["AllocIDs": [allocation]], as: secret)
    let task = try #require(pulled["Allocs"]?.array?.first?["SignedIdentities"]?["t"]?.string)
    let tokens = [secret, try nodeIdentity(), task]
    func refusals() throws -> [Bool] { try tokens.map { try server.denies(.aclWhoAmI, as: $0) } }
    #expect(try refusals() == [false, false, false])
    // The planner has not yet marked the allocation as lost.
    try server.withBusyPlanner {
      try ban()
      #expect(try refusals() == [true, true, true])
    }
    for method in [RPCMethod.nodeUpdateDrain, .nodeGetNode] {
      #expect(try server.denies(method, aboutNode, as: secret))
    }
  }

  @Test(arguments: [false, true])
  func `a node that comes back does not revive the identities of its lost tasks`(wasDown: Bool) throws {
    let allocation = JSONValue.string("\(try #require(server.allocation).id)")
    let pulled = try server.call(.allocationGetAllocations, ["AllocIDs": [allocation]], as: secret)
    let task = try #require(pulled["Allocs"]?.array?.first?["SignedIdentities"]?["t"]?.string)
    if wasDown {
      _ = try server.call(.nodeUpdateStatus, ["NodeID": LoneServer.nodeID, "Status": "down"], as: secret)
      server.pass(.seconds(1))
    }
    try ban()
    server.pass(.seconds(1))
    let fresh = ConnectionID(number: stolen.number + 1)
    connect(fresh, key: 0xBB)
    register(over: fresh, secret: newSecret, former: [LoneServer.secret])
    _ = try server.call(
      .nodeUpdateAllocation, ["Alloc": [["ID": allocation, "ClientStatus": "running"]]], as: newSecret)
    #expect(AllocationID(allocation.string ?? "").flatMap(server.state.allocation)?.clientStatus == .lost)
    #expect(try server.denies(.aclWhoAmI, as: task))
  }

  @Test(arguments: ["service", "batch", "system", "sysbatch"], [false, true])
  func `a ban ends the allocations that would wait for their node`(type: String, isPlannerBusy: Bool) throws {
    _ = try server.call(.jobDeregister, ["JobID": "web", "Purge": true])
    let former = server.allocation?.id
    let waiting: JSONObject = ["Disconnect": ["LostAfter": 3_600_000_000_000, "Replace": false]]
    let stopping: JSONObject = ["Disconnect": ["StopOnClientAfter": 1_000_000_000]]
    let group: JSONObject = type == "sysbatch" ? [:] : type == "service" && isPlannerBusy ? stopping : waiting
    try server.run(task: ["Identity": ["Env": true]], group: group, type: .string(type))
    let id = try #require(server.state.allocations(of: JobKey(id: "web")).first { $0.id != former }).id
    let allocation = JSONValue.string("\(id)")
    _ = try server.call(.nodeUpdateAllocation, ["Alloc": [["ID": allocation, "ClientStatus": "running"]]], as: secret)
    let task = try identity(of: id, as: secret)
    #expect(try !server.denies(.aclWhoAmI, as: task))
    func banAndReturn() throws {
      try ban()
      server.pass(.seconds(1))
      if !isPlannerBusy { #expect(server.state.allocation(id)?.clientStatus == .lost) }
      let fresh = ConnectionID(number: stolen.number + 1)
      connect(fresh, key: 0xBB)
      register(over: fresh, secret: newSecret, former: [LoneServer.secret])
    }
    if isPlannerBusy { try server.withBusyPlanner { try banAndReturn() } } else { try banAndReturn() }
    // With `stop_on_client_after`, the replacement waits for that time and the kill timeout.
    server.pass(.seconds(8))
    #expect(node?.status == Node.ready && server.state.allocation(id)?.clientStatus == .lost)
    #expect(try server.denies(.aclWhoAmI, as: task))
    let replacements = server.state.allocations(of: JobKey(id: "web")).filter { !$0.isTerminal }
    #expect(replacements.count == (type == "sysbatch" ? 0 : 1))
  }

  private func identity(of id: AllocationID, as secret: String) throws -> String {
    let pulled = try server.call(.allocationGetAllocations, ["AllocIDs": [.string("\(id)")]], as: secret)
    return try #require(pulled["Allocs"]?.array?.first?["SignedIdentities"]?["t"]?.string)
  }

  @Test func `a ban of a node's former key ends the allocations of that time, and no later ones`() throws {
    let old = try #require(server.allocation).id
    let task = try identity(of: old, as: secret)
    let fresh = ConnectionID(number: stolen.number + 1)
    connect(fresh, key: 0xBB)
    // The record of the former key must outlast the next registration.
    for _ in 0..<2 { register(over: fresh, secret: newSecret, former: [LoneServer.secret]) }
    try ban("cccccccccccccccc")
    #expect(try !server.denies(.aclWhoAmI, as: task))
    try ban()
    server.pass(.seconds(1))
    #expect(try server.denies(.aclWhoAmI, as: task))
    #expect(node?.status == Node.ready && server.state.allocation(old)?.clientStatus == .lost)
    let new = try #require(server.state.allocations(of: JobKey(id: "web")).first { !$0.isTerminal }).id
    let renewed = try identity(of: new, as: newSecret)
    #expect(try !server.denies(.aclWhoAmI, as: renewed))
    register(over: fresh, secret: newSecret)
    let record = String(decoding: try #require(node).packed, as: UTF8.self)
    #expect(!record.contains("former_keys"))
  }

  /// Under another name, the registration waits for the check for clones.
  @Test(arguments: ["box", "renamed"])
  func `a new key ends what made the former one count as the node`(name: String) throws {
    let old = try nodeIdentity()
    let task = try identity(of: try #require(server.allocation).id, as: old)
    let fresh = ConnectionID(number: stolen.number + 1)
    connect(fresh, key: 0xBB)
    register(over: fresh, secret: newSecret, former: [LoneServer.secret], name: .string(name))
    register(over: stolen, secret: secret)
    #expect(node?.keyName == "bbbbbbbbbbbbbbbb")
    for method in [RPCMethod.nodeGetClientAllocations, .allocationGetAllocations, .nodeUpdateDrain] {
      #expect(try server.denies(method, aboutNode, as: old), "\(method)")
    }
    var heartbeat: JSONObject = ["NodeID": LoneServer.nodeID, "Status": "ready", "AuthToken": .string(old)]
    #expect(try server.refusal(.nodeUpdateStatus, heartbeat).contains("no longer valid"))
    heartbeat = ["NodeID": LoneServer.nodeID, "Status": "ready"]
    try ban()
    #expect(try server.denies(.aclWhoAmI, as: task))
    server.pass(.seconds(61))
    let new = try #require(server.call(.nodeUpdateStatus, heartbeat, as: newSecret)["SignedIdentity"]?.string)
    #expect(try !server.denies(.nodeGetNode, aboutNode, as: new))
  }

  @Test(arguments: [false, true])
  func `a new key needs a new secret from a client that can take one`(isNomadd: Bool) {
    let fresh = ConnectionID(number: stolen.number + 1)
    connect(fresh, key: 0xBB)
    register(over: fresh, secret: secret, isNomadd: isNomadd)
    #expect(node?.keyName == (isNomadd ? "aaaaaaaaaaaaaaaa" : "bbbbbbbbbbbbbbbb"))
    register(over: fresh, secret: newSecret, former: [LoneServer.secret], isNomadd: isNomadd)
    #expect(node?.keyName == "bbbbbbbbbbbbbbbb")
  }

  @Test func `a ban ends the identities on a node that was purged before it`() throws {
    let task = try identity(of: try #require(server.allocation).id, as: secret)
    try server.withBusyPlanner {
      _ = try server.call(.nodeDeregister, aboutNode)
      try ban()
      #expect(try server.denies(.aclWhoAmI, as: task))
    }
  }

  @Test(arguments: [("prod", "aaaaaaaaaaaaaaaa"), ("default", "AAAAAAAAAAAAAAAA"), ("default", "aaaaaaaa")])
  func `a ban that would ban nothing is refused`(namespace: String, key: String) throws {
    _ = try server.call(.namespaceUpsertNamespaces, ["Namespaces": [["Name": "prod"]]])
    let variable: JSONValue = [
      "Namespace": .string(namespace), "Path": .string("nomadd/banned/" + key), "Items": ["reason": "stolen"],
    ]
    let text = try server.refusal(.variablesApply, ["Op": "set", "Var": variable])
    #expect(text.contains(namespace == "default" ? "bans nothing" : "-namespace default"))
  }

  @Test func `a new secret ends the identities that the former one has obtained`() throws {
    let identity = try nodeIdentity()
    register(over: stolen, secret: secret)
    #expect(try !server.denies(.nodeGetNode, aboutNode, as: identity))
    register(over: stolen, secret: newSecret, former: [LoneServer.secret])
    #expect(try server.denies(.nodeGetNode, aboutNode, as: identity))
    let heartbeat: JSONObject = ["NodeID": LoneServer.nodeID, "Status": "ready", "AuthToken": .string(identity)]
    #expect(try server.refusal(.nodeUpdateStatus, heartbeat).contains("no longer valid"))
  }

  @Test func `a banned node comes back only with a new key and a new secret`() throws {
    let identity = try nodeIdentity()
    try ban()
    let fresh = ConnectionID(number: stolen.number + 1)
    connect(fresh, key: 0xBB)
    register(over: fresh, secret: secret)
    #expect(node?.status == Node.down)
    register(over: fresh, secret: newSecret, former: [LoneServer.secret])
    #expect(node?.status == Node.ready)
    let refusals = try [secret, identity, newSecret].map { try server.denies(.nodeGetNode, aboutNode, as: $0) }
    #expect(refusals == [true, true, false])
  }

  @Test func `a node's ID gives nothing to its former holder after a purge`() throws {
    register(over: stolen, secret: secret, isDirect: true)
    let identity = try nodeIdentity()
    #expect(try isConnected() && !server.denies(.nodeGetNode, aboutNode, as: identity))
    _ = try server.call(.nodeDeregister, aboutNode)
    let fresh = ConnectionID(number: stolen.number + 1)
    connect(fresh, key: 0xBB)
    register(over: fresh, secret: newSecret)
    #expect(node?.secretID == newSecret)
    #expect(try !isConnected())
    for method in [RPCMethod.nodeGetNode, .nodeGetClientAllocations] {
      #expect(try server.denies(method, aboutNode, as: identity), "\(method)")
    }
    let heartbeat: JSONObject = ["NodeID": LoneServer.nodeID, "Status": "ready", "AuthToken": .string(identity)]
    #expect(try server.refusal(.nodeUpdateStatus, heartbeat).contains("no longer valid"))
  }

  @Test(arguments: [false, true])
  func `a connection stays a node's only if it has shown the node's new secret`(hasShownIt: Bool) throws {
    register(over: stolen, secret: secret, isDirect: true)
    #expect(try isConnected())
    let other = ConnectionID(number: stolen.number + 1)
    connect(other, key: 0xBB)
    register(over: hasShownIt ? stolen : other, secret: newSecret, former: [LoneServer.secret], isDirect: hasShownIt)
    #expect(node?.secretID == newSecret)
    register(over: stolen, secret: secret, isDirect: true)
    #expect(try isConnected() == hasShownIt)
  }
}
