import ACLRecords
import Base
import HTTP
import Region
import State
import Testing
import Wire

@testable import Agent
@testable import Server
@testable import Simulator

/// The region `away`, of three servers, follows the single server of `global`.
@Suite struct ACLReplicationTests {
  private static let secret = "11111111-1111-1111-1111-111111111111"
  private let story = Story(servers: 0)
  private var home: VirtualAgent { story.servers[0] }
  private var away: [VirtualAgent] { Array(story.servers.dropFirst()) }

  private func start(homeBelieves authority: String = "global") throws {
    for number in 0..<4 {
      let isHome = number == 0
      story.addServer("s\(number)", region: isHome ? "global" : "away", expect: isHome ? 1 : 3, join: story.servers) {
        $0.acl.isEnabled = true
        ($0.acl.authoritativeRegion, $0.acl.replicationToken) = (isHome ? authority : "global", Self.secret)
        $0.acl.replicationMaxStale = .minutes(5)
        $0.initialManagementSecret = isHome ? Self.secret : nil
      }
    }
    for server in story.servers { story.simulation.start(server) }
    try story.wait("two leaders") { ["global", "away"].allSatisfy { story.simulation.agreedLeader(of: $0) != nil } }
  }

  /// The error, if there is one.
  private func call(_ agent: VirtualAgent, _ method: RPCMethod, _ request: some Record, as token: String = secret)
    throws -> String?
  {
    let id = send(agent, method, request, as: token)
    try story.wait("an answer to \(method)") { agent.answers[id] != nil }
    return agent.answers[id]?.errorText
  }

  private func send(_ agent: VirtualAgent, _ method: RPCMethod, _ request: some Record, as token: String = secret)
    -> LocalCallID
  {
    var (request, options) = (request, WriteRequest(region: agent.plan.region))
    options.authToken = token
    return story.simulation.call(agent, method) { out in
      Fields.write(into: &out) {
        $0.embed(&request)
        $0.embed(&options)
      }
    }
  }

  /// What the first server of `away` answers over HTTP to the management token.
  private func read(_ target: String, from host: IPAddress) throws -> (status: Int, text: String) {
    let headers = [HTTPHeader("X-Nomad-Token", Self.secret)]
    let id = try #require(story.simulation.request(away[0], [("GET", target, [])], headers: headers, from: host).first)
    try story.wait("an answer to \(target)") { away[0].responses[id] != nil }
    let response = try #require(away[0].responses[id])
    return (response.status, String(decoding: response.body, as: UTF8.self))
  }

  private func policies(_ count: Int) -> ACLUpsert<ACLPolicy> {
    ACLUpsert(
      (0..<count).map { number in
        var policy = ACLPolicy()
        policy.name = "p\(number)"
        return policy
      })
  }

  private func awaitCopies(at place: SourceLocation = #_sourceLocation) throws {
    func hashes(_ agent: VirtualAgent) -> [[UInt8]] {
      guard let access = agent.server?.state.access else { return [] }
      return access.policies.filter(\.isGlobal).map(\.hash) + access.roles.filter(\.isGlobal).map(\.hash)
        + access.tokens.filter(\.isGlobal).map(\.hash)
    }
    try story.wait("equal tables", within: .minutes(3), at: place) {
      away.allSatisfy { !$0.isRunning || hashes($0) == hashes(home) }
    }
  }

  @Test func `copies follow through many objects, swapped names, a partition and a new leader, and then rest`() throws {
    try start()
    #expect(try call(away[0], .aclUpsertPolicies, policies(600)) == nil)
    var role = ACLRole()
    role.policies = ["p0"]
    for name in ["a", "b"] {
      role.name = name
      #expect(try call(home, .aclUpsertRoles, ACLUpsert([role])) == nil)
    }
    try awaitCopies()
    #expect(away[1].server?.state.access.policies.count == 600)

    story.simulation.isolate([0])
    for (old, new) in [("a", "c"), ("b", "a"), ("c", "b")] {
      role = try #require(home.server?.state.access.role(named: old))
      role.name = new
      #expect(try call(home, .aclUpsertRoles, ACLUpsert([role])) == nil)
    }
    #expect(try call(home, .aclDeletePolicies, ACLDeletion<ACLPolicy>(["p7"])) == nil)
    story.simulation.crash(try #require(story.simulation.agreedLeader(of: "away")))
    story.run(.seconds(20))
    story.simulation.heal()
    try awaitCopies()

    let leader = try #require(story.simulation.agreedLeader(of: "away"))
    func indexes() -> [UInt64?] { ACLTableName.allCases.map { leader.server?.state.index(ofACLTable: $0) } }
    let before = indexes()
    story.run(.minutes(3))
    #expect(indexes() == before)
  }

  /// Writes an object in the authoritative region with the given hash, as a leader of another version may.
  private func plant<Object: StoredACLObject>(_ object: Object, hash: UInt8 = 1) {
    var object = object
    object.hash = [hash]
    var effects = Effects(seed: 1)
    home.process?.machine.server?.core.proposeInternal(Object.storage.upsert.entry(ACLUpsert([object])), &effects)
  }

  @Test(arguments: [false, true])
  func `a change is copied even if its hash stays the same`(losesLeader: Bool) throws {
    try start()
    #expect(try call(home, .aclUpsertPolicies, policies(2)) == nil)
    var policy = ACLPolicy()
    policy.name = "same"
    var role = ACLRole()
    role.id = "same"
    var token = ACLToken()
    token.accessorID = "same"
    token.isGlobal = true
    for name in ["p0", "p1"] {
      policy.rules = "# " + name
      role.policies = [name]
      token.policies = [name]
      token.secretID = losesLeader ? name : ""
      if losesLeader, name == "p1" {
        story.simulation.crash(try #require(story.simulation.agreedLeader(of: "away")))
        #expect(try call(home, .aclDeleteTokens, ACLDeletion<ACLToken>(["same"])) == nil)
      }
      plant(policy)
      plant(token)
      plant(role, hash: 2)
      plant(role)
      story.run(.seconds(30))
      for server in away where server.isRunning {
        let access = try #require(server.server?.state.access)
        #expect(access.policies["same"]?.rules == policy.rules && access.roles["same"]?.policies == [name])
        #expect(access.tokens["same"]?.policies == [name] && access.tokens["same"]?.secretID == token.secretID)
      }
      try awaitCopies()
    }
  }

  @Test func `replication counts as stopped when any table with copies fails`() throws {
    try start()
    story.run(.minutes(1))
    let leader = try #require(story.simulation.agreedLeader(of: "away"))
    for (table, stops) in [(ACLTableName.policies, true), (.roles, false)] {
      let position = try #require(ACLTableName.allCases.firstIndex(of: table))
      let verdicts = leader.process?.machine.server.map { server in
        var replication = server.acl.replication
        var effects = Effects(seed: 1)
        let access = server.core.replica.state.access
        let later = server.core.now.instant + .minutes(1)
        replication.failed(position, "no answer", server.core, &effects)
        return [replication.stop(access, at: later) == .interrupted, !replication.isCurrent(access)]
      }
      #expect(verdicts == [stops, stops])
    }
  }

  @Test func `a server that is cut off soon shows secrets only on its own machine`() throws {
    try start()
    try awaitCopies()
    story.run(.seconds(30))
    let elsewhere = away[1].plan.host
    story.simulation.isolate([1])
    story.run(.seconds(20))
    #expect(try read("/v1/var/absent?stale", from: elsewhere).status == 404)
    story.run(.minutes(1))
    let guarded = [
      "/v1/var/absent?stale", "/v1/operator/snapshot?stale", "/v1/operator/keyring/keys?stale",
      "/v1/agent/keyring/list",
    ]
    for target in guarded {
      #expect(try read(target, from: elsewhere).text.contains("only from its own host"), "\(target)")
    }
    #expect(try read("/v1/var/absent?stale", from: .loopback).status == 404)
    #expect(try !read("/v1/agent/keyring/list", from: .loopback).text.contains("only from its own host"))
    #expect(try read("/v1/nodes?stale", from: elsewhere).status == 200)
    story.simulation.heal()
    story.run(.minutes(1))
    #expect(try read("/v1/var/absent?stale", from: elsewhere).status == 404)
  }

  @Test func `a server that is cut off for a minute refuses other machines its tokens and auth methods`() throws {
    try start()
    try awaitCopies()
    story.run(.seconds(30))
    let accessor = try #require(home.server?.state.access.token(secret: Self.secret)).accessorID
    let targets = ["/v1/acl/tokens?stale", "/v1/acl/token/\(accessor)?stale", "/v1/acl/auth-method/absent?stale"]
    func statuses(from host: IPAddress) throws -> [Int] { try targets.map { try read($0, from: host).status } }
    let answered = [200, 200, 404]
    let elsewhere = away[1].plan.host
    story.simulation.isolate([1])
    story.run(.seconds(20))
    #expect(try statuses(from: elsewhere) == answered)
    story.run(.minutes(1))
    let streams = ["", "?topic=ACLToken", "?topic=Job&topic=ACLAuthMethod"].map { "/v1/event/stream" + $0 }
    for target in targets + streams {
      let answer = try read(target, from: elsewhere)
      #expect(answer.text.contains("only from its own host") && !answer.text.contains(accessor), "\(target)")
    }
    #expect(try statuses(from: .loopback) == answered && statuses(from: away[0].plan.host) == answered)
    story.simulation.heal()
    story.run(.minutes(1))
    #expect(try statuses(from: elsewhere) == answered)
  }

  /// Without a valid token the list of policies is an error or, worse, shorter.
  @Test func `a token that is demoted deletes nothing`() throws {
    try start()
    #expect(try call(home, .aclUpsertPolicies, policies(3)) == nil)
    try awaitCopies()
    var token = try #require(home.server?.state.access.token(secret: Self.secret))
    (token.type, token.policies) = (ACLToken.client, ["p0"])
    #expect(try call(home, .aclUpsertTokens, ACLUpsert([token])) == nil)
    story.run(.minutes(3))
    #expect(away.map { $0.server?.state.access.policies.count } == [3, 3, 3])
    #expect(!story.logs("cannot replicate ACLs").isEmpty)
  }

  @Test func `a deleted replication token ends in the region that has used it`() throws {
    try start()
    try awaitCopies()
    let token = try #require(away[0].server?.state.access.token(secret: Self.secret))
    #expect(try call(home, .aclDeleteTokens, ACLDeletion<ACLToken>([token.accessorID])) == nil)
    try story.wait("the end of its copies") {
      away.allSatisfy { $0.server?.state.access.token(secret: Self.secret) == nil }
    }
  }

  /// A management token, which is global if `agent` is of the authoritative region.
  private func makeToken(_ name: String, at agent: VirtualAgent) throws -> ACLToken {
    var token = ACLToken()
    token.name = name
    token.type = ACLToken.management
    token.isGlobal = agent === home
    #expect(try call(agent, .aclUpsertTokens, ACLUpsert([token])) == nil)
    story.run(.seconds(1))
    try awaitCopies()
    return try #require(agent.server?.state.access.tokens.filter { $0.name == name }.first)
  }

  /// What the servers of `away` say to a stale read and to a route that each answers by itself.
  private func outcomes(of token: ACLToken) throws -> Set<String> {
    var found: Set<String> = []
    for server in away where server.isRunning {
      let ids = story.simulation.request(
        server, [("GET", "/v1/nodes?stale", []), ("GET", "/v1/agent/self", [])],
        headers: [HTTPHeader("X-Nomad-Token", token.secretID)])
      try story.wait("the answers") { ids.allSatisfy { server.responses[$0] != nil } }
      for response in ids.compactMap({ server.responses[$0] }) {
        let isSuspended = String(decoding: response.body, as: UTF8.self).contains("are suspended")
        found.insert("\(response.status)" + (isSuspended ? " suspended" : ""))
      }
    }
    return found
  }

  @Test func `a region that cannot copy the ACLs suspends global tokens until its token is accepted again`() throws {
    try start()
    try awaitCopies()
    let kept = try makeToken("kept", at: home)
    let deleted = try makeToken("deleted", at: home)
    let local = try makeToken("local", at: away[0])
    let replication = try #require(home.server?.state.access.token(secret: Self.secret))
    var demoted = replication
    demoted.type = ACLToken.client
    demoted.policies = ["p0"]
    #expect(try call(home, .aclUpsertTokens, ACLUpsert([demoted])) == nil)
    #expect(try call(home, .aclDeleteTokens, ACLDeletion<ACLToken>([deleted.accessorID]), as: kept.secretID) == nil)
    story.run(.seconds(10))
    #expect(try outcomes(of: deleted) == ["403 suspended"])
    #expect(try outcomes(of: local) == ["200"])
    var login = LoginRequest()
    login.method = "any"
    login.token = "any"
    #expect(try call(away[0], .aclLogin, login)?.contains("are suspended") == true)
    #expect(try call(away[0], .aclResolveToken, deleted)?.contains("are suspended") == true)

    // The next leader hears no refusal.
    story.simulation.isolate([0])
    story.simulation.crash(try #require(story.simulation.agreedLeader(of: "away")))
    story.run(.seconds(15))
    #expect(try outcomes(of: deleted) == ["403 suspended"])

    story.simulation.heal()
    #expect(try call(home, .aclUpsertTokens, ACLUpsert([replication]), as: kept.secretID) == nil)
    try awaitCopies()
    story.run(.seconds(5))
    #expect(try outcomes(of: kept) == ["200"])
    #expect(try outcomes(of: deleted) == ["403"])
  }

  @Test func `a region that is cut off honours global tokens for a bounded time, whoever leads it`() throws {
    try start()
    try awaitCopies()
    let global = try makeToken("global", at: home)
    let local = try makeToken("local", at: away[0])
    story.simulation.isolate([0])
    story.run(.minutes(4))
    #expect(try outcomes(of: global) == ["200"])
    story.simulation.crash(try #require(story.simulation.agreedLeader(of: "away")))
    story.run(.minutes(3))
    #expect(try outcomes(of: global) == ["403 suspended"])
    #expect(try outcomes(of: local) == ["200"])
    story.simulation.heal()
    story.run(.minutes(3))
    #expect(try outcomes(of: global) == ["200"])
  }

  @Test func `a restored snapshot brings no deleted global token back`() throws {
    try start()
    try awaitCopies()
    let kept = try makeToken("kept", at: home)
    let deleted = try makeToken("deleted", at: home)
    let local = try makeToken("local", at: away[0])
    func snapshot(_ method: String, _ body: [UInt8]) throws -> [UInt8] {
      let headers = [HTTPHeader("X-Nomad-Token", Self.secret)]
      let id = story.simulation.request(away[0], [(method, "/v1/operator/snapshot", body)], headers: headers)[0]
      try story.wait("the snapshot") { away[0].responses[id] != nil }
      #expect(away[0].responses[id]?.status == 200)
      return away[0].responses[id]?.body ?? []
    }
    let backup = try snapshot("GET", [])
    #expect(try call(home, .aclDeleteTokens, ACLDeletion<ACLToken>([deleted.accessorID])) == nil)
    try awaitCopies()
    story.simulation.isolate([0])
    story.simulation.checker.forgetHistory()
    _ = try snapshot("PUT", backup)
    #expect(try !outcomes(of: deleted).contains("200"))
    story.simulation.crash(try #require(story.simulation.agreedLeader(of: "away")))
    story.run(.seconds(15))
    #expect(try outcomes(of: deleted) == ["403 suspended"])
    #expect(try outcomes(of: local) == ["200"])

    story.simulation.heal()
    story.run(.minutes(3))
    #expect(try outcomes(of: kept) == ["200"])
    #expect(try outcomes(of: deleted) == ["403"])
  }

  @Test func `a follower that does not know a token yet asks its leader for a snapshot`() throws {
    try start()
    try awaitCopies()
    let leader = try #require(story.simulation.agreedLeader(of: "away"))
    let follower = try #require(away.first { $0 !== leader })
    var token = ACLToken()
    token.name = "new"
    token.type = "management"
    _ = send(leader, .aclUpsertTokens, ACLUpsert([token]))
    func secret(at agent: VirtualAgent) -> String? {
      agent.server?.state.access.tokens.filter { $0.name == "new" }.first?.secretID
    }
    _ = story.simulation.run(for: .seconds(1), step: .nanoseconds(50_000)) { secret(at: leader) != nil }
    let new = try #require(secret(at: leader))
    try #require(secret(at: follower) == nil)
    let request = story.simulation.request(
      follower, [("GET", "/v1/operator/snapshot?region=away", [])], headers: [HTTPHeader("X-Nomad-Token", new)])[0]
    try story.wait("the snapshot") { follower.responses[request] != nil }
    #expect(follower.responses[request]?.status == 200)
  }

  @Test func `regions that take each other for authoritative say so`() throws {
    try start(homeBelieves: "away")
    #expect(try call(away[0], .aclUpsertPolicies, policies(1))?.contains("set the same server.authoritative") == true)
  }
}
