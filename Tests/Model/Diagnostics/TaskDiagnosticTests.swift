import Base
import Diagnostics
import JSON
import Testing
import Wire
import Workload

@Suite struct TaskDiagnosticTests {
  private var scene: Scene

  init() throws {
    scene = try Scene()
    try scene.job("worker")
  }

  @Test mutating func `a healthy job has no verdict`() {
    scene.allocation(.running)
    #expect(scene.said == [])
    #expect(scene.overview().jobs.map(\.state) == [.running])
  }

  @Test mutating func `an instance that Consul sends no traffic does not count as running, however old the news is`() {
    scene.allocation(.running) { $0.clientDescription = Allocation.serviceProblemPrefix + "Consul has refused it" }
    #expect(scene.said == ["error worker: The instance is not healthy in Consul. On pi1, Consul has refused it."])
    #expect(scene.overview().jobs.map(\.state) == [.failing])
  }

  @Test mutating func `a group that is scaled to zero is named only beside a failure`() throws {
    var definition = scene.jobs[0].definition
    let groups = definition[json: \.groups].array ?? []
    definition[json: \.groups] = .array(groups + [["Name": "db", "Count": 0]])
    scene.jobs[0] = try Job(definition)
    scene.allocation(.running)
    #expect(scene.said == [])
    scene.allocations = []
    scene.allocation(.pending, restarts: 1, [.started(6), .exited(5, 3), .restarting(5)])
    #expect(scene.diagnostic.cause.hasSuffix(" Group db is scaled to zero."))
  }

  @Test mutating func `a task that the job does not have gets no diagnostic`() {
    scene.allocation(.pending, restarts: 1, [.started(6), .exited(5, 3), .restarting(5)]) { allocation in
      var states = allocation.taskStates()
      states["invented"] = states["app"]
      allocation.encodedTaskStates = Encoded(states)
    }
    #expect(scene.said == ["error worker: Task app exits with code 3 on pi1. It has been restarted once."])
  }

  @Test mutating func `a task that waits for its next try`() {
    scene.allocation(.pending, restarts: 1, [.started(6), .exited(5, 3), .restarting(5)])
    #expect(scene.said == ["error worker: Task app exits with code 3 on pi1. It has been restarted once."])
    #expect(scene.diagnostic.next == "Next try" && scene.diagnostic.nextAt == Scene.ago(-10).unixMilliseconds)
    #expect(
      scene.diagnostic.commands == [
        "nomad logs -stderr 00000003 app", "nomad alloc restart -all-tasks 00000003",
        "nomad job run worker.nomad.hcl",
      ])
    #expect(scene.overview().jobs.map(\.state) == [.failing])
  }

  @Test(arguments: [
    (TaskEvent.exited(5, 137, isOutOfMemory: true), "Task app runs out of memory on pi1. Its limit is 256 MB."),
    (.exited(5, 139, signal: 11), "Task app is killed by SIGSEGV on pi1."),
    (.exited(5, 0), "Task app exits with code 0 on pi1. It is meant to keep running."),
    (.exited(5, 127), "Task app exits with code 127 on pi1. That usually means that a program was not found."),
    (.at(5, "Driver Failure", "2 errors occurred:\n\t* no\n\t* image\n"), "Task app cannot start on pi1. No image."),
    (
      .at(5, "Restart Signaled", "healthcheck: check \"up\" unhealthy"), "Task app is killed on pi1. Healthcheck: check"
    ),
  ])
  mutating func `each way to end has its words`(event: TaskEvent, words: String) {
    scene.allocation(.pending, restarts: 1, [.started(6), event, .restarting(5)])
    #expect(scene.said.map { $0.hasPrefix("error worker: " + words) } == [true], "\(scene.said)")
  }

  @Test(arguments: ["Terminated", "Driver Failure"])
  mutating func `a host's fault is not blamed on the job`(type: String) {
    let event = TaskEvent(type, "", ["exit_code": "0", "host_fault": "true"], at: Scene.ago(5))
    scene.allocation(.pending, restarts: 1, [.started(6), event, .restarting(5)])
    #expect(scene.diagnostic.remedy.contains("The job needs no change."))
  }

  @Test mutating func `an event from a clock that was ahead does not hide the later ones`() {
    let day: Int64 = 24 * 3600
    let earlier: [TaskEvent] = [.started(-day), .exited(-day, 3), .restarting(-day)]
    scene.allocation(.pending, restarts: 2, earlier + [.started(6), .exited(5, 3), .restarting(5)])
    let expected = scene.diagnostic.nextAt
    #expect(expected == Scene.ago(-10).unixMilliseconds)
    // The restart has not been announced yet, and the one from the wrong clock is not it.
    scene.allocations = []
    scene.allocation(.pending, restarts: 2, earlier + [.started(6), .exited(5, 3), .at(5, "Not Restarting", "")])
    #expect(scene.diagnostic.nextAt == 0)
  }

  @Test(arguments: [Int64(60), 400]) mutating func `a kill for memory is told for five minutes`(age: Int64) {
    scene.allocation(.running, restarts: 1, [.exited(age, 137, isOutOfMemory: true), .restarting(age), .started(age)])
    #expect(scene.overview().diagnostics.map(\.kind) == (age < 300 ? [.outOfMemory] : []))
    #expect(scene.overview().jobs.map(\.state) == [.running])
  }

  @Test mutating func `a restart that somebody asked for is no crash`() {
    scene.allocation(
      .pending, restarts: 1, [.started(60), .at(2, "Restart Signaled"), .exited(1, 130), .restarting(1)])
    #expect(scene.said == [])
  }

  @Test(arguments: [(Int64(100), true), (130, false)])
  mutating func `a task is well when it has run twice as long as before`(runs: Int64, isSuspect: Bool) {
    let events: [TaskEvent] = [
      .exited(runs + 60, 1), .restarting(runs + 60), .started(runs + 60), .exited(runs, 1), .restarting(runs),
      .started(runs),
    ]
    scene.allocation(.running, restarts: 2, events)
    #expect(scene.diagnostic.cause.hasSuffix("It is running again, for now.") == isSuspect)
  }

  @Test mutating func `a failed allocation says whether it is tried again`() {
    scene.allocation(.failed, restarts: 2, [.started(6), .exited(5, 3), .at(5, "Not Restarting")])
    #expect(scene.diagnostic.summary == "Task app exited with code 3 on pi1.")
    #expect(scene.diagnostic.cause == "It has been restarted twice. It will not be tried again by itself.")
    #expect(scene.diagnostic.commands.contains("nomad job eval -force-reschedule worker"))
    scene.evaluation(.pending) { $0.waitUntil = GoTime(Scene.ago(-25)) }
    #expect(scene.diagnostic.cause == "It has been restarted twice.")
    #expect(scene.diagnostic.nextAt == Scene.ago(-25).unixMilliseconds)
  }

  @Test mutating func `a failure that was made up for is over`() throws {
    scene.allocation(.failed, [.started(60), .exited(50, 3)])
    try scene.job("worker", version: 1)
    scene.allocation(.running)
    #expect(scene.said == [])
  }

  @Test mutating func `the verdict stays while a replacement starts`() {
    scene.allocation(.failed, [.started(3), .exited(2, 3)]) { $0.nextAllocation = AllocationID(high: 9, low: 9) }
    scene.allocation(.pending, [.at(1, "Received")])
    #expect(scene.said == ["error worker: Task app exited with code 3 on pi1. Its replacement is starting."])
  }

  @Test mutating func `many instances share one verdict, which is milder while others run`() throws {
    try scene.job("worker", count: 3, version: 1)
    scene.allocation(.running)
    for _ in 1...2 { scene.allocation(.pending, restarts: 1, [.started(6), .exited(5, 3), .restarting(5)]) }
    #expect(scene.said.count == 1 && scene.diagnostic.severity == .warning)
    #expect(scene.diagnostic.cause.hasSuffix("This affects 2 of 3 instances."))
    let row = scene.overview().jobs[0]
    #expect((row.state, row.wanted, row.running, row.failing) == (.degraded, 3, 1, 2))
  }

  @Test mutating func `of a system job, only the newest allocation of a node counts`() throws {
    try scene.job("agent", #""Type":"system","#)
    scene.allocation(.failed, [.started(60), .exited(50, 3)])
    #expect(scene.said.count == 1)
    scene.allocation(.running)
    #expect(scene.said == [])
  }

  @Test mutating func `a start is worth a word only if it takes long, or ends the service of its group`() {
    var check = FailingCheck()
    check.kind = .starting
    check.since = Scene.ago(5)
    scene.allocation(.running) { $0.failingChecks = [check] }
    #expect(scene.said == [])
    scene.allocations[0].previousAllocation = AllocationID(high: 9, low: 9)
    #expect(scene.diagnostic.summary == "No instance passes its checks yet.")
    scene.allocation(.running)
    #expect(scene.said == [])
    scene.allocations[0].failingChecks[0].since = Scene.ago(40)
    #expect(scene.diagnostic.summary == "An instance does not pass its checks yet.")
  }

  @Test mutating func `a failed pull has its own remedy, and the engine's layers are left out`() {
    let layers = String(repeating: "one more layer: ", count: 20)
    let text = "failed to start \(String(repeating: "ab", count: 32)): \(layers)denied"
    scene.allocation(.failed, [.at(6, "Driver", "Downloading image"), .at(5, "Driver Failure", text)])
    #expect(scene.diagnostic.cause.hasPrefix("Failed to start abababababab: … \(layers.prefix(64))denied."))
    #expect(scene.diagnostic.remedy.hasPrefix("Check the image's name"))
  }

  @Test mutating func `rejected canaries are a decision and no fault`() throws {
    scene.allocation(.running)
    try scene.job("worker", version: 1)
    scene.deployment(.failed, "Deployment marked as failed") { $0.desiredCanaries = 1 }
    #expect(scene.diagnostic.severity == .notice)
    scene.deployments[0].groups["main"]?.isPromoted = true
    #expect(scene.diagnostic.severity == .warning)
  }

  @Test(arguments: [true, false]) mutating func `a run that was cut short is no success`(isExpired: Bool) throws {
    scene.jobs = []
    try scene.job("backup", #""Type":"batch","Periodic":{"Enabled":true,"Spec":"14 2 * * *","SpecType":"cron"},"#)
    try scene.job("backup/periodic-1", #""Type":"batch","ParentID":"backup","#)
    scene.allocation(.complete) {
      if isExpired { $0.clientDescription = Allocation.expiredDescription } else { $0.transition.isNotReplaced = true }
    }
    #expect(scene.diagnostic.cause.contains(isExpired ? "max_run_duration" : "drain"))
    #expect(scene.healthReport.runs.map(\.lastSuccess) == [nil])
  }

  @Test mutating func `an instance on a disconnected node is named until it is replaced`() {
    scene.allocation(.unknown)
    #expect(scene.overview().diagnostics.map(\.kind) == [.instancesUnknown])
    scene.allocation(.running)
    #expect(scene.said == [])
  }

  @Test mutating func `a stopped job has no verdict`() throws {
    scene.allocation(.failed, [.started(6), .exited(5, 3)])
    try scene.job("worker", version: 1, #""Stop":true,"#)
    #expect(scene.said == [] && scene.overview().jobs.map(\.state) == [.stopped])
  }

  @Test(arguments: [
    (
      TaskEvent.at(9, "Template", "Missing: nomad.var(db)"),
      "waits for a template's data on pi1. Missing: nomad.var(db)."
    ),
    (
      TaskEvent(
        "Template", "Missing: a", TemplateDependency(.absentVariable, path: "a/b", namespace: "default").details,
        at: Scene.ago(9)),
      "waits for a template's data on pi1. The variable a/b does not exist."
    ),
    (
      TaskEvent(
        "Template", "Missing: a", TemplateDependency(.deniedVariable, path: "a/b", namespace: "default").details,
        at: Scene.ago(9)),
      "waits for a template's data on pi1. It may not read the variable a/b."
    ),
    (.at(60, "Driver", "Downloading image"), "has not started on pi1. Its last event: Downloading image."),
    (.at(9, "Driver", "Downloading image"), ""),
  ])
  mutating func `a task that does not start says what it waits for`(event: TaskEvent, words: String) {
    scene.allocation(.pending, [event])
    #expect(scene.said == (words.isEmpty ? [] : ["warning worker: Task app " + words]))
  }

  @Test mutating func `failed runs are counted back to the last success`() throws {
    scene.jobs = []
    try scene.job("backup", #""Type":"batch","Periodic":{"Enabled":true,"Spec":"14 2 * * *","SpecType":"cron"},"#)
    for (run, code) in [1, 0, 1, 2].enumerated() {
      try scene.job("backup/periodic-\(run)", #""Type":"batch","ParentID":"backup","#)
      scene.allocation(code == 0 ? .complete : .failed, [.started(9), .exited(8, code)])
    }
    try scene.job("backup/periodic-9", #""Type":"batch","ParentID":"backup","#)
    scene.allocation(.running)
    #expect(scene.said == ["error backup: The last 2 runs failed. Task app exited with code 2 on pi1."])
    #expect(scene.diagnostic.nextAt == Scene.ago(-(18 * 60 + 14) * 60).unixMilliseconds)
    #expect(scene.diagnostic.commands.contains("nomad job periodic force backup"))
    #expect(
      scene.overview().jobs.map { $0.runs.map(\.state) } == [[.running, .failing, .failing, .complete, .failing]])
    scene.allocations.removeLast()
    scene.allocation(.complete, [.started(2), .exited(1, 0)])
    #expect(scene.said == [] && scene.overview().jobs.map(\.state) == [.waiting])
  }

  @Test mutating func `commands are safe to paste, whatever a job is called`() throws {
    try scene.job("-a'; reboot", #""Namespace":"team","#)
    scene.allocation(.failed, [.started(6), .exited(5, 3)])
    #expect(scene.diagnostic.commands[1] == #"nomad job eval -force-reschedule -namespace=team -- '-a'\''; reboot'"#)
    #expect(scene.diagnostic.commands.last == #"nomad job run -namespace=team -- '-a'\''; reboot.nomad.hcl'"#)
  }

  @Test(arguments: [
    ("hcl2", "", "", "nomad job run shop.nomad.hcl"),
    ("hcl2", "a = 1", #""Meta":{"nomadd_network":"closed"},"#, "nomad job run -var-file FILE shop.nomad.hcl"),
    ("hcl2", "# commit 1a2b\n", "", "nomad deploy"),
    ("hcl2", "# commit 1a2b\na = 1", "", "nomad deploy -var-file FILE"),
    ("hcl2", "", #""Release":{},"#, "nomad deploy"),
    ("json", "", #""Release":{"Compose":true},"#, "nomad deploy -name=shop"),
  ])
  func `a job is released again in the way it came`(format: String, variables: String, meta: String, line: String)
    throws
  {
    var scene = scene
    var source = JobSource()
    (source.format, source.variables) = (format, variables)
    scene.source = source
    try scene.job("shop", meta)
    scene.allocation(.failed, [.started(6), .exited(5, 3)])
    #expect(scene.diagnostic.commands.last == line)
  }

  @Test(arguments: [("hcl2", "Raise its memory"), ("json", "Raise mem_limit of")])
  func `a killed worker is shown, with the setting of the user's own file`(format: String, remedy: String) throws {
    var scene = scene
    var source = JobSource()
    (source.format, source.variables) = (format, "")
    scene.source = source
    try scene.job("shop", #""Release":{"Compose":\#(format == "json")},"#)
    var kill = TaskEvent.started(20)
    (kill.type, kill.details) = (TaskEventType.driver, ["oom_killed": "true"])
    scene.allocation(.running, [.started(200), kill])
    #expect(scene.diagnostic.cause.hasSuffix("The kernel has killed one of its processes."))
    #expect(scene.diagnostic.remedy.hasPrefix(remedy))
  }

  @Test(arguments: [(0, "restart:"), (3, "command or environment of")])
  func `the remedy for a Compose service names keys of its file`(code: Int, key: String) throws {
    var scene = scene
    var source = JobSource()
    (source.format, source.variables) = ("json", "")
    scene.source = source
    try scene.job("shop", #""Release":{"Compose":true},"#)
    scene.allocation(.running, restarts: 1, [.started(9), .exited(8, code), .restarting(8), .started(1)])
    #expect(scene.diagnostic.remedy.contains(key) && scene.diagnostic.remedy.contains("in the Compose file"))
  }
}
