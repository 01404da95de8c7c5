import Base
import JSON
import Testing
import Workload

@testable import Diagnostics

/// A machine with the default policy, which is shown the problems every five seconds.
private struct Watch {
  var machine = AlertMachine(AlertMachine.Policy(), at: .start)
  var seconds: Int64 = 0
  var receiverIsUp = true

  var now: Instant { .start + .seconds(seconds) }

  /// Each attempt to notify, as `seconds: status key, status key`.
  mutating func run(_ duration: Int64, _ problems: Alert...) -> [String] { run(duration, all: problems) }

  mutating func run(_ duration: Int64, all problems: [Alert]) -> [String] {
    var attempts: [String] = []
    for _ in 0..<duration / 5 {
      seconds += 5
      let news = machine.handleProblems(problems, at: now)
      if news.isEmpty { continue }
      attempts.append("\(seconds): " + news.map { "\($0.status) \($0.key)" }.joined(separator: ", "))
      machine.handleDelivery(succeeded: receiverIsUp, at: now)
    }
    return attempts
  }

  mutating func changeLeader() {
    machine = AlertMachine(
      AlertMachine.Policy(), announced: machine.announced.compactMap { Alert(stored: $0.stored) }, at: now)
  }
}

private func problem(_ key: String, _ severity: Diagnostic.Severity = .error) -> Alert {
  Alert(key: key, severity, key, "It fails.")
}

@Suite struct AlertMachineTests {
  private let web = problem("web")
  private let db = problem("db", .warning)

  @Test func `the beginning and the end of a problem are each announced once`() {
    var watch = Watch()
    #expect(watch.run(600, web) == ["35: firing web"])
    #expect(watch.run(600) == ["660: resolved web"])
    #expect(watch.machine.announced == [])
  }

  @Test func `short problems are not announced, and do not add up if they are far apart`() {
    var watch = Watch()
    for _ in 0..<10 { #expect(watch.run(25, web) + watch.run(120) == []) }
  }

  @Test func `a problem that flaps quickly is announced once`() {
    var watch = Watch()
    #expect((0..<360).flatMap { _ in watch.run(5, web) + watch.run(5) } == ["65: firing web"])
  }

  @Test func `a problem that flaps slowly is soon held open, also by the next leader`() {
    var watch = Watch()
    #expect((0..<100).flatMap { _ in watch.run(60, web) + watch.run(300) }.count == 7)
    watch.changeLeader()
    #expect((0..<100).flatMap { _ in watch.run(300) + watch.run(60, web) } == [])
    #expect(watch.run(7200).count == 1)
    // After a quiet hour it starts afresh.
    #expect((watch.run(60, web) + watch.run(60)).count == 2)
  }

  @Test func `a new leader repeats nothing, and announces the end of what it has never seen`() {
    var watch = Watch()
    #expect(watch.run(60, web, db) == ["35: firing web, firing db"])
    watch.changeLeader()
    #expect(watch.run(600, web) == ["120: resolved db"])
  }

  @Test func `a failed delivery is repeated less and less often, and counts as not announced`() {
    var watch = Watch()
    watch.receiverIsUp = false
    #expect(
      watch.run(1000, web).map { $0.prefix { $0 != ":" } } == [
        "35", "40", "50", "70", "110", "190", "350", "650", "950",
      ])
    #expect(watch.machine.announced == [] && watch.machine.failures == 9)
    watch.receiverIsUp = true
    #expect(watch.run(600, web) == ["1250: firing web"])
    #expect(watch.machine.failures == 0)
  }

  @Test func `a problem that came and went while the receiver was down is announced as over`() {
    var watch = Watch()
    watch.receiverIsUp = false
    _ = watch.run(60, web) + watch.run(140)
    watch.receiverIsUp = true
    #expect(watch.run(600) == ["240: resolved web"])
  }

  @Test func `nothing is sent while a delivery is under way`() {
    var machine = AlertMachine(AlertMachine.Policy(), at: .start)
    let sent = (1...100).flatMap { machine.handleProblems([web], at: .start + .seconds(Int64($0) * 5)) }
    #expect(sent == [web])
  }

  @Test func `problems that follow each other closely share a notification`() {
    var watch = Watch()
    let sent = watch.run(5, web) + watch.run(5, web, db) + watch.run(100, web, db, problem("dns"))
    #expect(sent == ["35: firing web", "65: firing dns, firing db"])
  }

  @Test func `a problem that gets worse is announced again, and one that gets milder has not ended`() {
    var watch = Watch()
    #expect(watch.run(100, problem("drain", .notice)) == [])
    #expect(watch.run(100, db) == ["135: firing db"])
    #expect(watch.run(100, problem("db", .error)) == ["205: firing db"])
    #expect(watch.run(600, problem("db", .notice)) + watch.run(100, problem("db", .error)) == [])
  }

  @Test func `problems beyond the limit are announced as one, and push out no other`() {
    var watch = Watch()
    _ = watch.run(60, db)
    let many = (0..<1000).map { problem("job\($0)") }
    let sent = watch.run(600, all: many + [db])
    #expect(sent.count == 1 && sent.joined().contains("firing more-problems") && !sent.joined().contains("resolved"))
    #expect(watch.machine.announced.count == AlertMachine.problemsMax + 1)
    #expect(watch.run(600).count == 1 && watch.machine.announced == [])
  }

  @Test func `only servers that have had a leader can lack one`() {
    var cluster = Overview.Cluster()
    #expect(Alert(outageOf: cluster) == nil)
    cluster.state = .forming
    #expect(Alert(outageOf: cluster) == nil)
    cluster.hasFormed = true
    #expect(Alert(outageOf: cluster)?.key == "no-leader")
    cluster.state = .leaderless
    cluster.voters = 3
    cluster.reachableVoters = 3
    cluster.stalledVoters = 2
    cluster.quorumSize = 2
    #expect(Alert(outageOf: cluster)?.key == "no-leader")
  }

  @Test func `a problem keeps its key when the overview merges it with others`() throws {
    var scene = try Scene()
    for number in 0..<10 { try scene.node("down\(number)") { $0.status = Node.down } }
    #expect(scene.overview().diagnostics.map(\.key) == ["node-down"])
    #expect(Set(scene.healthReport.diagnostics.map(\.key)).count == 10)
  }

  @Test func `the last good run is known while later ones fail`() throws {
    var scene = try Scene()
    try scene.job("dump", #""Type":"batch","ParameterizedJob":{},"#)
    #expect(scene.healthReport.runs.map(\.lastSuccess) == [nil])
    try scene.job("dump/1", #""Type":"batch","ParentID":"dump","#)
    scene.allocation(.complete, [.started(900), .exited(800, 0)])
    try scene.job("dump/2", #""Type":"batch","ParentID":"dump","#)
    scene.allocation(.failed, [.started(90), .exited(80, 1)])
    #expect(scene.healthReport.runs.map(\.lastSuccess) == [Scene.ago(800)])
    #expect(scene.healthReport.runs.map(\.failures) == [1])
  }
}

@Suite struct AlertMessageTests {
  private func body(_ alerts: [Alert], as format: AlertMessage.Format) throws -> JSONValue {
    try JSONValue(parsing: Array(AlertMessage(alerts, region: "eu", server: "s1").body(as: format).utf8))
  }

  @Test func `the text says what has begun, why, and what has ended`() {
    var web = problem("web")
    web.cause = "It has no disk."
    var db = problem("db")
    db.status = .resolved
    let message = AlertMessage([web, db], region: "eu", server: "s1")
    #expect(message.title == "nomadd eu: 1 problem, 1 resolved")
    #expect(message.body(as: .ntfy) == "error web: It fails.\n  It has no disk.\nresolved db: (was) It fails.")
    #expect(message.headers(as: .ntfy).contains("Priority: high"))
    #expect(AlertMessage([db], region: "eu", server: "s1").headers(as: .ntfy).contains("Priority: default"))
  }

  @Test func `a job's name mentions nobody`() throws {
    #expect(try body([problem("<!all>&")], as: .slack)["text"]?.string?.contains("&lt;!all&gt;&amp;: It") == true)
    #expect(try body([problem("@everyone")], as: .discord)["allowed_mentions"]?["parse"] == [])
  }

  @Test func `no word of a job brings a control character into a notification`() throws {
    let word = "a\n\0\u{1B}\u{85}\u{2028}\u{202E}b"
    var diagnostic = Diagnostic(.noLeader, .error, word, word)
    diagnostic.cause = word
    diagnostic.remedy = word
    let text = AlertMessage([Alert(diagnostic)], region: "eu", server: "s1").text
    #expect(text.unicodeScalars.filter { !(32..<127).contains($0.value) }.map(\.value) == [10])
  }

  @Test func `a command that is offered for copying has no control character`() {
    #expect("a\tb'c".forShell == #"'a'$'\x09''b'\''c'"#)
  }

  @Test func `many long names fit into a message of Discord, and JSON has them all`() throws {
    let alerts = (0..<101).map { problem("\($0)" + String(repeating: "ü", count: 500)) }
    let content = try #require(body(alerts, as: .discord)["content"]?.string)
    #expect(content.utf8.count < 2000 && content.hasSuffix("… and 94 more; see 'nomad status'."))
    #expect(try body(alerts, as: .json)["Alerts"]?.array?.count == 101)
  }
}
