import Base
import Diagnostics
import History
import Testing
import Wire
import Workload

@Suite struct TimelineScanTests {
  private var scene: Scene
  private var scan = TimelineScan(after: 0)

  init() throws {
    scene = try Scene()
    try scene.job("api")
  }

  private var said: [String] {
    scan.entries.map { [$0.subject, $0.text, $0.place, $0.detail].filter { !$0.isEmpty }.joined(separator: " | ") }
  }

  @Test mutating func `versions say what they did, and a release has its commit but no values of settings`() throws {
    try scene.job("api", count: 3, version: 1)
    try scene.job("api", count: 3, version: 2, #""Meta":{"nomadd_image":"a@b","password":"hunter2","user":"a"},"#)
    try scene.job("api", count: 3, version: 3, #""Origin":"revert","#)
    try scene.job("api", count: 3, version: 4, #""Stop":true,"#)
    try scene.job("api", count: 3, version: 5)
    var versions = scene.jobs + scene.versions
    for position in versions.indices { versions[position].jobModifyIndex = versions[position].modifyIndex }
    var source = JobSource()
    source.variables = "# commit 0123abcd\nx = 1"
    scan.add(versions: versions) { $0 == 2 ? source : nil }
    #expect(
      said.reversed() == [
        "api | was released", "api | was scaled from 1 to 3", "api | was released | Changed: build and meta.",
        "api | was reverted to version 0 | Changed: build and meta.", "api | was stopped", "api | was started again",
      ])
    #expect(scan.entries.map(\.commit) == ["", "", "", "0123abcd", "", ""])
  }

  @Test mutating func `a release that equals an earlier one is not told as a rollback`() throws {
    try scene.job("api", version: 1, #""Meta":{"user":"a"},"#)
    try scene.job("api", version: 2)
    var versions = scene.jobs + scene.versions
    for position in versions.indices { versions[position].jobModifyIndex = versions[position].modifyIndex }
    scan.add(versions: versions) { _ in nil }
    #expect(said.first == "api | was released | Changed: meta.")
  }

  @Test mutating func `a kill for lack of memory names the limit, and a requested restart is no crash`() {
    let events: [TaskEvent] = [
      .started(90), .at(80, "Restart Signaled"), .exited(79, 130), .restarting(79), .started(70),
      .exited(20, 137, isOutOfMemory: true), .restarting(20), .started(5),
    ]
    scene.allocation(.running, restarts: 2, events)
    scan.add(scene.allocations[0])
    #expect(said == ["api | ran out of memory | pi1 | Its limit is 256 MB."])
    #expect(scan.crashes.map(\.request.since) == [Scene.ago(79).unixMilliseconds])
  }

  @Test mutating func `a move says where an instance went and why, and a release is no move`() throws {
    scene.allocation(.lost)
    scene.allocation(.complete)
    try scene.node("pi2")
    try scene.job("api", version: 1)
    scene.allocation(.running)
    for old in scene.allocations.prefix(2) { scan.add(scene.allocations[2], replacing: old, on: scene.nodes[0]) }
    #expect(said == ["api | moved from pi1 to pi2 | Its host was down."])
  }

  @Test mutating func `a reboot is in the timeline of the jobs that ran on the node`() {
    scene.allocation(.running)
    scene.allocation(.complete)
    var node = scene.nodes[0]
    node.append(NodeEvent(NodeEvent.rebooted, at: Scene.now), at: 50)
    scan.add(node) { [all = scene.allocations] in all }
    #expect(said == ["pi1 | was rebooted", "api | was interrupted by a reboot of pi1"])
    #expect(scan.entries.map(\.scope) == ["nodes", "jobs/default"])
  }

  /// What a reader gets of the scan and of `more`, the oldest first.
  private func read(_ more: [TimelineEntry], job: String = "") -> [String] {
    var answer = TimelineExchange()
    answer.entries = (scan.entries + more).filter { job.isEmpty || $0.jobID == job }
    let entries = Timeline([answer], to: TimelineQuery(), now: Scene.now.unixMilliseconds).entries.reversed()
    return entries.map { [$0.subject, $0.text, $0.author, $0.detail].filter { !$0.isEmpty }.joined(separator: " | ") }
  }

  private func problem(_ text: String, from start: Int64, to end: Int64, on node: String = "", job: String = "api")
    -> TimelineEntry
  {
    var entry = TimelineEntry(.problem, key: text, at: Scene.ago(start).unixMilliseconds, scope: "")
    (entry.until, entry.text, entry.nodeID, entry.jobID) = (Scene.ago(end).unixMilliseconds, text, node, job)
    return entry
  }

  @Test mutating func `a host that was down for minutes is no harmless reboot`() {
    scene.allocation(.lost)
    var node = scene.nodes[0]
    for (message, age) in [(NodeEvent.heartbeatMissed, 310), (NodeEvent.rebooted, 10)] as [(String, Int64)] {
      node.append(NodeEvent(message, at: Scene.ago(age)), at: UInt64(1000 - age))
    }
    scan.add(node) { [all = scene.allocations] in all }
    var outage = problem("the site is down", from: 300, to: 5, on: "\(node.id)")
    outage.severity = "error"
    let found = read([outage, problem("slow", from: 20, to: 5, on: "\(node.id)", job: "mail")])
    #expect(found == ["pi1 | was down for 5m0s, and was rebooted | Interrupted: mail.", "the site is down"])
  }

  @Test mutating func `a planned reboot is one entry with its author, and hides nothing else`() {
    scene.allocation(.running)
    var node = scene.nodes[0]
    let events: [(String, Int64)] = [
      (NodeEvent.markedIneligible, 900), (NodeEvent.stoppedAnswering, 870), (NodeEvent.rebooted, 800),
      (NodeEvent.answersAgain, 799), (NodeEvent.markedEligible, 798), (NodeEvent.drainSet, 790),
      (NodeEvent.stoppedAnswering, 60), (NodeEvent.heartbeatMissed, 50), (NodeEvent.rebooted, 10),
    ]
    for (message, age) in events { node.append(NodeEvent(message, at: Scene.ago(age)), at: UInt64(1000 - age)) }
    let planned = TimelineScan.PlannedReboot(from: Scene.ago(900), until: Scene.now, author: "anna")
    scan.add(node, planned: planned) { [all = scene.allocations] in all }
    let problems = [
      problem("stalled", from: 795, to: 780, on: "\(node.id)"), problem("unplaced", from: 880, to: 790),
      problem("server down", from: 860, to: 795, job: ""), problem("lasting", from: 850, to: 500, on: "\(node.id)"),
      problem("elsewhere", from: 840, to: 830, on: "other"), problem("unrelated", from: 830, to: 820, job: "mail"),
    ]
    #expect(
      read(problems) == [
        "pi1 | was rebooted | anna | It was ordered with 'nomad node reboot'. Interrupted: api.", "lasting",
        "elsewhere", "unrelated", "pi1 | began to drain", "pi1 | was rebooted | Interrupted: api.",
      ])
    let interruption = "api | was interrupted by a reboot of pi1"
    #expect(read(problems, job: "api") == [interruption + " | anna", "lasting", "elsewhere", interruption])
  }

  @Test mutating func `a takeover belongs to its application`() {
    var (node, event) = (scene.nodes[0], NodeEvent("took over", subsystem: NodeEvent.mirror, at: Scene.now))
    event.details = ["job": "shop", "namespace": "team"]
    node.append(event, at: 900)
    scan.add(node) { [] }
    #expect(scan.entries.map { [$0.jobID, $0.scope] } == [["shop", TimelineEntry.Scope.jobs(in: "team")]])
  }

  @Test mutating func `a node that returns after it was forgotten joins a second time`() {
    var node = scene.nodes[0]
    node.append(NodeEvent(NodeEvent.registered, at: Scene.now), at: 0)
    for index: UInt64 in [5, 900] {
      node.createIndex = index
      scan.add(node) { [] }
    }
    #expect(said == ["pi1 | joined", "pi1 | joined"] && Set(scan.entries.map(\.key)).count == 2)
  }

  @Test(arguments: [true, false]) mutating func `a node's removal is not taken for its recovery`(isKnown: Bool) {
    scene.nodes[0].status = Node.down
    let problems = scene.healthReport.diagnostics.filter { $0.kind == .nodeDown }
    var tracker = ProblemTracker()
    for seconds: Int64 in [20, 10] { _ = tracker.observe(problems, at: Scene.ago(seconds)) }
    let ended = tracker.observe([], at: Scene.now) { _ in isKnown }
    #expect(ended.map { $0.text.contains("was removed from the cluster") } == [!isKnown])
  }

  @Test mutating func `a crash after which the task runs again is not also a problem`() {
    scene.allocation(.running, restarts: 1, [.started(9), .exited(8, 2), .restarting(8), .started(1)])
    let problems = scene.healthReport.diagnostics
    var tracker = ProblemTracker()
    _ = tracker.observe(problems, at: Scene.ago(5))
    #expect(problems.map(\.kind) == [.crashing] && tracker.observe(problems, at: Scene.now).isEmpty)
  }

  @Test mutating func `a problem is one entry from its beginning to its end, also under a new leader`() {
    scene.allocation(.failed, [.started(9), .exited(8, 2)])
    let problems = scene.healthReport.diagnostics
    var tracker = ProblemTracker()
    // What only one scan sees is not recorded.
    #expect(tracker.observe(problems, at: Scene.ago(200)).isEmpty && tracker.observe([], at: Scene.ago(195)).isEmpty)
    _ = tracker.observe(problems, at: Scene.ago(100))
    let begun = tracker.observe(problems, at: Scene.ago(95))
    #expect(begun.map(\.isOngoing) == [true] && tracker.observe(problems, at: Scene.ago(90)).isEmpty)
    var next = ProblemTracker(continuing: begun)
    let ended = next.observe([], at: Scene.ago(60))
    #expect(ended.map(\.key) == begun.map(\.key) && ended.map(\.isOngoing) == [false])
    #expect(ended.map { $0.until - $0.at } == [40_000])
  }
}
