import Base
import JSON
import JobRules
import Scheduler
import Wire
import Workload

/// Plays the events of a scenario against a cluster.
struct Player {
  /// The API's refusal of an event.
  struct Refusal: Error, Equatable {
    let status: Int
    let text: String
  }

  let cluster = Cluster()
  private let quiet: Double?

  init(_ scenario: JSONValue) throws {
    quiet = scenario["quiet"]?.number
    cluster.settings = SchedulerSettings(json: scenario["config"])
    for (number, node) in (scenario["nodes"]?.members ?? []).enumerated() {
      cluster.set(NodeProfile(name: node.0, number: number + 1, node.1))
    }
    for event in scenario["given"]?.array ?? [] { try play(event) }
  }

  /// Carries out one event and its immediate consequences.
  func play(_ event: JSONValue) throws {
    if let job = event["run"] {
      try run(Job(job), Trigger.jobRegister)
    } else if let id = event["scale"]?.string {
      try scale(id, event)
    } else if let id = event["stop"]?.string {
      try stop(id, purge: event["purge"]?.bool == true)
    } else if let id = event["evaluate"]?.string, let job = cluster.job(JobKey(id: id)) {
      if event["force"]?.bool == true { force(job) }
      cluster.evaluate(job, Trigger.jobRegister)
    } else if let id = event["revert"]?.string {
      let old = cluster.versions[JobKey(id: id)]?.first { $0.version == event["to"]?.unsigned }
      if let old { try run(old, Trigger.jobRegister) }
    } else if let id = event["dispatch"]?.string {
      try dispatch(id, event["meta"])
    } else if let joining = event["join"] {
      for (name, node) in joining.members {
        let node = NodeProfile(name: name, number: cluster.nodes.count + 1, node)
        cluster.set(node)
        cluster.nodeChanged(node)
      }
    } else if let name = event["node"]?.string, event["of"] == nil {
      changeNode(name, event)
    } else if event["of"] != nil {
      report(event)
    } else if let name = event["stop_copy"]?.string {
      stopCopy(name, reschedules: event["reschedule"]?.bool)
    } else {
      try changeDeployment(event)
    }
    cluster.wait(event["wait"]?.number ?? event["quiet"]?.number ?? quiet ?? 0.5)
  }

  // MARK: Jobs

  /// What a server checks before the scheduler sees a job.
  func admit(_ posted: JSONValue) throws {
    let job = try Admission().canonicalize(posted.object ?? [:])
    let known = ["default", "all"] + cluster.nodes.values.map(\.pool)
    let validationContext = ValidationContext(
      hasNamespace: { _ in true }, hasNodePool: { known.contains($0) }, zones: TimeZones { _ in nil },
      regularExpressionError: { _ in nil })
    let validationResult = Admission().validationResult(on: job, in: validationContext)
    guard validationResult.errors.isEmpty else { throw Refusal(status: 500, text: validationResult.errorText) }
    guard let old = cluster.job(try Job(posted).key), let text = StoredJob(old.definition).refusal(of: job) else {
      return
    }
    throw Refusal(status: 500, text: text)
  }

  private func run(_ given: Job, _ trigger: String) throws {
    let job = cluster.register(given)
    if !job.isParent { cluster.evaluate(job, trigger) }
  }

  /// The stored job with some fields changed.
  private func changed(_ job: Job, _ change: (inout MessagePackPatch) -> Void) throws -> Job {
    var old: [UInt8] = []
    job.pack(into: &old)
    var patch = MessagePackPatch()
    change(&patch)
    var bytes: [UInt8] = []
    try patch.apply(to: old.bytes, into: &bytes)
    var reader = MessagePackReader(bytes.bytes)
    return try Job(&reader)
  }

  private func scale(_ id: String, _ event: JSONValue) throws {
    guard let job = cluster.job(JobKey(id: id)), let count = event["count"]?.integer else { return }
    if cluster.latestDeployment(of: job.key)?.status.isFinal == false {
      throw Refusal(status: 400, text: "job scaling blocked due to active deployment")
    }
    var definition = job.definition
    definition.groups[0][json: \.count] = .integer(count)
    let scaled = try Job(definition)
    try run(scaled, Trigger.jobScaling)
  }

  private func stop(_ id: String, purge: Bool) throws {
    guard let job = cluster.job(JobKey(id: id)) else { return }
    let stopped = cluster.register(try changed(job) { $0.set("Stop") { $0.pack(true) } })
    if purge { cluster.purge(job.key) }
    cluster.evaluate(stopped, Trigger.jobDeregister) { $0.type = .service }
  }

  private func force(_ job: Job) {
    for copy in cluster.allocations(of: job.key) where copy.clientStatus == .failed && copy.nextAllocation == nil {
      cluster.change(copy.id) { $0.transition.forcesReschedule = true }
    }
  }

  private func dispatch(_ id: String, _ meta: JSONValue?) throws {
    guard let parent = cluster.job(JobKey(id: id)) else { return }
    var (request, random) = (DispatchRequest(), RandomSource(seed: 1))
    for (name, value) in meta?.members ?? [] { request.meta[name] = value.string }
    do throws(JobRejection) {
      _ = try StoredJob(parent.definition).dispatched(request, now: cluster.now, using: &random)
    } catch {
      throw Refusal(status: error.status, text: error.text)
    }
    let child = try changed(parent) { patch in
      patch.set("ID") { $0.pack(id + "/dispatch-ID") }
      patch.set("ParentID") { $0.pack(id) }
      patch.set("Dispatched") { $0.pack(true) }
      patch.set("Meta") { (meta ?? .null).pack(into: &$0) }
    }
    try run(child, Trigger.jobRegister)
  }

  // MARK: Nodes and clients

  private func changeNode(_ name: String, _ event: JSONValue) {
    guard let before = cluster.nodes[name] else { return }
    if event["purge"]?.bool == true {
      cluster.remove(before)
      var gone = before
      gone.status = .down
      cluster.nodeChanged(gone)
    } else if let status = event["status"]?.string.flatMap(NodeProfile.Status.init) {
      cluster.change(name) { $0.status = status }
      // A client's heartbeat comes before its reports, and an evaluation may run between them.
      if status == .ready, event["reports"]?.bool != false { cluster.reportAgain(on: before) }
      if let node = cluster.nodes[name] { cluster.nodeChanged(node) }
    } else if let isEligible = event["eligible"]?.bool {
      // The API refuses it.
      if isEligible, before.drain != nil { return }
      cluster.change(name) { $0.isEligible = isEligible }
      if isEligible, let node = cluster.nodes[name] { cluster.nodeChanged(node) }
    } else if let drain = event["drain"] {
      cluster.change(name) {
        $0.isEligible = false
        $0.drain = DrainStrategy(
          deadline: Interval(nanoseconds: drain["Deadline"]?.integer ?? 0),
          ignoresSystemJobs: drain["IgnoreSystemJobs"]?.bool == true
        ).started(at: cluster.now)
      }
    }
  }

  private func report(_ event: JSONValue) {
    guard let what = event["of"]?.string, let status = event["status"]?.string.flatMap(ClientStatus.init)
    else { return }
    let node = event["node"]?.string.flatMap { cluster.nodes[$0]?.id }
    let isStopping = event["stopping"]?.bool == true
    for copy in cluster.allocations.values.sorted(by: { $0.id < $1.id }) {
      let isMeant =
        (copy.jobKey.id == what || "\(copy.jobKey.id).\(copy.groupName)" == what || copy.name == what)
        && (node == nil || copy.nodeID == node) && !copy.clientStatus.hasEnded
        && (copy.desiredStatus == .run) != isStopping
        && (event["version"] == nil || copy.job?.version == event["version"]?.unsigned)
        // Servers accept no reports from a disconnected node.
        && copy.nodeID.map { id in cluster.nodes.values.contains { $0.id == id && $0.status == .ready } } == true
      // Clients count an allocation that fails before it was healthy as unhealthy.
      let isBad = status == .failed && copy.deploymentID != nil && copy.health?.isHealthy == nil
      if isMeant { cluster.report(copy.id, status, isHealthy: isBad ? false : event["healthy"]?.bool) }
    }
  }

  private func stopCopy(_ name: String, reschedules: Bool?) {
    guard
      let copy = cluster.allocations.values.filter({ $0.name == name && !$0.isTerminal }).min(by: { $0.id < $1.id }),
      let job = cluster.job(copy.jobKey)
    else { return }
    cluster.commit()
    cluster.change(copy.id) { ($0.transition.migrates, $0.transition.reschedules) = (true, reschedules) }
    cluster.evaluate(job, Trigger.allocationStop)
  }

  // MARK: Deployments

  private func changeDeployment(_ event: JSONValue) throws {
    let id = event["promote"] ?? event["pause"] ?? event["fail"]
    guard let key = id?.string.map({ JobKey(id: $0) }), let job = cluster.job(key),
      let deployment = cluster.latestDeployment(of: key)
    else { return }
    if deployment.status.isFinal { throw Refusal(status: 500, text: "can't change terminal deployment") }
    if event["promote"] != nil {
      if let text = deployment.promotionError(for: nil) { throw Refusal(status: 500, text: text) }
      cluster.commit()
      cluster.promote(deployment)
      cluster.evaluate(job, Trigger.deploymentWatcher)
    } else if event["fail"] != nil {
      let versions = cluster.versions[key] ?? []
      cluster.carryOut(DeploymentWatch.fail("Deployment marked as failed", deployment, versions), deployment)
    } else {
      let isResumed = event["on"]?.bool == false
      cluster.commit()
      cluster.change(deployment.id) {
        $0.status = isResumed ? .running : .paused
        $0.statusDescription = isResumed ? $0.runningDescription : "Deployment is paused"
      }
      if isResumed { cluster.evaluate(job, Trigger.deploymentWatcher) }
    }
  }
}

extension Player {
  /// What a registration would do; nothing is written.
  func dryRun(_ given: Job) -> Plan {
    var job = given
    let old = cluster.job(given.key)
    if let old, old.specification.isSame(as: given.specification) {
      job = old
    } else {
      job.version = old.map { $0.version + 1 } ?? 0
      job.createIndex = old?.createIndex ?? cluster.index + 1
    }
    var random = RandomSource(seed: 1)
    let evaluation = EvaluationTriggers.evaluation(of: job, Trigger.jobRegister, at: cluster.now, using: &random)
    let trial = DryRunSnapshot(base: cluster, job: job)
    return Scheduler.plan(evaluation, on: trial, at: cluster.now, using: &random)
  }
}
