import Base
import JSON
import Scheduler
import Testing
import Workload

/// Each seed draws one job as a combination of features, and a history of accidents and operator actions. Safety is
/// checked after every event. Then the accidents stop, and the job must come to rest, take a new version and stop.
@Suite struct CombinationTests {
  @Test(arguments: 0..<8) func `features hold together in any history`(_ part: UInt64) throws {
    for seed in part * 30..<(part + 1) * 30 {
      var trial = try Trial(seed: seed)
      do { try trial.run() } catch let violation as Trial.Violation {
        Issue.record("seed \(seed): \(violation.text)\n\(trial.story.joined(separator: "\n"))")
        return
      }
    }
  }
}

private struct Trial {
  struct Violation: Error {
    let text: String
  }

  private static let second: Int64 = 1_000_000_000
  private static let nodes = ["A", "B", "C", "D"]

  private var random: RandomSource
  private let player: Player
  private var cluster: Cluster { player.cluster }
  private let type: JobType
  private var group: JSONValue = ["Name": "g"]
  private var edition: Int64 = 0
  /// What happened, for the message of a failure.
  private(set) var story: [String] = []

  private var job: Job? { cluster.job(JobKey(id: "j")) }
  private var all: [Allocation] { cluster.allocations(of: JobKey(id: "j")) }
  private var live: [Allocation] { all.filter { !$0.isTerminal } }
  private var deployment: Deployment? {
    cluster.latestDeployment(of: JobKey(id: "j")).flatMap { job.map($0.isFor) == true ? $0 : nil }
  }

  init(seed: UInt64) throws {
    random = RandomSource(seed: seed)
    player = try Player(["nodes": ["A": [:], "B": [:], "C": [:], "D": [:]]])
    // Every plan is cut short as early as it can be.
    if seed % 3 == 0 { player.cluster.slice = 1 }
    type = [.service, .service, .system, .system, .batch, .sysbatch][random.below(6)]
    if !type.runsToCompletion {
      let canaries = random.chance(0.5) ? 0 : type == .system ? 30 : 1 + random.below(2)
      group[member: "Update"] = [
        "MaxParallel": .integer(Int64(random.below(4))), "Canary": .integer(Int64(canaries)),
        "AutoPromote": .bool(random.chance(0.3)), "AutoRevert": .bool(random.chance(0.3)),
      ]
    }
    if !type.runsEverywhere, random.chance(0.6) {
      group[member: "ReschedulePolicy"] = [
        "Attempts": .integer(Int64(random.below(3))), "Interval": .integer(86400 * Self.second),
        "Delay": .integer(5 * Self.second), "DelayFunction": "constant", "Unlimited": false,
      ]
    }
    if random.chance(0.6) {
      group[member: "Disconnect"] = [
        "LostAfter": .integer([60, 3600][random.below(2)] * Self.second), "Replace": .bool(random.chance(0.7)),
        "Reconcile": .string(["best_score", "keep_original", "keep_replacement", "longest_running"][random.below(4)]),
      ]
    } else if !type.runsEverywhere, random.chance(0.3) {
      group[member: "Disconnect"] = ["StopOnClientAfter": .integer(20 * Self.second)]
    }
  }

  mutating func run() throws {
    try play(["run": version(replacing: true)])
    try work()
    for _ in 0..<25 { try play(draw()) }
    for node in Self.nodes { try play(["node": .string(node), "status": "ready"]) }
    try work()
    try play(["wait": 4000])
    for node in Self.nodes { try play(["node": .string(node), "eligible": true]) }
    try play(["evaluate": "j"])
    try finishDeployment()
    try checkRest()
    try play(["run": version(replacing: true)])
    try finishDeployment()
    try checkRest()
    try require(live.allSatisfy { $0.job?.version == job?.version }, "a good version does not reach everywhere")
    try require(deployment == nil || deployment?.status == .successful, "a good version's deployment does not succeed")
    try play(["stop": "j"])
  }

  // MARK: Events

  private mutating func version(replacing: Bool) -> JSONValue {
    if replacing { edition += 1 }
    group[member: "Count"] = .integer(Int64(type.runsEverywhere ? 1 : 1 + random.below(4)))
    group[member: "Tasks"] = [
      [
        "Name": "t", "Driver": "exec", "Env": ["edition": .integer(edition)],
        "KillTimeout": .integer(Int64(1 + random.below(9)) * Self.second), "Resources": ["CPU": 100, "MemoryMB": 64],
      ]
    ]
    return ["ID": "j", "Type": .string(type.rawValue), "TaskGroups": [group]]
  }

  private mutating func draw() -> JSONValue {
    let node = JSONValue.string(Self.nodes[random.below(3)])
    switch random.below(24) {
    case 0, 1: return ["run": version(replacing: true)]
    case 2: return ["run": version(replacing: false)]
    case 3: return random.chance(0.4) ? ["stop": "j"] : ["evaluate": "j"]
    case 4: return ["scale": "j", "count": .integer(Int64(random.below(type.runsEverywhere ? 2 : 5)))]
    case 5, 6: return ["node": node, "status": "disconnected"]
    case 7: return ["node": node, "status": "down"]
    case 8, 9, 10: return ["node": node, "status": "ready", "reports": .bool(random.chance(0.5))]
    case 11: return ["node": node, "drain": ["Deadline": .integer([-1, 30 * Self.second][random.below(2)])]]
    case 12: return ["node": node, "eligible": .bool(random.chance(0.7))]
    case 13, 14: return ["wait": .integer([6, 40, 700][random.below(3)])]
    case 15:
      return [
        "of": "j", "node": node, "status": .string(type.runsToCompletion && random.chance(0.6) ? "complete" : "failed"),
      ]
    case 16: return ["stop_copy": .string("j.g[\(random.below(2))]"), "reschedule": .bool(random.chance(0.5))]
    case 17: return ["promote": "j"]
    case 18: return random.chance(0.6) ? ["fail": "j"] : ["pause": "j", "on": .bool(random.chance(0.5))]
    case 19: return ["of": "j", "status": "complete", "stopping": true]
    default: return ["of": "j", "status": "running", "healthy": true]
    }
  }

  private mutating func play(_ event: JSONValue) throws {
    let (before, failed) = (all, deployment.flatMap { $0.status == .failed ? $0.id : nil })
    do { try player.play(event) } catch is Player.Refusal { return }
    let state = all.filter { !$0.isTerminal || $0.desiredStatus == .run }.map {
      "\($0.name.suffix(3))\($0.nodeName) v\($0.job?.version ?? 0) \($0.clientStatus)"
        + ($0.health?.isCanary == true ? " canary" : "")
    }
    story.append("\(Comparison.text(event)) -> \(state.sorted()) \(deployment?.status.rawValue ?? "")")
    try checkSafety()
    let known = Set(before.map(\.id))
    let new = all.filter { !known.contains($0.id) }
    if failed != nil, failed == deployment?.id { try checkHalted(new, before) }
    if type.runsToCompletion { try checkNotRepeated(new, before) }
  }

  /// The clients do what they were told.
  private mutating func work() throws {
    try play(["of": "j", "status": "complete", "stopping": true])
    try play(["of": "j", "status": "running", "healthy": true])
  }

  private mutating func finishDeployment() throws {
    try play(["pause": "j", "on": false])
    for _ in 0..<12 {
      try work()
      if deployment?.waitsForPromotion == true { try play(["promote": "j"]) }
      try play(["wait": 40])
      if deployment?.status != .running, live.allSatisfy({ $0.clientStatus == .running }) { return }
    }
  }

  // MARK: Invariants

  private func require(_ holds: Bool, _ text: String) throws {
    if !holds { throw Violation(text: text) }
  }

  private func checkSafety() throws {
    try require(!cluster.isRestless, "the leader does not come to rest")
    guard let job else { return }
    let count = job.isStopped ? 0 : job.groups[0].count
    if count == 0 { try require(live.isEmpty, "a job that is stopped or scaled to zero has allocations") }
    if type.runsEverywhere {
      return try require(Set(live.map(\.nodeName)).count == live.count, "two allocations on one node")
    }
    let regular = live.filter { $0.health?.isCanary != true && $0.clientStatus != .unknown }
    try require(Set(regular.map(\.name)).count == regular.count, "two allocations of one name")
    try require(regular.count <= count, "more allocations than the count")
    let canaries = live.count { $0.health?.isCanary == true && $0.clientStatus != .unknown }
    let allowed = deployment?.waitsForPromotion == true ? job.groups[0].update?.canary ?? 0 : 0
    try require(canaries <= allowed, "more canaries than the deployment asks for")
  }

  private func checkHalted(_ new: [Allocation], _ before: [Allocation]) throws {
    let working = before.filter { !$0.isTerminal && $0.job?.version != job?.version }
    for old in working {
      let reason = cluster.allocations[old.id]?.desiredDescription ?? ""
      try require(!reason.contains("being updated"), "a failed deployment replaces an allocation")
    }
    guard type == .system, working.contains(where: { $0.health?.isCanary != true && $0.health?.isHealthy != false })
    else { return }
    let reached = Set(before.filter { $0.job?.version == job?.version }.map(\.nodeName))
    let spreads = new.contains { $0.job?.version == job?.version && !reached.contains($0.nodeName) }
    try require(!spreads, "a rejected version reaches another node")
  }

  private func checkNotRepeated(_ new: [Allocation], _ before: [Allocation]) throws {
    func work(_ allocation: Allocation) -> String {
      "\(allocation.job?.version ?? 0) \(type == .batch ? allocation.name : allocation.nodeName)"
    }
    let done = Set(before.filter { $0.clientStatus == .complete && $0.desiredStatus == .run }.map(work))
    try require(!new.contains { done.contains(work($0)) }, "finished work runs again")
  }

  /// Every node is back and every client has reported.
  private func checkRest() throws {
    guard let job, !job.isStopped else { return }
    var random = RandomSource(seed: 1)
    let evaluation = EvaluationTriggers.evaluation(of: job, Trigger.jobRegister, at: cluster.now, using: &random)
    try require(!Scheduler.plan(evaluation, on: cluster, at: cluster.now, using: &random).hasChanges, "it is not quiet")
    try require(deployment?.status.isFinal != false, "the deployment does not end")
    // These have had their turn: they finished, failed for good, or were stopped for good.
    let spent = all.count {
      $0.isTerminal && $0.nextAllocation == nil
        && ($0.desiredStatus == .run || (type.runsToCompletion && $0.transition.migrates == true))
        && (type != .batch || $0.job?.version == job.version)
    }
    let wanted = job.groups[0].count * (type.runsEverywhere ? Self.nodes.count : 1)
    // After a failure, a group keeps the count of the version that it falls back on.
    let isHeldBack = type == .service && deployment?.status == .failed
    try require(live.count + (type == .system ? 0 : spent) >= wanted || isHeldBack, "the count is not reached")
  }
}
