import Base
import JSON
import Testing
import Wire
import Workload

@testable import Audit

private let secret = "5ec2e700-2222-4333-8444-555555555555"
private let start = Moment(instant: .start, wall: WallTime(unixNanoseconds: 1_800_000_000_000_000_000))
private let ada = AuditActor(.token, name: "ada", accessorID: "a1")

private func later(_ time: Interval) -> Moment { Moment(instant: start.instant + time, wall: start.wall) }

private func packed(_ object: JSONObject) -> [UInt8] {
  var bytes: [UInt8] = []
  object.packJob(into: &bytes)
  return bytes
}

private func entry(
  _ method: RPCMethod = .jobDeregister, _ request: JSONObject = ["JobID": "web"], by actor: AuditActor = ada,
  from address: IPAddress = .loopback
) -> AuditEntry {
  var entry = AuditEntry(action: method.name, method: method, token: secret, from: address, over: .http, at: start.wall)
  entry.actor = actor
  let body = packed(request)
  entry.describe(request: body.bytes, ownRegion: "global")
  return entry
}

extension AuditEntry {
  fileprivate var text: String { String(decoding: line, as: UTF8.self) }

  fileprivate func settled(_ outcome: Outcome) -> AuditEntry {
    var copy = self
    copy.setOutcome(outcome)
    return copy
  }

  fileprivate func answered(_ reply: JSONObject) -> AuditEntry {
    var copy = self
    let bytes = packed(reply)
    copy.setOutcome(reply: bytes.bytes)
    return copy
  }
}

@Suite struct AuditEntryTests {
  @Test func `a request that has had an effect before its error is kept like a change`() {
    let missed = "1 error occurred:\n\t* Failed to signal task: init, err: Task not running\n\n"
    let cases: [(RPCMethod, String, AuditPriority)] = [
      (.clientAllocationsSignal, "rpc error: RPC Error:: 500," + missed, .change),
      (.clientAllocationsSignal, "Task not running", .attempt),
      (.clientAllocationsRestart, #"rpc error: the check "up" does not pass: Permission denied"#, .change),
      (.clientAllocationsRestart, "Task not running", .attempt),
      (.jobRegister, missed, .attempt),
    ]
    for (method, error, priority) in cases {
      var failed = entry(method)
      failed.setOutcome(error: error)
      #expect(failed.priority == priority, "\(error)")
    }
  }

  @Test(arguments: [
    "1 error occurred:\n\t* Failed to signal task: a", "the token lacks x: Permission denied", "rpc error: EOF",
    "RPC Error:: 403,", "the check ", "session interrupted: ",
  ])
  func `a name that an error repeats does not decide the outcome`(name: String) {
    let methods: [RPCMethod] = [.clientAllocationsSignal, .clientAllocationsRestart, .allocationsExec]
    for method in methods {
      for opening in ["No path to region \"", "RPC Error:: 500,Could not find task runner for task: "] {
        var failed = entry(method)
        failed.setOutcome(error: opening + name)
        #expect(failed.outcome == .failed && failed.reason.isEmpty)
      }
    }
  }

  @Test func `a blank body does not pass for a lost connection`() {
    var one = entry()
    one.setOutcome(status: 400, body: Array("EOF".utf8))
    #expect(one.outcome == .failed)
    one.setOutcome(status: 500, body: Array("rpc error: EOF".utf8))
    #expect(one.outcome == .unknown)
  }

  @Test func `an action is not recorded with a program that the caller has made up`() {
    #expect(entry(.allocationsExec, ["Action": "nomadd exec -new", "Cmd": ["ls"]]).object["program"] == "ls")
    #expect(entry(.allocationsExec, ["Action": "wipe", "Cmd": ["ls"]]).object["program"] == nil)
  }

  @Test func `a URL in the place of a program is recorded without its password`() {
    #expect(entry(.allocationsExec, ["Cmd": ["postgres://ada:hush@db"]]).object["program"] == "postgres")
  }

  @Test func `the line of a token names its roles`() {
    let created = entry(.aclUpsertTokens, [:]).answered(["Tokens": [["Roles": [["Name": "operators"]]]]])
    #expect(created.object["roles"] == "operators")
  }

  @Test func `a line says when, who, from where, what, to what and how it ended`() {
    #expect(
      entry(.jobDeregister, ["JobID": "a\nb", "Purge": true, "Region": "west"]).settled(.done).text
        == #"{"time":"2027-01-15T08:00:00Z","action":"Job.Deregister","object":{"namespace":"default","job":"a\nb","#
        + #""purge":true,"region":"west"},"outcome":"done","caller":"token","name":"ada","accessor":"a1","#
        + #""address":"127.0.0.1","via":"http"}"# + "\n")
  }

  @Test func `no line holds contents, arguments, errors or the caller's secret`() {
    var failed = entry(.variablesApply, ["Op": "set", "Var": ["Path": "db", "Items": ["password": "hush"]]])
    failed.setOutcome(error: "RPC Error:: 400,cannot read \"hush\"")
    let entries = [
      failed, entry(.allocationsExec, ["Cmd": ["PASSWORD=hush mysql", "-phush"]]),
      entry(.jobDeregister, ["JobID": .string(secret)]), entry(.aclLogin, ["LoginToken": "hush"]),
      entry(.aclDeleteTokens, ["AccessorIDs": ["0ther000-hush"]]).settled(.failed),
      entry(.aclUpsertTokens, [:]).answered(["Tokens": [["AccessorID": "a2", "SecretID": "hush"]]]),
    ]
    for entry in entries { #expect(!entry.text.contains("hush") && !entry.text.contains(secret), "\(entry.text)") }
    #expect(entries[0].object["variable"] == "db" && entries[5].object["accessor"] == "a2")
  }

  @Test func `a field that the handler does not read cannot pass for the object`() {
    let request: JSONObject = ["JobID": "decoy", "Namespace": "decoy", "Job": ["ID": "web", "id": "decoy"]]
    #expect(entry(.jobRegister, request).object == ["job": "web"])
    #expect(entry(.jobRegister, ["Job": ["id": "web"]]).object == ["job": "web"])
    let variable: JSONObject = ["Namespace": "own", "Var": ["Path": "db", "namespace": "decoy"]]
    #expect(entry(.variablesApply, variable).object == ["namespace": "own", "variable": "db"])
  }

  @Test func `a line stays short whatever the request names`() {
    let names = [JSONValue](repeating: .string(String(repeating: "n", count: 5000)), count: 100)
    let long = entry(.namespaceDeleteNamespaces, ["Namespaces": .array(names)])
    #expect(long.line.count < 4096 && long.object["namespace"]?.array?.last == "and 84 more")
  }

  @Test func `a check-and-set that changed nothing is not done`() {
    let variable = entry(.variablesApply, [:])
    #expect(["ok", "conflict"].map { variable.answered(["Result": $0]).outcome } == [.done, .failed])
    let scheduler = entry(.operatorSchedulerSetConfiguration, ["CAS": true])
    #expect([true, false].map { scheduler.answered(["Updated": $0]).outcome } == [.done, .failed])
  }

  @Test(arguments: [
    ("rpc error: the token lacks x: Permission denied", AuditEntry.Outcome.refused), ("No cluster leader", .failed),
    ("rpc error: rpc error: EOF", .unknown), ("leadership lost while committing log", .unknown),
    ("rpc error: failed to get conn: dial tcp: i/o timeout", .failed), ("unexpected EOF", .failed),
  ])
  func `an error after which the write may have happened is unknown`(error: String, outcome: AuditEntry.Outcome) {
    var one = entry()
    one.setOutcome(error: error)
    #expect(one.outcome == outcome)
  }
}

@Suite struct AuditLedgerTests {
  private var ledger = PendingAuditEntries<Int>()

  private mutating func outcomes() -> [AuditEntry.Outcome] { ledger.takeFinished().map(\.outcome) }

  @Test mutating func `a write whose caller has hung up gets its real outcome, or else unknown`() {
    for key in [1, 2] {
      ledger.begin(entry(), for: key, at: start.instant)
      ledger.abandon(key, awaiting: key + 10, at: start.instant)
    }
    ledger.end(11) { $0.setOutcome(.done) }
    #expect(outcomes() == [.done])
    ledger.expire(at: ledger.deadline)
    #expect(outcomes() == [.unknown])
    #expect(ledger.isEmpty && ledger.deadline == nil)
  }

  @Test mutating func `a session keeps the name that its token had when it was looked up`() {
    ledger.begin(entry(.allocationsExec, by: AuditActor(.unknown)), for: 1, at: start.instant)
    ledger.attribute("another secret", to: AuditActor(.token, name: "bob"))
    ledger.attribute(secret, to: ada)
    ledger.end(1) { $0.setOutcome(error: AuditEntry.interruptionPrefix + "Permission denied") }
    let finished = ledger.takeFinished()
    #expect(finished.map(\.actor) == [ada] && finished.map(\.priority) == [.change])
  }

  @Test mutating func `a session is recorded by its first answer, however that is cut`() {
    ledger.begin(entry(.allocationsExec), for: 1, at: start.instant)
    for byte in StreamChunk(error: .init(text: "Permission denied", code: 403)).packed { ledger.observe([byte], of: 1) }
    ledger.begin(entry(.allocationsExec), for: 2, at: start.instant)
    for _ in 0..<2 { ledger.observe(StreamChunk(payload: [1]).packed, of: 2) }
    #expect(outcomes() == [.refused, .done])
  }

  @Test mutating func `a silent session is recorded while it lasts, and again only if it has not started`() {
    for key in [1, 2] { ledger.begin(entry(.allocationsExec), for: key, at: start.instant) }
    ledger.expire(at: later(.seconds(3)).instant)
    #expect(outcomes() == [.open, .open])
    ledger.observe(StreamChunk(payload: [1]).packed, of: 1)
    ledger.observe(StreamChunk(error: .init(text: "No path to node")).packed, of: 2)
    #expect(outcomes() == [.failed])
  }

  @Test(arguments: ["Permission denied", "msgpack decode error"])
  mutating func `a session that may have run is neither refused nor failed`(cause: String) {
    let text = AuditEntry.interruptionPrefix + cause
    ledger.begin(entry(.allocationsExec), for: 1, at: start.instant)
    ledger.expire(at: later(.seconds(3)).instant)
    for key in [2, 3] { ledger.begin(entry(.allocationsExec), for: key, at: start.instant) }
    for key in [1, 2] { ledger.observe(StreamChunk(error: .init(text: text)).packed, of: key) }
    ledger.end(3) { $0.setOutcome(status: 403, body: Array(text.utf8)) }
    #expect(outcomes() == [.open, .unknown, .unknown])
  }

  @Test mutating func `an error after which a write may have happened is no failure`() {
    let errors: [(RPCMethod, String)] = [
      (.operatorSnapshotRestore, "failed to restore from snapshot: leadership lost before a majority had confirmed"),
      (.operatorSnapshotRestore, "failed to restore from snapshot: leadership lost; nothing was changed"),
      (.hostVolumeCreate, "HostVolume.Create error: rpc error: EOF"),
      (.hostVolumeCreate, "HostVolume.Create error: no such plugin"),
    ]
    for (method, text) in errors {
      ledger.begin(entry(method), for: 1, at: start.instant)
      ledger.end(1) { $0.setOutcome(error: text) }
    }
    #expect(outcomes() == [.unknown, .failed, .unknown, .failed])
  }

  @Test mutating func `callers that hang up cannot make it grow`() {
    for key in 0..<5000 {
      ledger.begin(entry(), for: key, at: start.instant)
      ledger.abandon(key, awaiting: key, at: start.instant)
    }
    #expect(outcomes().count == 5000 - 4096)
  }
}

@Suite struct AuditQueueTests {
  private var queue = AuditQueue()

  private mutating func take(at now: Moment, failure: String? = nil) -> [String] {
    guard let lines = queue.takeBatch(at: now)?.lines else { return [] }
    queue.finishWrite(except: failure == nil ? [] : lines, failure: failure, at: now.instant)
    return lines.map { String(decoding: $0.bytes, as: UTF8.self) }
  }

  @Test mutating func `a stranger's flood is counted, and silences neither others nor a change`() throws {
    let stranger = AuditActor(.anonymous)
    let flood = entry(by: stranger).settled(.refused)
    for _ in 0..<1000 { queue.add(flood, at: start) }
    queue.add(entry(by: stranger, from: try #require(IPAddress("10.0.0.9"))).settled(.refused), at: start)
    queue.add(entry().settled(.done), at: start)
    let lines = take(at: start)
    #expect(lines.count == 302 && lines[300].contains("10.0.0.9") && lines[301].contains("ada"))
    #expect(queue.deadline == later(.minutes(1)).instant && queue.lostCount == 0)
    let notices = take(at: later(.minutes(1)))
    #expect(notices.count == 1 && notices[0].contains(#"{"attempts_of_strangers":700}"#))
  }

  @Test func `an exec whose caller has hung up is kept like a change`() {
    let exec = entry(.allocationsExec)
    #expect(exec.outcome == .unknown && exec.priority == .change)
    #expect(exec.settled(.refused).priority == .attempt)
    let withoutACLs = entry(.allocationsExec, by: AuditActor(.unchecked))
    #expect(withoutACLs.priority == .change && withoutACLs.settled(.open).priority == .change)
    #expect(withoutACLs.settled(.refused).priority == .unauthenticatedAttempt)
    #expect(entry(.allocationsExec, by: AuditActor(.anonymous)).priority == .unauthenticatedAttempt)
  }

  @Test mutating func `lines wait for a disk that fails, up to a limit, and the loss is recorded`() {
    let large = entry(
      .evalDelete, ["EvalIDs": .array((0..<16).map { _ in .string(String(repeating: "e", count: 200)) })])
    let attempt = large.settled(.refused)
    for _ in 0..<700 { queue.add(attempt, at: start) }
    queue.add(entry().settled(.done), at: start)
    let tried = take(at: start, failure: "no space")
    #expect(queue.failure == "no space" && queue.lostCount == 701 - tried.count && queue.lostCount > 0)
    let early = take(at: later(.seconds(1)))
    let again = take(at: later(.seconds(2)))
    #expect(early.isEmpty && again == tried && again.last?.contains("done") == true && queue.failure == nil)
    let notices = take(at: later(.minutes(1)))
    #expect(notices.first?.contains("\"attempts\":\(queue.lostCount)") == true)
  }

  @Test mutating func `a disk that does not answer is a failure`() {
    _ = queue.takeBatch(at: start)
    let noticed = [29, 30, 31].map { queue.detectStall(at: later(.seconds($0)).instant) }
    #expect(noticed == [false, true, false] && queue.failure != nil)
  }
}
