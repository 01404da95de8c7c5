import Base
import Crypto
import Testing

@testable import Joining

private let now = WallTime(unixNanoseconds: 1_800_000_000_000_000_000)
private let address = SocketAddress(.loopback, port: 4647)

/// The names of the steps, or the sentence of the refusal.
private func outcome(_ steps: () throws -> [SetUpStep]) -> String {
  do { return try steps().map { "\($0)".prefix { $0 != "(" } }.joined(separator: " ") } catch { return "\(error)" }
}

/// A cluster with a leader, and a host that has been its member in one role.
private struct Member {
  let ours: ClusterAuthority, theirs: ClusterAuthority
  var host = HostState()
  var grant = JoinGrant()
  var key: PrivateKey
  var former = FormerServer(id: "member", log: .present(cluster: "raft"))
  var isMember = true
  var namesake: SocketAddress?

  init(_ role: PeerIdentity.Role) throws {
    ours = try .create(region: "global", at: now)
    theirs = try .create(region: "global", at: now)
    key = try .generate()
    let certificate = try ours.certificate(for: key.publicKey, as: role, addresses: [], at: now)
    (host.region, host.isComplete, host.hasDatacenter) = ("global", true, true)
    (host.credentials, host.trusted) = ((key, certificate), ours.trusted)
    (grant.authority, grant.region) = (ours.authority.certificate.der, "global")
    (grant.details.hasLeader, grant.details.stateCluster, grant.details.raftCluster) = (true, "state", "raft")
    if role == .server {
      host.server = HostState.Server()
      host.server?.authority = ours
      host.server?.hasCommitted = true
      host.server?.configuredGossipKey = [7]
      host.server?.origin = ServerOrigin(hasFormed: true, region: "global")
      (grant.authorityKey, grant.gossipKey) = (ours.pem, [7])
      grant.details.members = [AgentIdentity(id: "member")]
    } else {
      grant.certificate = certificate.der
      runTasks()
    }
  }

  mutating func runTasks() {
    host.client = HostState.Client()
    host.client?.cluster = "state"
    host.client?.hasAllocations = true
  }

  var received: ReceivedGrant { ReceivedGrant(grant: grant, server: address, key: key) }

  func joinSteps(isPresent: Bool = false) throws -> [SetUpStep] {
    var answers = JoinAnswers(received: received, isMember: isMember, isPresent: isPresent)
    answers.namesake = namesake
    if host.server != nil, !isPresent { answers.former = former }
    return try JoinPlan.steps(host, answers)
  }
}

private struct Row {
  let has: String, lacks: String
  let change: (inout Member) throws -> Void

  init(_ has: String, not lacks: String = "?", _ change: @escaping (inout Member) throws -> Void) {
    self.has = has
    self.lacks = lacks
    self.change = change
  }
}

private func check(_ role: PeerIdentity.Role, _ rows: [Row], _ steps: (Member) throws -> [SetUpStep]) throws {
  let usual = try Member(role)
  for (number, row) in rows.enumerated() {
    var member = usual
    try row.change(&member)
    let found = outcome { try steps(member) }
    #expect(found.contains(row.has) && !found.contains(row.lacks), "row \(number + 1): \(found)")
  }
}

@Suite struct JoinPlanTests {
  @Test func `a server keeps what the cluster knows, and sets the rest aside whole`() throws {
    let rows = [
      Row("updateKeyring saveOrigin installServer", not: "Aside") { _ in },
      Row("setServerAside saveOrigin installServer") { $0.former.log = .present(cluster: "other") },
      Row("setServerAside") { $0.former.isPartlySetAside = true },
      Row("removeKey setServerAside") { $0.former.isCopy = true },
      Row("removeKey setNodeAside setServerAside", not: "redirectClient") {
        $0.runTasks()
        $0.former.isCopy = true
      },
      Row("redirectClient setServerAside", not: "setNodeAside") {
        $0.runTasks()
        $0.former.id = "removed"
      },
      Row("installServer", not: "stopCountingTokenUses") { $0.host.server?.countsTokenUses = true },
      Row("stopCountingTokenUses", not: "Aside") {
        let theirs = $0.theirs
        $0.host.server?.countsTokenUses = true
        $0.host.server?.authority = theirs
      },
      Row("installServer", not: "useGossipAddresses") { $0.host.server?.hasOwnJoinList = true },
      Row("useDatacenter") { $0.host.hasDatacenter = false },
      Row("with --name") { $0.namesake = address },
      Row("--federate-with") {
        $0.grant.region = "west"
        $0.host.server?.authoritativeRegion = "west"
      },
      Row("installServer") {
        $0.grant.region = "west"
        $0.host.server?.authoritativeRegion = "west"
        $0.host.isRegionGiven = true
      },
    ]
    try check(.server, rows) { try $0.joinSteps() }
  }

  @Test func `a client keeps its node, and gives up no task unless it is told to`() throws {
    let rows = [
      Row("redirectClient installClient", not: "releaseKey") { _ in },
      Row("releaseKey") { $0.key = try .generate() },
      Row("setNodeAside installClient", not: "redirectClient") { $0.host.client?.rejection = .duplicate },
      Row("setNodeAside") { $0.host.client?.rejection = .outdatedSecret },
      Row("note") { $0.grant.details.stateCluster = "empty" },
      Row("--abandon-tasks") { ($0.grant.details.stateCluster, $0.host.trusted) = ("other", $0.theirs.trusted) },
      Row("--abandon-tasks") { ($0.grant.details.stateCluster, $0.grant.region) = ("other", "west") },
      Row("installClient") {
        ($0.grant.details.stateCluster, $0.grant.region, $0.host.abandonsTasks) = ("", "w", true)
      },
      Row("installClient") { ($0.grant.details.stateCluster, $0.host.trusted) = ("", []) },
    ]
    try check(.client, rows) { try $0.joinSteps() }
  }

  @Test func `a host that is present keeps its data and its addresses`() throws {
    #expect(
      outcome { try Member(.server).joinSteps(isPresent: true) }
        == "useRegion usePrivateNetwork replicateACLs installServer")
    #expect(outcome { try Member(.client).joinSteps(isPresent: true) } == "useRegion usePrivateNetwork installClient")
  }

  @Test(arguments: [true, false]) func `a node that needs the token gets a new secret`(isMember: Bool) throws {
    var member = try Member(.client)
    member.isMember = isMember
    let step = SetUpStep.redirectClient(
      servers: [address], cluster: "state", raftCluster: "raft", replacesSecret: !isMember)
    #expect(try member.joinSteps().contains(step))
  }

  @Test(arguments: [true, false]) func `a copied server gets its own key, and a valid token stays`(isCopy: Bool) throws
  {
    var member = try Member(.server)
    member.former.isCopy = isCopy
    member.host.managementSecret = isCopy ? "deleted" : "second"
    member.grant.details.managementTokens = ["first", "second"].map { ManagementToken(secret: $0, isGlobal: true) }
    let step = SetUpStep.installServer(
      try member.received.authority(for: "global"), key: isCopy ? nil : member.key,
      managementSecret: isCopy ? "first" : "second")
    #expect(try member.joinSteps().last == step)
  }

  @Test func `a host is not present with a lost server's address, another gossip key or a refused node`() throws {
    var client = try Member(.client)
    client.host.client?.savedServers = [address]
    #expect(client.host.hasCurrentSettings(by: client.received))
    client.host.client?.savedServers.append(SocketAddress(.loopback, port: 1))
    #expect(!client.host.hasCurrentSettings(by: client.received))

    var server = try Member(.server)
    server.runTasks()
    #expect(server.host.hasCurrentSettings(by: server.received))
    server.host.client?.rejection = .duplicate
    #expect(!server.host.hasCurrentSettings(by: server.received))
    server.host.client = nil
    server.host.server?.storedGossipKey = [8]
    #expect(!server.host.hasCurrentSettings(by: server.received))
  }

  @Test func `a server that the others list must itself agree with them`() throws {
    let cluster = try Member(.server).grant
    func mismatch(isOwn: Bool = true, _ change: (inout JoinGrant) -> Void) -> String? {
      var own = cluster
      change(&own)
      return JoinQueries.mismatch(of: .success(own), isOwn: isOwn, with: cluster)
    }
    #expect(mismatch { _ in } == nil)
    #expect(mismatch(isOwn: false) { _ in } == "has not received the cluster's state from the leader")
    #expect(mismatch { $0.details.raftCluster = "other" } == "belongs to another cluster")
    #expect(mismatch { $0.gossipKey = [8] } == "has another gossip key")
    #expect(mismatch { $0.details.hasLeader = false } == "does not hear from the leader")
    #expect(JoinQueries.mismatch(of: nil, isOwn: true, with: cluster) == "does not answer")
  }
}

@Suite struct InitPlanTests {
  private func steps(_ member: Member, _ log: InitPlan.Log, from backup: InitPlan.Backup? = nil) throws -> [SetUpStep] {
    let plan = InitPlan(member.host, backup: backup)
    let authority = try plan.authority(wantsNew: false, at: now) ?? member.theirs
    return try plan.steps(under: authority, log, federation: nil, spareGossipKey: [1])
  }

  @Test func `only a host that has never had a cluster founds one`() throws {
    let rows = [
      Row("useGossipKey removeHighWaterMark useGossipAddresses expectServers countTokenUses saveOrigin") {
        ($0.host.server, $0.host.isComplete) = (HostState.Server(), false)
      },
      Row("has none of its state") { _ in },
      Row("whose CA is not in") { $0.host.server?.authority = nil },
      Row("holds another CA") { $0.host.trusted = $0.theirs.trusted },
      Row("saveOrigin", not: "expectServers") { $0.host.server?.origin?.hasFormed = false },
    ]
    try check(.server, rows) { try steps($0, .missing) }
  }

  @Test func `a server with a log goes on as it is, and does not leave its peers for another region`() throws {
    var member = try Member(.server)
    #expect(outcome { try steps(member, .servers(3)) } == "saveOrigin")
    member.host.isRunning = true
    #expect(outcome { try steps(member, .unread) } == "")
    #expect(InitPlan(member.host).knownLog(under: member.ours) == .unread)
    #expect(InitPlan(member.host).knownLog(under: member.theirs) == nil)
    member.host.region = "west"
    #expect(outcome { try steps(member, .servers(3)) }.contains("would be lost"))
    #expect(outcome { try steps(member, .servers(1)) } == "")
  }

  @Test func `a backup replaces no log, and a repeated restore keeps the keys of today`() throws {
    var member = try Member(.server)
    var backup = InitPlan.Backup()
    (backup.digest, backup.authority, backup.gossipKey) = ("digest", member.theirs, [9])
    #expect(outcome { try steps(member, .missing, from: backup) }.hasSuffix("checkSettings installBackup"))
    #expect(outcome { try steps(member, .servers(1), from: backup) }.contains("the backup would replace"))
    #expect(InitPlan(member.host, backup: backup).ownAuthority == member.theirs)
    member.host.server?.origin?.backup = "digest"
    #expect(outcome { try steps(member, .unread, from: backup) } == "checkSettings note saveOrigin")
    #expect(InitPlan(member.host, backup: backup).ownAuthority == member.ours)
  }

  @Test func `a CA is replaced only if it is not valid, and only when that is asked for`() throws {
    let member = try Member(.server)
    let plan = InitPlan(member.host)
    let later = WallTime(unixNanoseconds: now.unixNanoseconds + ClusterAuthority.caLifetime.nanoseconds)
    #expect(try plan.authority(wantsNew: true, at: now) == member.ours)
    #expect(try plan.authority(wantsNew: true, at: later) == nil)
    #expect(throws: JoinFailure.self) { try plan.authority(wantsNew: false, at: later) }
  }
}
