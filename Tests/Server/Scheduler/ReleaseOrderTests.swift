import Base
import JSON
import Scheduler
import Testing
import Workload

/// A database, its migration, an application and a proxy, each of which waits for the one before.
@Suite struct ReleaseOrderTests {
  private let player: Player
  private var all: [Allocation] { player.cluster.allocations(of: JobKey(id: "j")) }
  private var deployment: Deployment? { player.cluster.latestDeployment(of: JobKey(id: "j")) }
  /// Each live allocation's group and build, such as `db1 web2`.
  private var live: String {
    let names: [String] = all.filter { !$0.isTerminal }.map { $0.groupName + ($0.group?.meta["build"] ?? "") }
    return names.sorted().joined(separator: " ")
  }
  private var migrations: Int { all.count { $0.groupName == "migrate" } }

  init() throws {
    let node: JSONValue = ["attr": ["nomadd.ends": "1"]]
    player = try Player(["nodes": ["A": node, "B": node]])
  }

  private func group(_ name: String, _ build: Int = 1, after: String = "", _ more: JSONValue = [:]) -> JSONValue {
    var group = more
    var meta = more["Meta"] ?? [:]
    meta[member: "build"] = .string("\(build)")
    meta[member: "nomadd_after"] = .string(after)
    group[member: "Name"] = .string(name)
    group[member: "Meta"] = meta
    group[member: "Tasks"] = [["Name": "t", "Driver": "exec", "Resources": ["CPU": 10, "MemoryMB": 10]]]
    return group
  }

  private func job(_ groups: [JSONValue], reverts: Bool = true) -> JSONValue {
    ["ID": "j", "Update": ["AutoRevert": .bool(reverts)], "TaskGroups": .array(groups)]
  }

  private func shop(_ build: Int, proxy: Int = 1, reverts: Bool = true, _ more: JSONValue = [:]) -> JSONValue {
    let groups = [
      group("proxy", proxy, after: "web:healthy", more), group("web", build, after: "migrate:completed", more),
      group("migrate", build, after: "db:healthy"), group("db"),
    ]
    return job(groups, reverts: reverts)
  }

  private func run(_ job: JSONValue) throws { try player.play(["run": job]) }

  private func report(_ group: String, _ status: String) throws {
    try player.play(["of": .string("j." + group), "status": .string(status)])
  }

  private func healthy(_ groups: String...) throws {
    for group in groups { try player.play(["of": .string("j." + group), "status": "running", "healthy": true]) }
  }

  private func end(_ group: String = "migrate") {
    for allocation in all where allocation.groupName == group && !allocation.isTerminal {
      player.cluster.report(allocation.id, .complete, description: Allocation.doneDescription)
    }
    player.cluster.wait(1)
  }

  private func release(_ job: JSONValue) throws {
    try run(job)
    try healthy("db")
    end()
    try healthy("web", "proxy")
    #expect(deployment?.status == .successful)
  }

  @Test func `the first release takes the groups in turn, and a step has no deadline`() throws {
    try run(shop(1))
    try report("db", "running")
    #expect(live == "db1" && deployment?.groups["web"]?.waitsFor == ["migrate:completed"])
    try healthy("db")
    try report("migrate", "running")
    player.cluster.wait(7200)
    #expect(live == "db1 migrate1" && deployment?.status == .running)
    end()
    #expect(live == "db1 web1")
    try healthy("web", "proxy")
    #expect(live == "db1 proxy1 web1" && deployment?.status == .successful)
  }

  @Test func `started does not wait for health`() throws {
    try run(job([group("a"), group("b", after: " a:started ")]))
    #expect(live == "a1")
    try report("a", "running")
    #expect(live == "a1 b1")
  }

  @Test func `an unchanged group passes on what it would wait for`() throws {
    try run(job([group("a"), group("b", after: "a:healthy"), group("c", after: "b:healthy")]))
    try healthy("a", "b", "c")
    try run(job([group("a", 2), group("b", after: "a:healthy"), group("c", 2, after: "b:healthy")]))
    #expect(live == "a2 b1 c1")
    try healthy("a")
    #expect(live == "a2 b1 c2")
  }

  @Test func `a lost instance waits for its turn if no former version may take its place`() throws {
    try release(shop(1))
    // This version lacks web, and is superseded before it has stopped anything.
    _ = player.cluster.register(try Job(job([group("db")])))
    try run(shop(2))
    let web = try #require(all.first { $0.groupName == "web" })
    player.cluster.change(web.id) { $0.transition.migrates = true }
    player.cluster.evaluate(try #require(player.cluster.job(web.jobKey)), Trigger.nodeDrain)
    player.cluster.wait(1)
    #expect(live == "db1 migrate2 proxy1")
    try healthy("db")
    end()
    #expect(live == "db1 proxy1 web2")
  }

  @Test func `instances that fail during a step come back as they were`() throws {
    try release(shop(1))
    try run(shop(2))
    #expect(live == "db1 migrate2 proxy1 web1")
    try healthy("db", "proxy")
    for name in ["web", "db"] { try report(name, "failed") }
    player.cluster.wait(60)
    #expect(live == "db1 migrate2 proxy1 web1")
  }

  @Test func `a held group is not scaled down`() throws {
    try release(shop(1, ["Count": 2]))
    try run(shop(2))
    #expect(live == "db1 migrate2 proxy1 proxy1 web1 web1")
    end()
    try healthy("db", "web", "proxy")
    #expect(live == "db1 proxy1 web2" && deployment?.status == .successful)
  }

  @Test(arguments: [true, false]) func `a failed step leaves the old version, and no step runs`(reverts: Bool) throws {
    try release(shop(1, reverts: reverts))
    try run(shop(2, reverts: reverts))
    try report("migrate", "failed")
    try healthy("db", "web", "proxy")
    player.cluster.wait(3600)
    #expect(live == "db1 proxy1 web1" && all.count == 5 && deployment?.status == (reverts ? .successful : .failed))
    try run(shop(2))
    #expect(live == "db1 migrate2 proxy1 web1")
  }

  @Test(arguments: [true, false]) func `a revert neither repeats nor stops a step`(hasEnded: Bool) throws {
    try release(shop(1))
    try run(shop(2))
    try report("migrate", "running")
    if hasEnded { end() }
    try player.play(["fail": "j"])
    try healthy("db", "web", "proxy")
    #expect(live == (hasEnded ? "db1 proxy1 web1" : "db1 migrate2 proxy1 web1"))
    #expect(migrations == 2 && deployment?.status == .successful)
  }

  @Test(arguments: [2, 3]) func `a new version adopts a running step, or waits for it`(build: Int) throws {
    try release(shop(1))
    try run(shop(2))
    try report("migrate", "running")
    try run(shop(build, proxy: 2))
    try healthy("db")
    #expect(live == "db1 migrate2 proxy1 web1")
    end()
    #expect(live == (build == 2 ? "db1 proxy1 web2" : "db1 migrate3 proxy1 web1"))
  }

  @Test func `canaries that wait for each other are promoted in turn`() throws {
    let canary: JSONValue = ["Update": ["Canary": 1, "AutoPromote": true]]
    try release(shop(1, canary))
    try run(shop(2, proxy: 2, canary))
    #expect(live == "db1 migrate2 proxy1 web1")
    end()
    #expect(live == "db1 proxy1 web1 web2")
    try healthy("db", "web")
    #expect(live == "db1 proxy1 proxy2 web2")
    try healthy("proxy")
    #expect(live == "db1 proxy2 web2" && deployment?.status == .successful)
  }

  @Test func `scaling, a restart, and a stop and start keep the order and run no step`() throws {
    try release(shop(1))
    var restarted = shop(1)
    restarted[member: "Meta"] = ["nomadd_restart": "1"]
    try release(restarted)
    try player.play(["stop": "j"])
    #expect(live.isEmpty)
    try run(shop(1))
    #expect(live == "db1")
    try healthy("db", "web", "proxy")
    try release(shop(1, ["Count": 2]))
    #expect(live == "db1 proxy1 proxy1 web1 web1" && migrations == 1)
  }

  @Test func `a group that has ended by itself stays ended until it changes`() throws {
    let ends: JSONValue = ["Meta": ["nomadd_ends": "true"]]
    try run(job([group("a", 1, ends)]))
    try report("a", "complete")
    try player.play(["evaluate": "j"])
    #expect(live == "a1")
    end("a")
    try player.play(["node": .string(all.first(where: \.isDone)?.nodeName ?? ""), "status": "down"])
    try run(job([group("a", 1, ends), group("b")]))
    #expect(live == "b1")
    try run(job([group("a", 2, ends), group("b")]))
    #expect(live == "a2 b1")
  }

  @Test func `a plan includes held groups, and a step needs a client that knows steps`() throws {
    #expect(player.dryRun(try Job(shop(1))).placed.count == 4)
    let plan = try Player(["nodes": ["old": [:]]]).dryRun(Job(shop(1)))
    #expect(plan.evaluation.failedGroups.names == ["migrate"])
  }

  @Test(arguments: [
    ("b:healthy", #""a" waits for "b" waits for "a""#), ("a:started", #""a" waits for "a""#),
    ("c:healthy", #""c", which is not a group"#), ("b", "must be GROUP:started"), ("b:ready", "must be GROUP:started"),
  ])
  func `a wrong entry is named`(entry: String, expected: String) throws {
    let wrong = try Job(job([group("a", after: entry), group("b", after: "a:healthy")]))
    #expect(GroupOrder.problems(in: wrong.definition).map { $0.contains(expected) } == [true])
  }

  @Test func `the order needs a service job with a deployment`() throws {
    var batch = shop(1)
    batch[member: "Type"] = "batch"
    let jobs = try [shop(1), batch, shop(1, ["Update": ["MaxParallel": 0]])].map { try Job($0) }
    #expect(jobs.map { GroupOrder.problems(in: $0.definition).count } == [0, 1, 2])
  }

  @Test(arguments: ["public", "default"]) func `only a constraint moves a public port`(network: String) throws {
    for name in ["A", "B"] {
      player.cluster.change(name) { (node: inout NodeProfile) in
        node.resources.addresses.append(NodeResources.Address(alias: "public", address: "192.0.2.1"))
      }
    }
    let port: JSONValue = ["Label": "smtp", "Value": 25, "HostNetwork": .string(network)]
    var hosts = ""
    for (build, key, host) in [(1, "Constraints", "A"), (2, "Affinities", "B"), (3, "Constraints", "B")] {
      var more: JSONValue = ["Networks": [["ReservedPorts": [port]]]]
      var rule: JSONValue = ["LTarget": "${node.unique.name}", "Operand": "=", "RTarget": .string(host)]
      if key == "Affinities" { rule[member: "Weight"] = 100 }
      more[member: key] = [rule]
      try run(job([group("mail", build, more)]))
      try healthy("mail")
      try player.play(["of": "j", "stopping": true, "status": "complete"])
      #expect(live == "mail\(build)")
      hosts += all.filter { !$0.isTerminal }.map(\.nodeName).joined()
    }
    #expect(hosts == (network == "public" ? "AAB" : "ABB"))
  }
}
