import ACL
import Base
import Diagnostics
import Testing
import Wire
import Workload

@Suite struct JobDiagnosticTests {
  private var scene: Scene

  init() throws {
    scene = try Scene()
    try scene.job("api", count: 2)
  }

  private mutating func block(_ missing: Int, cause: String) {
    var metric = PlacementMetric()
    (metric.coalescedFailures, metric.cause, metric.nodesEvaluated) = (missing - 1, cause, 3)
    (metric.dimensionExhausted, metric.constraintFiltered) = (["memory": 2], ["missing drivers": 1])
    scene.evaluation(.blocked) { $0.failedGroups = ["main": metric] }
  }

  @Test mutating func `a job that waits for a node that is down asks for that node`() throws {
    try scene.node("pi 2") { $0.status = Node.down }
    var metric = PlacementMetric()
    metric.unavailableNode = "pi 2"
    scene.evaluation(.blocked) { $0.failedGroups = ["main": metric] }
    #expect(scene.overview().diagnostics.first { $0.kind == .unplaced }?.remedy == "Bring pi 2 back.")
  }

  @Test mutating func `a group that waits for work on its volume is paused, and has no error`() {
    var metric = PlacementMetric()
    metric.awaitsVolume = true
    scene.evaluation(.blocked) { $0.failedGroups = ["main": metric] }
    let found = scene.overview().diagnostics.filter { $0.kind == .unplaced }
    #expect(found.map(\.summary) == ["The group main is paused for work on its volume."])
    #expect(found.map(\.severity) == [.warning])
  }

  @Test(arguments: TemplateGap.allCases) mutating func `a template's gap decides the remedy`(gap: TemplateGap) {
    let text = Allocation.templateProblemPrefix + "a template of task app " + gap.text(about: "consul")
    scene.allocation(.running) { $0.clientDescription = text }
    let remedy = scene.overview().diagnostics.first { $0.kind == .templateIncomplete }?.remedy
    let special: [TemplateGap: String] = [
      .renderingError: "Correct the value", .serviceWithoutInstance: "Without Consul",
    ]
    #expect(remedy?.hasPrefix(special[gap] ?? "Correct the name") == true)
  }

  @Test mutating func `a job that does not fit says what the emptiest host lacks`() {
    block(2, cause: "needs 4096 MB of memory, the emptiest host pi1 has 1024 MB free")
    #expect(
      scene.said == [
        "error api: None of the 2 instances can be placed. Needs 4096 MB of memory, the emptiest host pi1 has "
          + "1024 MB free."
      ])
    #expect(scene.diagnostic.remedy.hasPrefix("Ask for less memory, stop other jobs, or add a host."))
    scene.evaluation(.complete)
    #expect(scene.said == [])
  }

  @Test mutating func `without the scheduler's sentence its counts are put into words`() {
    scene.allocation(.running)
    block(1, cause: "")
    #expect(
      scene.said == [
        "warning api: 1 of 2 instances cannot be placed. Memory is exhausted on 2 hosts; \"missing drivers\" rules "
          + "out 1 host."
      ])
  }

  @Test(arguments: [(1, false, true), (0, false, false), (1, true, false)])
  mutating func `a canary waits for a person only when it is healthy`(healthy: Int, isAutomatic: Bool, waits: Bool)
    throws
  {
    try scene.job("api", count: 2, version: 1)
    scene.deployment(.running) { ($0.desiredCanaries, $0.healthy, $0.autoPromote) = (1, healthy, isAutomatic) }
    guard waits else { return #expect(scene.said == []) }
    #expect(scene.diagnostic.summary == "The canary of version 1 is healthy, and waits for promotion.")
    #expect(
      scene.diagnostic.commands == [
        "nomad job history -p -version=1 api", "nomad deployment promote d0000000", "nomad deployment fail d0000000",
      ])
  }

  @Test mutating func `a failed deployment names the crash and the version that worked`() throws {
    try scene.job("api", count: 2, version: 1)
    scene.deployment(.failed, "Failed due to unhealthy allocations")
    scene.allocation(.failed, [.started(9), .exited(8, 2)])
    #expect(scene.said == ["error api: The deployment of version 1 failed. Task app exited with code 2 on pi1."])
    #expect(scene.diagnostic.commands.last == "nomad rollback api 0" && !scene.diagnostic.taskRunKey.isEmpty)
  }

  @Test mutating func `a canary that has failed is told, though the earlier version runs in full`() throws {
    for _ in 1...2 { scene.allocation(.running) }
    try scene.job("api", count: 2, version: 1)
    scene.deployment(.running) { $0.desiredCanaries = 1 }
    scene.allocation(.failed, [.started(9), .exited(8, 2)]) { $0.health = AllocationHealth(isCanary: true) }
    scene.evaluation(.pending) { $0.waitUntil = GoTime(Scene.ago(-25)) }
    #expect(scene.said == ["warning api: Task app exited with code 2 on pi1. It is a canary of version 1."])
    #expect(scene.diagnostic.commands.last == "nomad rollback api 0")
  }

  @Test mutating func `a system job counts nodes`() throws {
    try scene.job("agent", #""Type":"system","#)
    block(1, cause: "")
    #expect(scene.diagnostic.summary == "It cannot be placed on any host.")
    scene.allocation(.running)
    #expect(scene.diagnostic.summary == "It cannot be placed on 1 of 2 hosts.")
  }

  @Test mutating func `with nothing to go back to, the crash is the verdict`() {
    scene.deployment(.failed, "Failed due to progress deadline")
    #expect(scene.diagnostic.cause == "No further instance became healthy within its progress_deadline.")
    scene.allocation(.failed, [.started(9), .exited(8, 2)])
    #expect(scene.overview().diagnostics.map(\.kind) == [.crashing])
  }

  @Test mutating func `a failed deployment is over once all instances run its version`() {
    scene.deployment(.failed, "Failed due to progress deadline")
    scene.allocation(.running)
    #expect(scene.overview().diagnostics.map(\.kind) == [.deploymentFailed])
    for _ in 1..<max(1, scene.overview().jobs[0].wanted) { scene.allocation(.running) }
    #expect(scene.said == [] && scene.overview().jobs.map(\.state) == [.running])
  }

  @Test(arguments: [(Int64(3), true), (8, false)])
  mutating func `a later restart does not bring a failed deployment back`(age: Int64, isLater: Bool) {
    scene.deployment(.failed, "Failed due to progress deadline")
    scene.allocation(.running)
    scene.allocation(.pending, restarts: 1, [.started(900), .at(age, "Restart Signaled"), .exited(2, 0)])
    #expect(scene.overview().diagnostics.map(\.kind) == (isLater ? [] : [.deploymentFailed]))
  }

  @Test(arguments: [(Int64(500), true), (4, false)])
  mutating func `a crash after a long run does not bring a failed deployment back`(start: Int64, isOver: Bool) throws {
    try scene.job("api", version: 1)
    scene.deployment(.failed, "Failed due to progress deadline")
    scene.deployments[0].modifyTime = Scene.ago(600)
    scene.allocation(
      .pending, restarts: 2, [.started(900), .exited(899, 1), .started(start), .exited(3, 1), .restarting(3)])
    #expect(scene.overview().diagnostics.map(\.kind) == [isOver ? .crashing : .deploymentFailed])
    #expect(scene.diagnostic.linesSince == Scene.ago(603).unixMilliseconds)
  }

  @Test mutating func `a canary that was healthy and has failed is not offered for promotion`() {
    scene.deployment(.running) {
      $0.desiredCanaries = 1
      $0.healthy = 1
    }
    for _ in 1...2 { scene.allocation(.running) { $0.deploymentID = nil } }
    scene.allocation(.failed, [.started(90), .exited(8, 2)]) {
      $0.health = AllocationHealth(isCanary: true)
      $0.health?.isHealthy = true
    }
    #expect(scene.overview().diagnostics.map(\.kind) == [.crashing])
  }

  @Test mutating func `a canary whose check fails is not offered for promotion`() {
    scene.deployment(.running) {
      $0.desiredCanaries = 1
      $0.healthy = 1
    }
    scene.allocation(.running) { $0.health = AllocationHealth(isCanary: true) }
    #expect(scene.overview().diagnostics.map(\.kind) == [.canary])
    scene.allocations[0].clientDescription = Allocation.checkProblemPrefix + "up"
    #expect(scene.overview().diagnostics.map(\.kind) == [.checksFailing])
  }

  @Test(arguments: ["Deployment marked as failed", "Failed due to progress deadline"])
  mutating func `a failed deployment does not hide a later outage`(description: String) throws {
    try scene.job("api", count: 2, version: 1)
    scene.deployment(.failed, description)
    for isHealthy in [true, false] {
      scene.allocation(.running) {
        $0.health = AllocationHealth()
        $0.health?.isHealthy = isHealthy
        $0.clientDescription = Allocation.checkProblemPrefix + "up"
      }
    }
    #expect(Set(scene.overview().diagnostics.map(\.kind)) == [.checksFailing, .deploymentFailed])
  }

  @Test(arguments: [(Int64(60), true), (2400, false)])
  mutating func `a run that may overlap is named if it takes twice as long as others`(usual: Int64, isNamed: Bool)
    throws
  {
    try scene.job("backup", #""Type":"batch","Periodic":{"Enabled":true,"Spec":"*/5 * * * *","SpecType":"cron"},"#)
    try scene.job("backup/periodic-1", #""Type":"batch","ParentID":"backup","#)
    scene.allocation(.complete, [.started(3590), .exited(3600 - usual, 0)]) {
      // Its node has just registered again, and has repeated its report.
      var states = $0.taskStates()
      states["app"]?.finishedAt = GoTime($0.modifyTime)
      $0.encodedTaskStates = Encoded(states)
      $0.modifyTime = Scene.now
    }
    try scene.job("backup/periodic-2", #""Type":"batch","ParentID":"backup","#)
    scene.allocation(.running)
    #expect(scene.overview().diagnostics.map(\.kind) == (isNamed ? [.runOverdue] : []))
  }

  @Test(arguments: [
    ("disk=high,volume=full,name=pg", "The volume pg is full."), ("disk=full,engine=full", "The host's disk is full."),
    ("disk=high,engine=full", "Docker's disk is full."), ("disk=high,writes=full", "The host's disk is read-only."),
  ])
  mutating func `the gravest trouble of a node's disks is named`(pressure: String, summary: String) throws {
    try scene.node("pi2") { $0.attributes = Encoded([Pressure.attribute: pressure]) }
    #expect(scene.overview().diagnostics.map(\.summary) == [summary])
  }

  @Test mutating func `a sysbatch run without a node is named until a later run succeeds`() throws {
    try scene.job("sweep", #""Type":"sysbatch","Periodic":{"Enabled":true,"Spec":"0 0 * * *","SpecType":"cron"},"#)
    try scene.job("sweep/periodic-1", #""Type":"sysbatch","ParentID":"sweep","#)
    var metric = PlacementMetric()
    (metric.nodesEvaluated, metric.nodesFiltered, metric.constraintFiltered) = (1, 1, ["missing drivers": 1])
    scene.evaluation(.complete) { $0.failedGroups = ["main": metric] }
    #expect(scene.diagnostic.remedy.hasSuffix("This run does not wait for such a host."))
    try scene.job("sweep/periodic-2", #""Type":"sysbatch","ParentID":"sweep","#)
    scene.allocation(.complete, [.started(9), .exited(8, 0)])
    #expect(scene.said == [])
  }

  @Test mutating func `the failed run of a purged job is no problem`() throws {
    try scene.job("backup/periodic-1", #""Type":"batch","ParentID":"backup","#)
    scene.allocation(.failed, [.started(9), .exited(8, 2)])
    #expect(scene.said == [])
  }

  @Test(arguments: ["", "Restart within policy"])
  mutating func `a finished task that is run again has not crashed`(reason: String) {
    let restart = TaskEvent("Restarting", "", ["restart_reason": reason], at: Scene.ago(2))
    scene.allocation(.running, restarts: 1, [.started(9), .exited(8, 0), restart, .started(1)])
    #expect(scene.said.isEmpty == reason.isEmpty)
  }

  @Test mutating func `equal problems are one verdict`() throws {
    for name in ["a", "b", "c"] {
      try scene.job(name)
      block(1, cause: "")
    }
    #expect(scene.overview().diagnostics.map(\.otherAffectedJobs) == [["b@default", "c@default"]])
  }

  @Test mutating func `a rollback is told for an hour`() throws {
    try scene.job("api", count: 2, version: 1)
    scene.deployment(.failed, "Failed due to unhealthy allocations - rolling back to job version 0")
    scene.allocation(.failed, [.started(9), .exited(8, 2)]) { $0.desiredStatus = .stop }
    try scene.job("api", count: 2, version: 2)
    scene.deployment(.successful)
    #expect(
      scene.said == [
        "warning api: Version 1 failed, and the job went back to version 0. Task app exited with code 2 on pi1."
      ])
    scene.deployments[0].modifyTime = Scene.ago(3601)
    #expect(scene.said == [])
  }

  @Test mutating func `a rollback is settled when the job is submitted again without a change`() throws {
    try scene.job("api", count: 2, version: 1)
    scene.evaluation(.complete) { $0.triggeredBy = Trigger.jobRegister }
    scene.deployment(.failed, "Failed due to unhealthy allocations - rolling back to job version 0")
    try scene.job("api", count: 2, version: 2)
    scene.evaluation(.complete) { $0.triggeredBy = Trigger.deploymentWatcher }
    scene.deployment(.successful)
    #expect(scene.said.count == 1)
    scene.evaluation(.complete) { $0.triggeredBy = Trigger.jobRegister }
    #expect(scene.said == [])
  }

  @Test mutating func `an old instance that was just updated in place is not stuck`() {
    scene.deployment(.running)
    scene.allocation(.running) { $0.job?.submitTime = Scene.ago(2) }
    #expect(scene.said == [])
  }

  @Test mutating func `a waiting canary says to which version its failure reverts`() throws {
    try scene.job("api", count: 2, version: 1)
    scene.deployment(.running) { group in
      group.desiredCanaries = 1
      group.healthy = 1
      group.autoRevert = true
    }
    scene.allocation(.running) { $0.health = AllocationHealth(isCanary: true) }
    #expect(scene.overview().diagnostics.contains { $0.remedy.hasSuffix("with their counts, to version 0.") })
  }

  @Test(arguments: [Int64(20), 90, 301])
  mutating func `a deployment is stuck when an instance stays unhealthy`(age: Int64) {
    scene.deployment(.running) { $0.requireProgressBy = GoTime(Scene.ago(-100)) }
    scene.allocation(.running, [.started(age)])
    guard age > 30 else { return #expect(scene.said == []) }
    guard age > 300 else {
      return #expect(scene.diagnostic.kind == .deploymentWaiting && scene.diagnostic.severity == .notice)
    }
    #expect(
      scene.said == [
        "warning api: The deployment of version 0 is stuck. Its instance on pi1 runs, but is not healthy. 0 of 2 "
          + "instances are healthy."
      ])
    #expect(scene.diagnostic.next == "Fails")
  }

  @Test mutating func `a paused deployment can be resumed`() {
    scene.deployment(.paused) { $0.healthy = 1 }
    #expect(scene.said == ["notice api: The deployment of version 0 is paused. 1 of 2 instances is healthy."])
    #expect(scene.diagnostic.commands.first == "nomad deployment resume d0000000")
  }

  @Test mutating func `a token sees only what it may`() {
    scene.allocation(.failed, [.started(9), .exited(8, 2)])
    func seen(_ namespace: String, _ capability: NamespaceCapability) -> [Int] {
      var rules = PolicyRules()
      rules.namespaces = [.init(namespace, [capability])]
      let overview = scene.overview(for: Rights(merging: [rules]))
      return [overview.jobs.count, overview.diagnostics.count, overview.nodes.count]
    }
    #expect(seen("default", .readJob) == [1, 1, 0])
    #expect(seen("default", .listJobs) == [1, 0, 0])
    #expect(seen("other", .readJob) == [0, 0, 0])
  }

  @Test mutating func `the verdicts are bounded, and the worst come first`() throws {
    scene.deployment(.paused)
    for number in 0..<120 {
      try scene.job("z\(number)")
      block(1, cause: "reason \(number)")
    }
    let overview = scene.overview()
    #expect(overview.totals.diagnostics == 121 && overview.diagnostics.count <= 100)
    #expect(overview.diagnostics.allSatisfy { $0.severity == .error })
  }
}
