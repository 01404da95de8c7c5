import Base
import Crypto
import Testing

@testable import Joining

private let day = Interval.hours(24)

extension RotationWorld {
  fileprivate func plan(on name: String = "s1") throws -> RotationPlan {
    try RotationPlan(after: self[name].authority(), at: now.wall)
  }

  /// Whether each of these machines would accept a new connection of each other.
  fileprivate func isConnected(_ names: [String]) -> Bool {
    names.allSatisfy { one in names.allSatisfy { self[one].accepts(self[$0]) } }
  }

  /// Whether these machines trust the plan's CA alone and show certificates of it, also after a restart.
  fileprivate func hasRotated(_ names: [String], by plan: RotationPlan) throws -> Bool {
    let new = try plan.successor().certificate
    return try names.map { self[$0] }.allSatisfy { host in
      let isDone = { host.trusted.map(\.pin) == [new.pin] && host.shown.isSigned(by: new) }
      guard isDone() else { return false }
      try start(host)
      return isDone()
    }
  }

  /// The text of the survey's refusal; empty if there is none.
  fileprivate func obstacle(without words: [String] = []) throws -> String {
    do { _ = try survey(without: words) } catch let failure as JoinFailure { return failure.description }
    return ""
  }

  /// The machines for which the rotation waits in vain, with the reasons.
  fileprivate func stragglers(_ progress: inout RotationProgress) throws -> [String] {
    do { try run(&progress) } catch RotationProgress.Failure.stalled(_, let machines) {
      return machines.map { "\($0.name): \($0.reason)" }
    }
    return []
  }
}

extension RotationWorld.Host {
  fileprivate func hasReceived(_ key: PrivateKey) -> Bool {
    let wanted = Array(key.pem.utf8)
    return received.indices.contains { received[$0] == wanted[0] && received[$0...].starts(with: wanted) }
  }
}

@Suite struct RotationTests {
  @Test(arguments: [5, 12])
  func `rotations that a thief has begun do not prevent the next one`(count: Int) throws {
    let world = try RotationWorld(servers: 3, clients: 1)
    for _ in 0..<count {
      var abandoned = try world.begin(world.plan(on: "s3"), world.survey(on: "s3"), on: "s3")
      try world.run(&abandoned, until: .issue)
    }
    let plan = try world.plan()
    var progress = try world.begin(plan, world.survey(without: ["s3"]))
    try world.run(&progress)
    #expect(try world.hasRotated(["s1", "s2", "c1"], by: plan))
  }

  /// Agents crash after any write, connections break, agents restart, and the command is killed and repeated, also on
  /// another server with another CA. The stolen s3 and c3 stay online. After every round the others must still accept
  /// each other, and in the end the thief must have nothing.
  @Test(arguments: UInt64(1)...12)
  func `every host on the list gets through crashes at any step, and the thief does not`(seed: UInt64) throws {
    let world = try RotationWorld(servers: 3, clients: 3, seed: seed)
    let ours = ["s1", "s2", "c1", "c2"]
    var place = "s1"
    var plans = [try world.plan()]
    var rounds = 0
    var isFinished = false
    while !isFinished {
      world.faultRate = 0
      if plans.count < 3, world.random.chance(0.25) {
        place = place == "s1" ? "s2" : "s1"
        plans.append(try world.plan(on: place))
      }
      let list = try world.survey(on: place, without: ["s3", "c3"])
      #expect(Set(list.included.map(\.name)) == Set(ours))
      var progress = try world.begin(plans[plans.count - 1], list, on: place)
      world.faultRate = 0.2
      while progress.step != nil, rounds > 60 || !world.random.chance(0.07) {
        rounds += 1
        try #require(rounds < 400)
        if world.random.chance(0.1) { try world.start(world[ours[world.random.below(ours.count)]]) }
        let answers = try world.give(progress.requests)
        try progress.handle(answers, at: world.now.instant)
        try #require(world.isConnected(ours), "round \(rounds)")
      }
      isFinished = progress.step == nil
    }
    #expect(try world.hasRotated(ours, by: plans[plans.count - 1]))
    for thief in [world["s3"], world["c3"]] {
      #expect(try plans.allSatisfy { try !thief.hasReceived($0.successor().key) })
      #expect(ours.allSatisfy { !world[$0].accepts(thief) })
    }
    #expect(try world["s2"].hasReceived(plans[plans.count - 1].successor().key))
  }

  @Test func `the new CA's key is not sent to a machine that takes a listed server's place`() throws {
    let world = try RotationWorld(servers: 3, clients: 0)
    var progress = try world.begin(world.plan(), world.survey())
    try world.run(&progress, until: .issue)
    let impostor = world["s2"]
    impostor.key = try PrivateKey.generate()
    impostor.files[.certificate] = try world.first.certificate(
      for: impostor.key.publicKey, as: .server, addresses: [], at: world.now.wall
    ).pem
    impostor.received = []
    try world.start(impostor)
    #expect(try world.stragglers(&progress).map { $0.hasPrefix("s2: it shows the key") } == [true])
    #expect(impostor.received.isEmpty)
  }

  @Test func `once replaced, the CA's key gets no certificates of the new CA, approves no key and ends no rotation`()
    throws
  {
    let world = try RotationWorld(servers: 1, clients: 1)
    let plan = try world.plan()
    var progress = try world.begin(plan, world.survey())
    try world.run(&progress, until: .drop)
    let new = try plan.successor().certificate
    let thief = try world.add("thief", .client, of: world.first)
    thief.files[.trusted] = world.first.authority.certificate.pem + new.pem
    try world.start(thief)
    func ask() throws {
      try world.setClocks(by: .zero)
      thief.renewal?.check(with: world["s1"].address, at: world.now, effects: &thief.effects)
      try world.settle()
      #expect(!thief.received.isEmpty && !thief.shown.isSigned(by: new))
      try world.start(thief)
    }
    try ask()
    for step in [RotationStep.trust, .issue, .drop] {
      var order = RotationOrder(step: step, authority: new.der)
      order.clientKeys = [thief.key.publicKey.fingerprint]
      let request = OrderRequest(
        address: world["s1"].address, serverKey: nil, pins: [new.pin], signer: world.first.authority.key, order: order)
      #expect(try (world.give([request])[0].report != nil) == (step == .trust))
      try ask()
    }
    try world.run(&progress)
    #expect(!world["s1"].accepts(thief))
  }

  @Test func `an order cannot plant a CA that the server could not read back or pass on`() throws {
    let world = try RotationWorld(servers: 1, clients: 1)
    let sound = try world.plan().successor().certificate
    var damaged = sound.der
    damaged[damaged.count - 1] ^= 1
    let large = try CertificateAuthority.create(
      subject: sound.subject, permittedDomains: (0..<20).map { "host\($0).example" }, from: world.now.wall,
      for: .hours(1))
    for der in [damaged, large.certificate.der] {
      let request = OrderRequest(
        address: world["s1"].address, serverKey: nil, pins: [world.first.pin], signer: world.first.authority.key,
        order: RotationOrder(step: .trust, authority: der))
      #expect(try world.give([request])[0].clause.contains("names no CA"))
      try world.start(world["s1"])
      #expect(world["s1"].trusted.count == 1)
    }
  }

  @Test(arguments: [true, false])
  func `the key of an excluded client is left out under all its names`(isConnected: Bool) throws {
    let world = try RotationWorld(servers: 1, clients: 3)
    world["c1"].key = world["c2"].key
    world["c2"].isUp = isConnected
    for word in ["c2", "node-of-c2", world["c2"].key.publicKey.name] {
      let list = try world.survey(without: [word])
      #expect(list.included.map(\.name) == ["s1", "c3"])
      #expect(try world.survey(before: Array(list.excludedKeys)).included == list.included)
    }
  }

  @Test func `a client that was away stays out of a later run under another name`() throws {
    let world = try RotationWorld(servers: 1, clients: 1)
    world["c1"].isUp = false
    let list = try world.survey()
    try world.add("renamed", .client, of: world.first).key = world["c1"].key
    #expect(try world.survey(before: list.exclusions).included == list.included)
  }

  @Test func `the former node of a client neither excludes it nor passes for excluded`() throws {
    let world = try RotationWorld(servers: 1, clients: 2)
    world["c1"].key = world["c2"].key
    world["c1"].isUp = false
    let list = try world.survey()
    #expect(list.leftOut.map(\.reason) == ["it is away: its node is down, but its key stays valid as that of c2"])
    #expect(try world.survey(before: list.exclusions).included.map(\.name) == ["s1", "c2"])
  }

  @Test func `a server is not excluded while another has its key`() throws {
    let world = try RotationWorld(servers: 3, clients: 0)
    world["s3"].key = world["s2"].key
    let failure = #expect(throws: JoinFailure.self) { try world.survey(without: ["s3"]) }
    #expect(failure.map { "\($0)".contains("the server s2 has the same key") } == true)
  }

  @Test func `excluding a replaced server spares its successor at the same address`() throws {
    let world = try RotationWorld(servers: 4, clients: 0)
    world["s3"].isUp = false
    world["s3"].address = world["s4"].address
    let list = try world.survey(without: ["s3"])
    #expect(list.included.map(\.name) == ["s1", "s2", "s4"])
    #expect(list.excludedKeys.isEmpty)
  }

  @Test func `the advice to exclude a client names its key`() throws {
    let world = try RotationWorld(servers: 1, clients: 0)
    let client = try world.add("two words", .client, of: world.first)
    client.canRotate = false
    #expect(try world.obstacle().hasSuffix("--without \(client.key.publicKey.name)"))
  }

  @Test func `a server's own key gives no order`() throws {
    let world = try RotationWorld(servers: 2, clients: 0)
    let order = RotationOrder(step: .trust, authority: try world.plan().successor().certificate.der)
    let request = OrderRequest(
      address: world["s1"].address, serverKey: nil, pins: [world.first.pin], signer: world["s2"].key, order: order)
    #expect(try world.give([request])[0].clause.contains("does not trust") && world["s1"].trusted.count == 1)
  }

  @Test func `all earlier join tokens are refused, even one that is being counted when the CA changes`() throws {
    let world = try RotationWorld(servers: 1, clients: 0)
    var progress = try world.begin(world.plan(), world.survey())
    try world.run(&progress, until: .issue)
    let server = world["s1"]
    let id = server.effects.outbox.makeConnectionID()
    let token = try world.first.token(
      for: .server, uses: 1, until: WallTime(unixNanoseconds: .max), beforeQuorum: false, addresses: ["a"])
    var request = JoinRequest(terms: token.terms.bytes, request: try CertificateRequest(for: .generate()).der)
    request.proof = try code(of: request.challenge(in: [1]), key: token.secret)
    let bytes = JoinFrame.wrapping(request)
    func knock() -> Bool {
      server.acceptor?.handleAccepted(
        id, from: server.address, sessionSecret: [1], at: world.now.instant, effects: &server.effects)
      server.acceptor?.handleReceived(
        id, bytes.bytes, in: JoinAcceptor.Cluster(), at: world.now, effects: &server.effects)
      return server.acceptor?.owns(id) == true
    }
    #expect(knock())
    try world.run(&progress, until: .drop)
    #expect(server.acceptor?.owns(id) == false)
    #expect(!knock())
  }

  @Test func `only connections that the former CA has vouched for, of machines that were left out, end`() throws {
    let world = try RotationWorld(servers: 3, clients: 2)
    let before = world.hosts.map { RotationWorld.peer($0, seenBy: world.first.trusted) }
    var progress = try world.begin(world.plan(), world.survey(without: ["s3", "c2"]))
    try world.run(&progress)
    let ofServer = try #require(world["s1"].ended)
    let ofClient = try #require(world["c1"].ended)
    #expect(before.map(ofServer) == [false, false, true, false, true])
    #expect(before.prefix(3).map(ofClient) == [false, false, true])
  }

  @Test func `a machine that cannot store is named with its reason, and nobody goes on without it`() throws {
    let world = try RotationWorld(servers: 2, clients: 2)
    let plan = try world.plan()
    for name in ["s2", "c2"] {
      world[name].isReadOnly = true
      var progress = try world.begin(plan, world.survey())
      #expect(try world.stragglers(&progress) == ["\(name): read-only file system"])
      #expect(world.hosts.allSatisfy { $0.shown.isSigned(by: world.first.authority.certificate) })
      world[name].isReadOnly = false
    }
    #expect(world["s1"].renewal?.isRotating == true)
    var progress = try world.begin(plan, world.survey())
    try world.run(&progress)
    #expect(try world.hasRotated(world.hosts.map(\.name), by: plan) && world["s1"].renewal?.isRotating == false)
  }

  @Test(arguments: ["s1", "s2"])
  func `an interrupted rotation goes on while the server that is left out leads`(late: String) throws {
    let world = try RotationWorld(servers: 3, clients: 1)
    world.leader = world["s3"]
    let plan = try world.plan()
    var progress = try world.begin(plan, world.survey(without: ["s3"]))
    try world.run(&progress, until: .issue)
    world[late].isReadOnly = true
    #expect(try world.stragglers(&progress) == ["\(late): read-only file system"])
    world[late].isReadOnly = false

    world["s3"].isUp = false
    let refusal = #expect(throws: JoinFailure.self) { try world.survey(before: ["s3"]) }
    #expect(refusal?.description.contains("has no leader") == true)

    world["s3"].isUp = true
    progress = try world.begin(plan, world.survey(before: ["s3"]))
    try world.run(&progress)
    #expect(try world.hasRotated(["s1", "s2", "c1"], by: plan))
  }

  @Test func `a later rotation ends an earlier one`() throws {
    let world = try RotationWorld(servers: 2, clients: 1)
    let early = try world.plan()
    var first = try world.begin(early, world.survey())
    try world.run(&first, until: .drop)
    let late = try world.plan(on: "s2")
    var second = try world.begin(late, world.survey(on: "s2"), on: "s2")
    try world.run(&second, until: .issue)
    #expect(throws: RotationProgress.Failure.self) { try world.run(&first) }
    #expect(try !early.isCurrent(for: world["s1"].authority()) && late.isCurrent(for: world["s2"].authority()))
    try world.run(&second)
    #expect(try world.hasRotated(["s1", "s2", "c1"], by: late))
  }

  @Test func `a rotation that was abandoned between servers and clients is overtaken by the next`() throws {
    let world = try RotationWorld(servers: 2, clients: 1)
    var abandoned = try world.begin(world.plan(), world.survey())
    try world.run(&abandoned, until: .issue)
    _ = try world.give(abandoned.requests)
    #expect(world["s2"].shown.issuer != world["c1"].shown.issuer)
    let plan = try world.plan(on: "s2")
    var progress = try world.begin(plan, world.survey(on: "s2"), on: "s2")
    try world.run(&progress)
    #expect(try world.hasRotated(["s1", "s2", "c1"], by: plan))
  }

  @Test func `machines that join in the middle with the new CA stop trusting the former one too`() throws {
    let world = try RotationWorld(servers: 1, clients: 1)
    let plan = try world.plan()
    var progress = try world.begin(plan, world.survey())
    try world.run(&progress, until: .drop)
    try world.add("s2", .server, of: world["s1"].authority())
    try world.add("c2", .client, of: world["s1"].authority())
    try world.run(&progress)
    #expect(try world.hasRotated(["s1", "s2", "c1", "c2"], by: plan) && progress.list.leftOut.isEmpty)
  }

  @Test(arguments: [RotationStep.trust, .issue])
  func `a server that joins with the former CA stops the rotation, and is on the next list`(step: RotationStep) throws {
    let world = try RotationWorld(servers: 1, clients: 1)
    let plan = try world.plan()
    var progress = try world.begin(plan, world.survey())
    try world.run(&progress, until: step)
    try world.add("s2", .server, of: world["s1"].authority())
    let failure = #expect(throws: RotationProgress.Failure.self) { try world.run(&progress) }
    guard case .serverJoined(let server) = try #require(failure) else {
      Issue.record("the rotation has stopped for another reason")
      return
    }
    #expect(server.name == "s2" && world["s1"].accepts(world["s2"]) && world["s2"].accepts(world["s1"]))
    progress = try world.begin(plan, world.survey())
    try world.run(&progress)
    #expect(try world.hasRotated(["s1", "s2", "c1"], by: plan))
  }

  @Test func `a client that misses the last step takes it when it returns`() throws {
    let world = try RotationWorld(servers: 1, clients: 1)
    let plan = try world.plan()
    var progress = try world.begin(plan, world.survey())
    try world.run(&progress, until: .drop)
    world["c1"].isUp = false
    progress = try world.begin(plan, world.survey())
    try world.run(&progress)
    try world.start(world["c1"])
    #expect(world["c1"].trusted.count == 2)
    try world.settle()
    #expect(try world.hasRotated(["s1", "c1"], by: plan))
  }

  @Test func `a server that was left out does not make a client forget the new CA`() throws {
    let world = try RotationWorld(servers: 3, clients: 1)
    var progress = try world.begin(world.plan(), world.survey(without: ["s3"]))
    try world.run(&progress, until: .issue)
    let client = world["c1"]
    client.received = []
    client.renewal?.check(with: world["s3"].address, at: world.now, effects: &client.effects)
    try world.settle()
    #expect(!client.received.isEmpty && client.trusted.count == 2)
  }

  @Test func `all regions are rotated together, and none is cut off silently`() throws {
    let world = try RotationWorld(servers: 1, clients: 1)
    let west = ClusterAuthority(world.first.authority, region: "west")
    try world.add("w1", .server, of: west).isUp = false
    try world.add("w2", .client, of: west)
    #expect(try world.obstacle().contains(#"no server of the region "west" takes part"#))
    #expect(try world.obstacle(without: ["west"]) == "")
    try world.start(world["w1"])
    let plan = try world.plan()
    var progress = try world.begin(plan, world.survey())
    try world.run(&progress)
    #expect(try world.hasRotated(["s1", "c1", "w1", "w2"], by: plan))
  }

  @Test func `the survey names what is away, and refuses what cannot work`() throws {
    let world = try RotationWorld(servers: 3, clients: 2)
    world["s3"].isUp = false
    world["c2"].isUp = false
    let list = try world.survey()
    #expect(list.leftOut.map(\.name) == ["s3", "c2"] && list.leftOut.allSatisfy { $0.reason.contains("away") })
    #expect(try world.obstacle(without: ["s2"]).contains("only 1 of the 3 voters"))
    #expect(try world.obstacle(without: ["s4"]).contains("names no host"))
    try world.start(world["s3"])
    try world.start(world["c2"])
    #expect(try world.survey(before: list.leftOut.map(\.identifier)).leftOut.map(\.name) == ["s3", "c2"])
    #expect(try world.obstacle(without: ["s1"]).contains("left out itself"))
    world["c1"].canRotate = false
    #expect(try world.obstacle().contains("the client c1") && world.obstacle(without: ["c1"]) == "")
    world["s1"].isUp = false
    #expect(try world.obstacle().contains("nothing listens there"))
  }

  @Test func `the file of a server holds all of a rotation, and begins with what signs`() throws {
    let world = try RotationWorld(servers: 1, clients: 0)
    let next = try world.plan().successor()
    var authority = world.first
    authority.trust(next.certificate)
    #expect(try ClusterAuthority(pem: authority.pem, region: "global") == authority)
    authority.sign(with: next)
    #expect(try ClusterAuthority(pem: authority.pem, region: "global") == authority)
    #expect(
      try Certificate(pem: authority.pem) == next.certificate
        && !authority.pem.contains(world.first.authority.key.pem))
    #expect(try authority.managementSecret() != world.first.managementSecret())
  }
}

@Suite struct CertificateDateTests {
  private func isWhole(_ world: RotationWorld) -> Bool {
    world.hosts.allSatisfy { host in
      world.hosts.allSatisfy { (try? host.shown.verify(against: $0.trusted, at: world.now.wall)) != nil }
        && !host.shown.isDue(at: world.now.wall)
    }
  }

  @Test func `a cluster whose CA has ended comes back by itself, and can then be rotated`() throws {
    let world = try RotationWorld(servers: 2, clients: 1)
    for _ in 0..<37 { try world.setClocks(by: day * 99) }
    #expect(world.now.wall.unixSeconds > world.first.authority.certificate.notAfter && isWhole(world))
    #expect(world["c1"].trusted[0].notAfter <= world.now.wall.unixSeconds + 30 * 24 * 3600)
    var progress = try world.begin(world.plan(), world.survey())
    try world.run(&progress)
    #expect(isWhole(world))
  }

  /// The whole cluster has lived under a clock that was wrong by this many days.
  @Test(arguments: [3, 400, 365 * 30, -365 * 56])
  func `certificates from a wrong clock are renewed once it is right`(error: Int) throws {
    let world = try RotationWorld(servers: 1, clients: 0)
    let wrong = WallTime(unixNanoseconds: world.now.wall.unixNanoseconds + (day * error).nanoseconds)
    let authority = try ClusterAuthority.create(region: "global", at: wrong)
    try world.add("c1", .client, of: authority)
    world["s1"].files = [.trusted: authority.authority.certificate.pem, .authority: authority.pem]
    for host in world.hosts {
      host.files[.certificate] = try authority.certificate(
        for: host.key.publicKey, as: host.role, addresses: [], at: wrong
      ).pem
      try world.start(host)
    }
    #expect(!isWhole(world))
    try world.setClocks(by: .zero)
    #expect(isWhole(world))
    #expect(world["c1"].trusted[0].notAfter <= world.now.wall.unixSeconds + Int64(ClusterAuthority.caLifetime.seconds))
  }

  @Test func `a certificate that would last far too long is due`() throws {
    let world = try RotationWorld(servers: 1, clients: 0)
    let long = try world.first.authority.issue(
      to: world["s1"].key.publicKey, names: ["server.global.nomad"], from: world.now.wall, for: day * 365)
    #expect(long.isDue(at: world.now.wall) && !world["s1"].shown.isDue(at: world.now.wall))
  }

  @Test func `a renewal counts as failing from its first failure to its success`() throws {
    let world = try RotationWorld(servers: 1, clients: 1)
    func failing() -> [Bool] { world.hosts.map { $0.renewal?.isFailing(at: world.now.wall) ?? false } }
    for host in world.hosts { host.isReadOnly = true }
    try world.setClocks(by: day * 6)
    #expect(failing() == [false, false])
    try world.setClocks(by: day * 2)
    #expect(failing() == [true, true])
    for host in world.hosts { host.isReadOnly = false }
    try world.setClocks(by: .zero)
    #expect(failing() == [false, false] && isWhole(world))
  }
}
