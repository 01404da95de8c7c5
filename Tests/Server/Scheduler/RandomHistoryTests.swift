import Base
import JSON
import Scheduler
import Testing
import Workload

/// Applies random events to a small region and checks the invariants.
@Suite struct RandomHistoryTests {
  @Test(arguments: 1...40) func `invariants hold in any history`(_ seed: UInt64) throws {
    var history = try History(seed: seed)
    for step in 1...60 {
      let event = try history.next()
      let problems = history.problems()
      if !problems.isEmpty {
        Issue.record("seed \(seed), step \(step), after \(Comparison.text(event)): \(problems)")
        return
      }
    }
  }

  @Test func `equal histories end in equal states`() throws {
    var first = try History(seed: 5)
    var second = try History(seed: 5)
    for _ in 1...60 {
      _ = try first.next()
      _ = try second.next()
    }
    #expect(first.cluster.allocations == second.cluster.allocations)
    #expect(first.cluster.evaluations == second.cluster.evaluations)
  }
}

/// Random events, drawn from one seed.
struct History {
  private var random: RandomSource
  private let player: Player
  var cluster: Cluster { player.cluster }

  init(seed: UInt64) throws {
    random = RandomSource(seed: seed)
    let nodes = JSONValue.object(
      JSONObject(
        members: (0..<3).map { JSONObject.Member(name: "N\($0)", value: ["cpu": .integer(2000 * Int64($0 + 1))]) }))
    player = try Player(["nodes": nodes])
    if seed.isMultiple(of: 3) { player.cluster.settings.preemptingTypes = [.service, .batch, .system] }
  }

  mutating func next() throws -> JSONValue {
    let event = draw()
    do { try player.play(event) } catch is Player.Refusal {}
    return event
  }

  private mutating func draw() -> JSONValue {
    let id = JSONValue.string(["web", "calc", "sys"][random.below(3)])
    let node = JSONValue.string("N\(random.below(cluster.nodes.count + 1))")
    switch random.below(16) {
    case 0, 1, 2: return ["run": job(id)]
    case 3: return ["stop": id]
    case 4: return ["evaluate": id]
    case 5: return ["node": node, "status": .string(["down", "ready", "disconnected"][random.below(3)])]
    case 6: return ["node": node, "status": "ready"]
    case 7: return ["node": node, "eligible": .bool(random.chance(0.7))]
    case 8:
      let deadline = [0, -1, 5_000_000_000, 3_600_000_000_000][random.below(4)] as Int64
      return ["node": node, "drain": ["Deadline": .integer(deadline)]]
    case 9: return ["join": .object(JSONObject(members: [.init(name: "N\(cluster.nodes.count)", value: [:])]))]
    case 10: return ["wait": .integer(Int64(1 + random.below(100)))]
    // As in Nomad, nothing happens immediately when a service or system allocation exits successfully by itself.
    case 11 where id.string == "sys": return ["of": id, "status": "running", "healthy": true]
    case 11: return ["of": id, "status": .string(id.string == "calc" && random.chance(0.5) ? "complete" : "failed")]
    case 12: return ["of": id, "status": "complete", "stopping": true]
    case 13: return ["promote": id]
    default: return ["of": id, "status": "running", "healthy": .bool(random.chance(0.85))]
    }
  }

  private mutating func job(_ id: JSONValue) -> JSONValue {
    let type = id.string == "calc" ? "batch" : id.string == "sys" ? "system" : "service"
    var group: JSONValue = [
      "Name": "g", "Count": .integer(type == "system" ? 1 : Int64(random.below(6))),
      "Tasks": [
        [
          "Name": "t", "Driver": "exec", "Env": ["a": .integer(Int64(random.below(3)))],
          "Resources": ["CPU": .integer(Int64(100 * (1 + random.below(12)))), "MemoryMB": 128],
        ]
      ],
    ]
    if random.chance(0.3) { group[member: "Networks"] = [["ReservedPorts": [["Label": "p", "Value": 8080]]]] }
    if random.chance(0.2) { group[member: "Disconnect"] = ["LostAfter": 60_000_000_000] }
    var job: JSONValue = ["ID": id, "Type": .string(type), "TaskGroups": [group]]
    if random.chance(0.2) { job[member: "Priority"] = .integer(Int64(30 + random.below(50))) }
    if type != "batch" {
      job[member: "Update"] = [
        "MaxParallel": .integer(Int64(random.below(3))),
        "Canary": .integer(Int64(type == "service" ? random.below(2) : 0)),
        "AutoRevert": .bool(random.chance(0.3)),
      ]
    }
    return job
  }

  // MARK: Invariants

  func problems() -> [String] {
    if cluster.isRestless { return ["the leader does not come to rest"] }
    return cluster.nodes.values.flatMap(overload)
      + cluster.jobs.values.flatMap { namesakes($0) + unrest($0) + neglect($0) }
  }

  private func live(_ key: JobKey) -> [Allocation] { cluster.allocations(of: key).filter { !$0.isTerminal } }

  /// No node is overcommitted.
  private func overload(_ node: NodeProfile) -> [String] {
    let copies = cluster.allocations(on: node.id).filter { !$0.isTerminal }
    let cpu = copies.reduce(0) { $0 + $1.claim.cpu }
    let ports = copies.flatMap(\.claim.ports).map(\.number)
    var problems: [String] = []
    if cpu > node.resources.cpu { problems.append("\(node.name) has promised \(cpu) MHz") }
    if Set(ports).count < ports.count { problems.append("\(node.name) has given a port twice") }
    return problems
  }

  /// Names are unique, except for canaries and disconnected allocations.
  private func namesakes(_ job: Job) -> [String] {
    let copies = live(job.key).filter { $0.health?.isCanary != true && $0.clientStatus != .unknown }
    let names = copies.map { job.type == .system ? $0.name + $0.nodeName : $0.name }
    let count = job.isStopped ? 0 : job.type == .system ? .max : job.groups[0].count
    var problems: [String] = []
    if Set(names).count < names.count { problems.append("\(job.key.id) has two copies of a name: \(names.sorted())") }
    if copies.count > count { problems.append("\(job.key.id) has \(copies.count) copies instead of \(count)") }
    return problems
  }

  /// Once settled, another evaluation changes nothing.
  private func unrest(_ job: Job) -> [String] {
    var random = RandomSource(seed: 1)
    let evaluation = EvaluationTriggers.evaluation(of: job, Trigger.jobRegister, at: cluster.now, using: &random)
    let plan = Scheduler.plan(evaluation, on: cluster, at: cluster.now, using: &random)
    guard plan.hasChanges else { return [] }
    // An evaluation also does the work that is almost due.
    let soon = cluster.evaluations.values.contains {
      $0.jobKey == job.key && $0.status == .pending && $0.waitUntil.wall <= cluster.now + .seconds(1)
    }
    // The end of a deployment is noticed with the next report.
    let isJudged = live(job.key).allSatisfy { $0.deploymentID == nil || $0.health?.isHealthy != nil }
    // Old allocations on nodes that accept no more work stop with the next evaluation.
    let isLeftOver =
      plan.placed.isEmpty && plan.updated.isEmpty
      && plan.stopped.allSatisfy { stop in
        let node = cluster.allocations[stop.id].flatMap { cluster.nodes[$0.nodeName] }
        return job.type == .system && node?.isSchedulable == false
      }
    if isLeftOver, !plan.stopped.isEmpty { return [] }
    if soon || (!isJudged && plan.placed.isEmpty && plan.updated.isEmpty && plan.stopped.isEmpty) { return [] }
    let new = plan.placed.map { "+\($0.name) on \($0.nodeName)" } + plan.updated.map { "~\($0.name)" }
    let all = new + plan.stopped.map { "-" + $0.description }
    return ["\(job.key.id) is not at rest: \(all) \(plan.deploymentUpdates)"]
  }

  /// Missing allocations must have an evaluation waiting.
  private func neglect(_ job: Job) -> [String] {
    guard !job.isStopped, job.type == .service else { return [] }
    let missing = job.groups[0].count - live(job.key).filter { $0.health?.isCanary != true }.count
    let waits = cluster.evaluations.values.contains { $0.jobKey == job.key && !$0.status.isFinal }
    let joinTimedOut = cluster.allocations(of: job.key).contains {
      $0.clientStatus == .failed && $0.desiredStatus == .run
    }
    let deployment = cluster.latestDeployment(of: job.key)
    let isForgotten = missing > 0 && !waits && !joinTimedOut && deployment?.status.isFinal != false
    return isForgotten ? ["\(job.key.id) lacks \(missing)"] : []
  }
}
