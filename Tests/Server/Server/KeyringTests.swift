import Base
import JSON
import Region
import State
import Testing
import Wire
import Workload

@testable import Server

/// Root keys, and the identities that they sign.
@Suite struct KeyringTests {
  private let server: LoneServer

  init() throws { server = try LoneServer() }

  private func claims(_ text: JSONValue?) throws -> JSONValue {
    let token = try #require(JWT(text?.string ?? ""))
    #expect(token.verified(in: server.state) != nil)
    return token.claims
  }

  @Test func `a task that does not use its identity needs no key and no signature`() throws {
    try server.addNode()
    try server.run()
    #expect(server.allocation?.signingKeyID == "" && server.state.rootKeys.isEmpty)
  }

  @Test(arguments: ["1.3.14", "1.4.0", "2.0.5"], [false, true])
  func `every task on a Nomad client that supports identities gets one`(version: String, isOurs: Bool) throws {
    try server.run()
    try server.addNode(isOurs: isOurs, attributes: ["nomad.version": .string(version), "nomad.revision": "fc19e70"])
    server.pass(.seconds(2))
    #expect(server.allocation?.awaitsSignatures == (!isOurs && version != "1.3.14"))
    #expect(server.allocation?.signingKeyID == server.state.activeRootKey?.key ?? "")
  }

  @Test(arguments: [false, true]) func `a task with templates has an identity before ACLs ask for it`(isOurs: Bool)
    throws
  {
    try server.addNode(isOurs: isOurs)
    try server.run(task: ["Templates": [["EmbeddedTmpl": "x", "DestPath": "local/x"]]])
    #expect(server.allocation?.awaitsSignatures == true)
  }

  @Test func `only an allocation's node gets its identities`() throws {
    try server.addNode(isOurs: true)
    let named: JSONValue = ["Name": "x", "Audience": ["a", "b"], "TTL": 60_000_000_000]
    let id = try server.run(task: ["Identity": ["Env": true], "Identities": [named]])
    let pulled = try server.call(.allocationGetAllocations, ["AllocIDs": [id], "AuthToken": LoneServer.secret])
    let token = try #require(pulled["Allocs"]?.array?.first?["SignedIdentities"]?["t"])
    #expect(try claims(token)["sub"] == "global:default:web:g:t:default")
    #expect(try server.refusal(.allocationGetAllocations, ["AllocIDs": [id]]) == "Permission denied")
    #expect(try !"\(server.call(.allocationGetAllocation, ["AllocID": id]))".contains("SignedIdentities"))

    let wanted: JSONValue = [
      ["AllocID": id, "WorkloadIdentifier": "t", "IdentityName": "x"],
      ["AllocID": id, "WorkloadIdentifier": "t", "IdentityName": "default"],
    ]
    let reply = try server.call(.allocationSignIdentities, ["Identities": wanted, "AuthToken": LoneServer.secret])
    #expect(try claims(reply["SignedIdentities"]?.array?.first?["JWT"])["aud"] == ["a", "b"])
    #expect(reply["Rejections"]?.array?.first?["Reason"] == "identity not found")
    #expect(
      try server.refusal(.allocationSignIdentities, ["Identities": wanted, "AuthToken": token]) == "Permission denied")
  }

  @Test(arguments: ["nomad_task", "nomad_service"])
  func `only a task's identity can pass for the default one`(claim: String) throws {
    try server.addNode(isOurs: true)
    let id = try server.run(task: ["Identity": ["Env": true]])
    var content: JSONObject = ["nomad_allocation_id": id, "aud": "consul.io", "sub": "global:default:web:g:t:default"]
    content[claim] = .string("t")
    let token = try JWT.sign([content], with: try RootKey(server.state.activeRootKey)).joined()
    let isMeantForAPI = JWT(token)?.verified(in: server.state)?.isMeantForAPI
    #expect(isMeantForAPI == (claim == "nomad_task"))
  }

  @Test func `a default identity is not stored, and is the same at every fetch, also after a rotation`() throws {
    try server.addNode(isOurs: true)
    let id = try server.run(task: ["Identity": ["Env": true]])
    func fetch() throws -> JSONValue? {
      let request: JSONObject = ["AllocIDs": [id], "AuthToken": LoneServer.secret]
      return try server.call(.allocationGetAllocations, request)["Allocs"]?.array?.first?["SignedIdentities"]?["t"]
    }
    let (first, key) = (try fetch(), JSONValue.string(try #require(server.state.activeRootKey).key))
    #expect(try claims(first)["nomad_allocation_id"] == id && server.allocation?.hasIdentities == false)
    server.pass(.seconds(3))
    _ = try server.call(.keyringRotate, [:])
    #expect(try fetch() == first)
    #expect(try server.refusal(.keyringDelete, ["KeyID": key]).contains("in use"))

    _ = try server.call(.keyringDelete, ["KeyID": key, "Force": true])
    #expect(try fetch() != first && claims(fetch())["nomad_allocation_id"] == id)
  }

  @Test func `identities that the client has are signed again only when their root key is gone`() throws {
    try server.addNode(isOurs: true)
    let id = try server.run(task: ["Identity": ["Env": true]])
    func fetch(holding keyID: String) throws -> JSONValue? {
      var held = JSONObject()
      held[try #require(id.string)] = .string(keyID)
      let request: JSONObject = ["AllocIDs": [id], "HeldIdentities": .object(held), "AuthToken": LoneServer.secret]
      let allocation = try #require(try server.call(.allocationGetAllocations, request)["Allocs"]?.array?.first)
      return allocation["SignedIdentities"]?["t"]
    }
    let first = try #require(server.state.activeRootKey).key
    #expect(try fetch(holding: first) == nil)
    #expect(try claims(fetch(holding: "unknown"))["nomad_allocation_id"] == id)

    _ = try server.call(.keyringRotate, [:])
    let second = try #require(server.state.activeRootKey).key
    #expect(try fetch(holding: first) == nil)
    #expect(try server.refusal(.keyringDelete, ["KeyID": .string(first)]).contains("in use"))

    _ = try server.call(.keyringDelete, ["KeyID": .string(first), "Force": true])
    #expect(try claims(fetch(holding: first))["nomad_allocation_id"] == id)
    #expect(try fetch(holding: second) == nil)
  }

  @Test func `a change to the claims of a default identity replaces the allocation`() throws {
    try server.addNode(isOurs: true)
    try server.run(task: ["Identity": ["Env": true]])
    let first = try #require(server.allocation).id
    try server.run(task: ["Identity": ["Env": true, "Audience": ["other"]]])
    #expect(server.state.allocation(first)?.desiredStatus == .stop)
  }

  @Test func `identities are stored while the region has a server that cannot sign them later`() throws {
    let server = try LoneServer { ($0.region.testOverrides.isNomad, $0.region.build) = (true, "1.11.3") }
    try server.addNode(isOurs: true)
    try server.run(task: ["Identity": ["Env": true]])
    let (placed, index) = (try #require(server.allocation), server.state.lastIndex)
    #expect(JWT(placed.identity(of: "t") ?? "")?.verified(in: server.state) != nil)

    // As if it had been placed before that server joined.
    var plan = PlanResult()
    plan.updated = [placed.withoutIdentities]
    server.drive { machine, _, effects in machine.core.proposeInternal(plan.entry, &effects) }
    #expect(server.allocation?.identities == placed.identities && server.allocation?.modifyIndex == index + 2)

    // A stop that is on its way to the log is not undone by that.
    server.withBusyPlanner {
      server.drive { machine, _, effects in machine.core.proposeInternal(plan.entry, &effects) }
      _ = server.send(.allocationStop, ["AllocID": .string("\(placed.id)")])
    }
    #expect(server.state.allocation(placed.id)?.transition.migrates == true)
  }

  @Test func `a node cannot fill the queue of deliveries`() throws {
    var (queue, allocation) = (UnsignedReplyQueue(), Allocation())
    allocation.signingKeyID = "key"
    func add(for node: UInt64) throws {
      allocation.nodeID = RecordID(high: node, low: 0)
      try queue.add(UnsignedReply(allocations: [allocation], meta: QueryMeta(), caller: .local(LocalCallID(number: 1))))
    }
    for _ in 0..<4 { try add(for: 1) }
    #expect(throws: RequestError.self) { try add(for: 1) }
    try add(for: 2)
    #expect(queue.takeBatch().count == 5)
    try add(for: 1)
  }

  @Test func `a node's identity is renewed, a forged one is not, and a foreign one is replaced`() throws {
    try server.addNode()
    _ = try server.call(.keyringList, [:])
    let old: JSONObject = ["nomad_node_id": LoneServer.nodeID, "iat": 1, "exp": 2]
    let tokens = try JWT.sign([old, ["iat": 1]], with: RootKey(server.state.activeRootKey))
    func heartbeat(_ token: String) throws -> String? {
      let request: JSONObject = ["NodeID": LoneServer.nodeID, "Status": "ready", "AuthToken": .string(token)]
      return try server.call(.nodeUpdateStatus, request)["SignedIdentity"]?.string
    }
    let renewed = try #require(try heartbeat(tokens[0]))
    #expect(try claims(.string(renewed))["nomad_node_pool"] == "default")
    #expect(try heartbeat(renewed) == nil)
    #expect(try heartbeat(String(tokens[0].dropLast(100) + tokens[1].suffix(100))) == nil)
    let foreign = try JWT.sign([old], with: RootKey()).joined()
    #expect(try heartbeat(foreign) == nil)
    #expect(try server.addNode(token: foreign)["SignedIdentity"] == LoneServer.secret)
  }

  @Test func `a key can be deleted once a full rotation has freed it`() throws {
    _ = try server.call(.variablesApply, ["Op": "set", "Var": ["Path": "a", "Items": ["x": "1"]]])
    let first = JSONValue.string(try #require(server.state.activeRootKey).key)
    _ = try server.call(.keyringRotate, ["PublishTime": 1_800_000_600_000_000_000])
    server.pass(.minutes(1))
    #expect(try server.refusal(.keyringDelete, ["KeyID": first]).contains("active"))
    server.pass(.minutes(10))
    #expect(try server.refusal(.keyringDelete, ["KeyID": first]).contains("in use"))
    _ = try server.call(.keyringRotate, ["Full": true])
    server.pass(.seconds(5))
    _ = try server.call(.keyringDelete, ["KeyID": first])
    #expect(server.state.rootKeys.map(\.state).sorted() == ["active", "inactive"])
    #expect(try server.call(.variablesRead, ["Path": "a"])["Data"]?["Items"]?["x"] == "1")
  }

  @Test func `a key whose variables are being moved is not removed, not even by force`() throws {
    for number in 0..<300 {
      _ = try server.call(.variablesApply, ["Op": "set", "Var": ["Path": .string("v\(number)"), "Items": ["x": "1"]]])
    }
    let removal: JSONObject = ["KeyID": .string(try #require(server.state.activeRootKey).key), "Force": true]
    _ = try server.call(.keyringRotate, ["Full": true])
    #expect(try server.refusal(.keyringDelete, removal).contains("still being moved"))
    server.pass(.seconds(5))
    _ = try server.call(.keyringDelete, removal)
    #expect(try server.call(.variablesRead, ["Path": "v99"])["Data"]?["Items"]?["x"] == "1")
  }

  @Test(arguments: ["/a", "a//b", "/"]) func `a new variable's path has no empty segment`(path: String) throws {
    _ = try server.call(.keyringRotate, [:])
    let request: JSONObject = ["Op": "set", "Var": ["Path": .string(path), "Items": ["x": "1"]]]
    #expect(try server.refusal(.variablesApply, request).contains("invalid path"))
  }

  @Test func `an inactive key that encrypts variables is not removed, not even by force`() throws {
    _ = try server.call(.variablesApply, ["Op": "set", "Var": ["Path": "a", "Items": ["x": "1"]]])
    let removal: JSONObject = ["KeyID": .string(try #require(server.state.activeRootKey).key), "Force": true]
    _ = try server.call(.keyringRotate, [:])
    #expect(try server.refusal(.keyringDelete, removal).contains("rotate -full"))
    #expect(try server.call(.variablesRead, ["Path": "a"])["Data"]?["Items"]?["x"] == "1")
  }

  @Test(arguments: [false, true]) func `only a full rotation cancels prepublished keys`(isFull: Bool) throws {
    _ = try server.call(.keyringRotate, [:])
    let publication = try #require(server.state.activeRootKey).metadata.createTime + .seconds(30)
    for _ in 0..<2 { _ = try server.call(.keyringRotate, ["PublishTime": .integer(publication.unixNanoseconds)]) }
    _ = try server.call(.keyringRotate, ["Full": .bool(isFull)])
    let rotated = try #require(server.state.activeRootKey).key
    server.pass(.minutes(1))
    #expect((server.state.activeRootKey?.key == rotated) == isFull)
    #expect(Set(server.state.rootKeys.map(\.state)) == ["active", "inactive"])
  }

  @Test func `the end of a rotation does not bring back a key that is being removed`() throws {
    _ = try server.call(.variablesApply, ["Op": "set", "Var": ["Path": "a", "Items": ["x": "1"]]])
    let old = try #require(server.state.activeRootKey).key
    _ = try server.call(.keyringRotate, ["Full": true])
    server.pass(.milliseconds(400))
    #expect(server.state.rootKey(old)?.state == "rekeying")
    // The rotation's last step becomes due while the deletion waits for the disk.
    let removal = server.send(.keyringDelete, ["KeyID": .string(old), "Force": true])
    server.sleep(.milliseconds(200))
    server.drive { machine, now, effects in machine.handleTimeout(at: now, effects: &effects) }
    _ = try server.answer(to: removal)
    server.pass(.seconds(5))
    #expect(server.state.rootKeys.map(\.state) == ["active"])
  }

  @Test(arguments: [false, true]) func `root keys are rotated as often as is configured`(isConfigured: Bool) throws {
    let server = try LoneServer.withACLs { $0.rootKeyLifetime = isConfigured ? .hours(1) : nil }
    func states(after time: Interval) -> [String] {
      server.pass(time)
      return server.state.rootKeys.map(\.state).sorted()
    }
    #expect(states(after: .minutes(25)) == ["active"])
    #expect(states(after: .minutes(30)) == (isConfigured ? ["active", "prepublished"] : ["active"]))
    #expect(states(after: .minutes(30)) == (isConfigured ? ["active", "inactive"] : ["active"]))
    #expect(states(after: .minutes(10)).count == (isConfigured ? 3 : 1))
  }

  @Test func `a root key from a clock that was ahead is rotated all the same`() throws {
    let server = try LoneServer.withACLs { $0.rootKeyLifetime = .hours(1) }
    server.pass(.minutes(1))
    let misdated = try #require(server.state.activeRootKey?.key)
    server.stepClock(by: .zero - .hours(8760))
    server.pass(.minutes(40))
    #expect(server.state.activeRootKey?.key != misdated)
    #expect(server.state.rootKeys.count == 2)
  }

  @Test func `a lock keeps others out until its holder stops renewing it`() throws {
    func apply(_ operation: JSONValue) throws -> JSONObject {
      try server.call(.variablesApply, ["Op": operation, "Var": ["Path": "a", "Items": ["x": "1"]]])
    }
    let id = try #require(try apply("lock-acquire")["Output"]?["Lock"]?["ID"])
    server.pass(.seconds(25))
    _ = try server.call(.variablesRenewLock, ["Path": "a", "LockID": id])
    server.pass(.seconds(44))
    for one: JSONValue in ["lock-acquire", "set", "delete"] { #expect(try apply(one)["Conflict"]?["ModifyIndex"] == 0) }
    server.pass(.seconds(2))
    #expect(try apply("lock-acquire")["Result"] == "ok")
    #expect(try server.refusal(.variablesRenewLock, ["Path": "a", "LockID": id]).contains("409"))
  }
}
