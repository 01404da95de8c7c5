import Base
import JSON
import Scheduler
import Testing
import Wire
import Workload

/// Releases of groups with `ReleaseRules`, on one node with 1,000 MB and the volume `data`.
@Suite struct ReleaseRulesTests {
  private struct NoNeeds: ReleaseNeeds {
    func keepers(of group: JobGroup, in job: Job) -> [RecordID<NodeProfile>] { [] }
    func preparedNodes(of deployment: DeploymentID) -> [String: RecordID<NodeProfile>]? { nil }
    func takesSnapshot(before job: Job) -> Bool { false }
    func earlierWork(than job: Job) -> String? { nil }
    func missingSecret(of group: JobGroup, in job: Job) -> String? { nil }
    func images(of group: JobGroup, in job: Job, on node: RecordID<NodeProfile>) -> [TaskImage] { [] }
  }

  private let player: Player
  private var all: [Allocation] { player.cluster.allocations(of: JobKey(id: "j")) }
  private var deployment: Deployment? { player.cluster.latestDeployment(of: JobKey(id: "j")) }
  private var live: String { label(all.filter { !$0.isTerminal }) }
  private var visited: String {
    let working = all.filter { $0.clientStatus == .running }
    return label(working.filter { !working.passedOver.contains($0.id) })
  }

  init() throws {
    let attributes: JSONValue = ["nomadd.ends": "1", NodeAttribute.nomaddMarker.name: "1"]
    player = try Player(["nodes": ["A": ["mem": 1000, "attr": attributes]]])
    player.cluster.releaseNeeds = NoNeeds()
    var (volume, single) = (HostVolume(), HostVolume.Capability())
    single.accessMode = HostVolume.Capability.singleWriter
    (volume.config.namespace, volume.capabilities) = ("default", [single])
    player.cluster.change("A") {
      ($0.hostVolumes, $0.volumeIDs) = (["data": false], ["data": "A"])
      $0.dynamicVolumes = ["data": VolumeAvailability(volume)]
    }
  }

  /// Each allocation's group and image, such as `db1 web2`.
  private func label(_ allocations: [Allocation]) -> String {
    allocations.map { $0.groupName + ($0.group?.images.first ?? "") }.sorted().joined(separator: " ")
  }

  private func group(_ name: String, _ image: Int, after: String = "", megabytes: Int = 100, _ more: JSONValue = [:])
    -> JSONValue
  {
    var group = more
    let resources: JSONValue = ["CPU": 10, "MemoryMB": .integer(Int64(megabytes))]
    group[member: "Name"] = .string(name)
    group[member: "Meta"] = ["nomadd_ready": "true", "nomadd_after": .string(after)]
    group[member: "Tasks"] = [
      ["Name": "t", "Driver": "exec", "Config": ["image": .string("\(image)")], "Resources": resources]
    ]
    return group
  }

  private func web(_ image: Int, count: Int, megabytes: Int = 100) -> JSONValue {
    let more: JSONValue = ["Count": .integer(Int64(count)), "Update": ["Canary": 1, "AutoPromote": true]]
    return group("web", image, megabytes: megabytes, more)
  }

  private static let data: JSONValue = [
    "Volumes": ["v": ["Name": "v", "Type": "host", "Source": "data", "AccessMode": "single-node-single-writer"]]
  ]
  private static let port: JSONValue = ["Networks": [["ReservedPorts": [["Label": "p", "Value": 80]]]]]

  private func run(_ groups: JSONValue...) throws {
    let update: JSONValue = ["AutoRevert": true, "ProgressDeadline": 0]
    try player.play(["run": ["ID": "j", "Update": update, "TaskGroups": .array(groups)]])
  }

  /// Decides the health of up to `count` allocations that await it. The stopped ones go on running.
  private func judge(_ group: String? = nil, isHealthy: Bool = true, count: Int = .max) {
    let open = all.filter { !$0.isTerminal && $0.health?.isHealthy == nil && $0.groupName == group ?? $0.groupName }
    for allocation in open.prefix(count) { player.cluster.report(allocation.id, .running, isHealthy: isHealthy) }
    player.cluster.wait(1)
  }

  private func finish() {
    for _ in 0..<10 { judge() }
    for allocation in all where allocation.desiredStatus != .run { player.cluster.report(allocation.id, .complete) }
    player.cluster.wait(2)
    #expect(deployment?.status == .successful && player.cluster.obstacle == nil)
  }

  @Test(arguments: 1...5) func `visitors switch once, when all new instances are healthy`(count: Int) throws {
    func set(_ image: Int) -> String { Array(repeating: "web\(image)", count: count).joined(separator: " ") }
    try run(web(1, count: count))
    finish()
    try run(web(2, count: count))
    for _ in 0..<count {
      #expect(visited == set(1) && live == set(1) + " " + set(2))
      judge(count: 1)
    }
    #expect(visited == set(2) && live == set(2))
  }

  @Test(arguments: [true, false])
  func `visitors switch only when a new worker is healthy too`(isHealthy: Bool) throws {
    try run(web(1, count: 1), group("worker", 1))
    finish()
    try run(web(2, count: 1), group("worker", 2))
    judge("web")
    #expect(visited.hasPrefix("web1") && !visited.contains("web2") && live == "web1 web2 worker2")
    judge("worker", isHealthy: isHealthy)
    #expect(visited.contains("web2") == isHealthy)
    finish()
    #expect(live == (isHealthy ? "web2 worker2" : "web1 worker1"))
  }

  @Test func `canaries do not wait for a worker that may need their promotion`() throws {
    try run(web(1, count: 1), group("worker", 1, after: "web:started"))
    finish()
    try run(web(2, count: 1), group("worker", 2, after: "web:started"))
    judge("web")
    #expect(live == "web2 worker2")
  }

  @Test func `where both sets do not fit, instances are replaced in turn`() throws {
    try run(web(1, count: 3, megabytes: 200))
    finish()
    try run(web(2, count: 3, megabytes: 200))
    #expect(live == "web1 web1 web1 web2")
    finish()
    #expect(live == "web2 web2 web2")
  }

  @Test func `a removed group stops last, and not at all if the release fails`() throws {
    try run(group("web", 1), group("cache", 1))
    finish()
    let cache = all.filter { $0.groupName == "cache" }.map(\.id)
    try run(group("web", 2))
    judge(isHealthy: false)
    finish()
    #expect(live == "cache1 web1" && all.filter { $0.groupName == "cache" }.map(\.id) == cache)
    try run(group("app", 2))
    #expect(live == "app2 cache1 web1")
    judge()
    #expect(live == "app2" && deployment?.status == .successful)
  }

  @Test func `a removed group outlasts the old instances that may need it`() throws {
    try run(web(1, count: 1), group("cache", 1))
    finish()
    try run(web(2, count: 1))
    judge()
    player.cluster.wait(20)
    #expect(live == "cache1 web2")
    finish()
    #expect(live == "web2")
  }

  @Test(arguments: [data, port])
  func `a removed group makes way when the turn of the one comes that needs its volume or port`(shared: JSONValue)
    throws
  {
    try run(group("old", 1, shared))
    finish()
    try run(group("first", 1), group("new", 1, after: "first:healthy", shared))
    #expect(live == "first1 old1")
    judge()
    #expect(live == "first1 new1")
  }

  @Test(arguments: [data, port]) func `a volume or port may pass from one group to another`(shared: JSONValue) throws {
    try run(group("a", 1), group("b", 1, shared))
    finish()
    try run(group("a", 1, shared), group("b", 1))
    #expect(player.cluster.obstacle == nil)
  }

  @Test func `a release that fits nowhere changes nothing, and names the remedy`() throws {
    try run(web(1, count: 1, megabytes: 600), group("db", 1, Self.data))
    finish()
    for (groups, remedy) in [
      ((web(2, count: 1, megabytes: 2000), group("db", 2, Self.data)), "reserve less"),
      ((web(2, count: 1, megabytes: 600), group("db", 2, Self.data)), "stop-first"),
      ((web(1, count: 2, megabytes: 600), group("db", 1, Self.data)), "add a host"),
      ((group("other", 1, Self.data), group("db", 1, Self.data)), "stop that writer"),
    ] {
      try run(groups.0, groups.1)
      #expect(player.cluster.obstacle?.contains(remedy) == true && live == "db1 web1")
    }
  }

  @Test func `a dependant starts when an instance is ready, and the release ends when that is healthy`() throws {
    try run(group("db", 1), group("web", 1, after: "db:healthy"))
    try player.play(["of": "j.db", "status": "running"])
    #expect(live == "db1")
    player.cluster.report(all[0].id, .running, description: Allocation.readyDescription)
    player.cluster.wait(1)
    judge("web")
    #expect(live == "db1 web1" && deployment?.status == .running)
    finish()
  }

  @Test(arguments: [true, false])
  func `a revert keeps only an image that has become healthy on its volume`(isHealthy: Bool) throws {
    try run(group("db", 1, Self.data), group("cache", 1), group("web", 1))
    finish()
    try run(group("db", 2, Self.data), group("cache", 2), group("web", 2))
    judge("cache")
    judge("db", isHealthy: isHealthy)
    if isHealthy { judge("web", isHealthy: false) }
    finish()
    #expect(live == "cache1 db\(isHealthy ? 2 : 1) web1" && player.cluster.job(JobKey(id: "j"))?.isRollback == true)
  }

  @Test func `a neighbour on the same volume is not taken for a group's former self`() throws {
    func groups(_ all: JSONValue...) -> [JobGroup] { all.compactMap(\.object).map { JobGroup($0) } }
    let (db, backup) = (group("db", 1, Self.data), group("backup", 7, Self.data))
    #expect(
      groups(db, backup).ahead(of: groups(db, backup)).isEmpty && groups(db, backup).ahead(of: groups(db)).isEmpty)
    var rebuilt = groups(db)
    rebuilt[0].changeEach(\.tasks) { $0.meta[ImageReference.metaKey] = "other" }
    #expect(rebuilt.ahead(of: groups(db)).count == 1)
    #expect(groups(group("db", 2, Self.data), backup).ahead(of: groups(backup, db)).map(\.older.name) == ["db"])
  }

  @Test func `the former migration does not run again on a database that keeps its image`() throws {
    func release(_ image: Int) throws {
      let migrate = group("migrate", image, after: "db:healthy")
      try run(group("db", image, Self.data), migrate, group("web", image, after: "migrate:completed"))
      judge("db")
      for step in all where step.groupName == "migrate" && !step.isTerminal {
        player.cluster.report(step.id, .complete, description: Allocation.doneDescription)
      }
      player.cluster.wait(1)
    }
    try release(1)
    finish()
    try release(2)
    judge("web", isHealthy: false)
    finish()
    #expect(live == "db2 web1" && all.count { $0.groupName == "migrate" } == 2)
  }

  @Test func `nothing is reverted if that would give a renamed group's data to its former image`() throws {
    try run(group("db", 1, Self.data), group("web", 1))
    finish()
    try run(group("store", 2, Self.data), group("web", 2))
    judge("store")
    judge("web", isHealthy: false)
    #expect(live == "store2 web2" && deployment?.statusDescription.contains("not rolling back as store") == true)
  }
}
