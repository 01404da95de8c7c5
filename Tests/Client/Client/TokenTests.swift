import ACL
import Base
import Crypto
import RPC
import Testing
import Wire
import Workload

@testable import Client

/// With ACLs a client checks tokens itself, and asks its servers whose they are.
@Suite struct TokenTests {
  private let world: World
  private let server: FakeServer

  /// A client with one running task of `raw_exec` in the namespace `default`.
  init() throws { try self.init(isAlsoServer: false) }

  private init(isAlsoServer: Bool, hasACLs: Bool = true, isAudited: Bool = false) throws {
    var configuration = World.configuration([1])
    configuration.isAlsoServer = isAlsoServer
    configuration.acl.isEnabled = hasACLs
    configuration.isAudited = isAudited
    world = World(configuration)
    server = world.addServer(1, list: [1])
    server.allocations = [TestAllocation()]
    server.allocationIndex = 10
    world.run(.seconds(5))
    let task = TaskID(allocation: try #require(AllocationID(TestAllocation.id)), task: "main")
    world.client.handleTask(task, .started, at: world.now, effects: &world.clientEffects)
    world.run(.seconds(1))
    world.events = []
  }

  /// Every token now has one policy with these capabilities.
  private func grant(_ capabilities: String..., in namespace: String = "default", roles: [Tree] = []) {
    let rules = "namespace \"\(namespace)\" { capabilities = \(capabilities) }"
    let token: Tree = [
      "AccessorID": "a", "Type": "client", "Policies": .list(roles.isEmpty ? ["p"] : []), "Roles": .list(roles),
    ]
    server.replies[.aclWhoAmI] = ["Identity": ["ACLToken": token]]
    server.replies[.aclGetPolicies] = ["Policies": ["p": ["Name": "p", "Rules": .text(rules)]]]
  }

  private func signal(_ token: String) -> String? {
    let fields: Tree = ["AllocID": .text(TestAllocation.id), "Signal": "SIGHUP", "AuthToken": .text(token)]
    server.call(.allocationsSignal, fields, at: world.now)
    world.run(.seconds(1))
    return server.answers.last
  }

  /// Opens a stream as this agent's HTTP API does. Returns whether the shell was told to serve it.
  private func opens(_ method: RPCMethod, _ token: String, path: String = "a") -> Bool {
    var request: [UInt8] = []
    let fields: Tree = [
      "AllocID": .text(TestAllocation.id), "Task": "main", "LogType": "stdout", "Path": .text(path),
      "Cmd": .list(["sh"]), "AuthToken": .text(token),
    ]
    fields.pack(into: &request)
    world.events = []
    _ = world.client.openStream(method, request: request, at: world.now, effects: &world.clientEffects)
    world.run(.seconds(1))
    let isServed = world.events.contains { if case .files = $0 { true } else { false } }
    #expect(isServed != hasEnded)
    return isServed
  }

  private var hasEnded: Bool { world.events.contains { if case .streamEnded = $0 { true } else { false } } }

  @Test func `a server's request needs the capability in the allocation's namespace`() {
    grant("alloc-lifecycle", in: "other")
    #expect(Denial.isDenial(signal("a") ?? ""))
    grant("read-job")
    #expect(Denial.isDenial(signal("b") ?? ""))
    #expect(!world.events.contains { if case .task(.signal) = $0 { true } else { false } })
    grant("alloc-lifecycle")
    #expect(signal("c") == "")
  }

  @Test(arguments: [false, true])
  func `only with ACLs does a delegation token leave the audit line to the server`(hasACLs: Bool) throws {
    let fixture = try TokenTests(isAlsoServer: false, hasACLs: hasACLs, isAudited: true)
    fixture.grant("alloc-lifecycle")
    _ = fixture.signal(Caller.delegationPrefix + "a")
    let hasLine = fixture.world.events.contains { if case .audited = $0 { true } else { false } }
    #expect(hasLine != hasACLs)
  }

  @Test func `policies come through roles too`() {
    grant("alloc-lifecycle", roles: [["ID": "r"]])
    server.replies[.aclGetRolesByID] = ["ACLRoles": ["r": ["ID": "r", "Policies": .list([["Name": "p"]])]]]
    #expect(signal("a") == "")
  }

  @Test func `an answer is used for its TTL, and a refusal never`() {
    grant("alloc-lifecycle")
    server.errors[.aclWhoAmI] = "ACL token not found"
    #expect(Denial.isDenial(signal("a") ?? ""))
    server.errors = [:]
    #expect(signal("a") == "")
    server.errors[.aclWhoAmI] = "ACL token not found"
    #expect(signal("a") == "" && server.count(.aclWhoAmI) == 2)
    world.run(.seconds(30))
    #expect(Denial.isDenial(signal("a") ?? ""))
  }

  @Test(arguments: [0, 1, 2])
  func `what cannot be understood grants nothing`(kind: Int) {
    grant("alloc-lifecycle")
    switch kind {
    case 0:
      server.replies[.aclWhoAmI] = ["Identity": ["ACLToken": ["AccessorID": "acls-disabled", "Type": "management"]]]
    case 1: server.replies[.aclWhoAmI] = ["Identity": ["Claims": ["NodePool": "default"]]]
    default:
      let rules = #"namespace "*" { policy = "write" }"#
      server.replies[.aclGetPolicies] = ["Policies": ["p": ["Rules": .text(rules)], "q": ["Rules": "namespace {"]]]
    }
    #expect(Denial.isDenial(signal("a") ?? ""))
  }

  @Test func `a command on the host needs alloc-node-exec`() {
    grant("alloc-exec")
    #expect(!opens(.allocationsExec, "a"))
    grant("alloc-node-exec")
    #expect(!opens(.allocationsExec, "b"))
    grant("alloc-exec", "alloc-node-exec")
    #expect(opens(.allocationsExec, "c"))
  }

  @Test func `a stream ends with its token`() {
    grant("read-logs")
    #expect(opens(.fileSystemLogs, "a"))
    world.run(.minutes(2))
    #expect(!hasEnded)
    server.errors[.aclWhoAmI] = Permission.denied
    world.run(.seconds(32))
    #expect(hasEnded && world.events.contains { if case .files(.close) = $0 { true } else { false } })
  }

  @Test func `beside a server a stream ends within seconds of its token`() throws {
    let agent = try Self(isAlsoServer: true)
    agent.grant("read-logs")
    #expect(agent.opens(.fileSystemLogs, "a"))
    agent.world.run(.seconds(10))
    #expect(!agent.hasEnded)
    agent.server.errors[.aclWhoAmI] = Permission.denied
    agent.world.run(.seconds(3))
    #expect(agent.hasEnded)
  }

  @Test func `without servers only known tokens work`() {
    grant("read-logs")
    #expect(opens(.fileSystemLogs, "a"))
    world.kill(1)
    world.run(.minutes(2))
    #expect(opens(.fileSystemLogs, "a"))
    #expect(!opens(.fileSystemLogs, "b"))
  }

  @Test func `a migrate token opens the disk of its allocation, and nothing else`() throws {
    server.errors[.aclWhoAmI] = Permission.denied
    let token = try #require(MigrateToken.make(for: TestAllocation.id, nodeSecret: World.identity.secretID))
    let other = try #require(MigrateToken.make(for: "another", nodeSecret: World.identity.secretID))
    #expect(opens(.fileSystemStream, token, path: diskSnapshotPath))
    #expect(!opens(.fileSystemStream, other, path: diskSnapshotPath))
    #expect(!opens(.fileSystemStream, token))
    #expect(!opens(.allocationsExec, token, path: diskSnapshotPath))
  }

  @Test func `a banned client serves no disk`() throws {
    let token = try #require(MigrateToken.make(for: TestAllocation.id, nodeSecret: World.identity.secretID))
    let refusal = "the key of this client is banned, so join again with a new one: " + Permission.denied
    server.errors[.nodeUpdateStatus] = refusal
    server.errors[.nodeRegister] = refusal
    world.run(.minutes(1))
    #expect(!opens(.fileSystemStream, token, path: diskSnapshotPath))
    server.errors = [:]
    world.run(.minutes(1))
    #expect(opens(.fileSystemStream, token, path: diskSnapshotPath))
  }

  @Test func `the right to read files does not open the disk`() {
    grant("read-fs")
    #expect(opens(.fileSystemStream, "a"))
    #expect(!opens(.fileSystemStream, "a", path: diskSnapshotPath))
  }

  @Test func `a flood of tokens is bounded, and keeps no revoked token alive`() {
    grant("alloc-lifecycle")
    #expect(signal("a") == "")
    world.run(.seconds(30))
    server.holds = [.aclWhoAmI]
    for number in 0..<(TokenCache.lookupsMax + 10) {
      _ = world.client.caller(presenting: "\(number)", at: world.now, effects: &world.clientEffects)
    }
    world.run(.seconds(1))
    #expect(server.count(.aclWhoAmI) == 1 + TokenCache.lookupsMax)
    (server.holds, server.errors[.aclWhoAmI]) = ([], Permission.denied)
    #expect(Denial.isDenial(signal("a") ?? ""))
  }
}
