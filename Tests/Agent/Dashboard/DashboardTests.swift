import API
import Base
import Diagnostics
import HTTP
import History
import JSON
import Testing
import Wire
import Workload

@testable import Dashboard

/// A dashboard whose servers and viewers are played by the test.
private struct Stage {
  var machine = DashboardMachine(APISettings(region: "global", isServer: false, isClient: true))
  var now = Moment(instant: .start + .hours(1), wall: WallTime(unixNanoseconds: 1_800_000_000_000_000_000))
  /// Not answered or cancelled yet.
  var calls: [(ticket: DashboardTicket, method: RPCMethod)] = []
  /// By viewer, without `hello` and `alive`.
  var messages: [UInt64: [JSONObject]] = [:]
  var refusals: [UInt64: Int] = [:]

  mutating func watch(_ viewer: UInt64, token: String = "") {
    var options = QueryOptions(region: "global")
    options.authToken = token
    let id = HTTPRequestID(connection: ConnectionID(number: viewer), sequence: 0)
    machine.handleRequest(id, APIWatch(subject: .overview(isLive: true), options: options), .plain, at: now)
    settle()
  }

  mutating func settle() {
    while case let directives = machine.takeDirectives(), !directives.isEmpty {
      for directive in directives {
        switch directive {
        case .call(let ticket, let method, _), .open(let ticket, let method, _): calls.append((ticket, method))
        case .cancel(let ticket): calls.removeAll { $0.ticket == ticket }
        case .work(let work): machine.handleFinished(work.carryOut(), at: now)
        case .refuse(let id, let failure): refusals[id.connection.number] = failure.httpStatus
        case .send(let id, let json), .respond(let id, let json):
          guard let message = (try? JSONValue(parsing: json))?.object, message["Overview"] != nil else { continue }
          messages[id.connection.number, default: []].append(message)
        case .pause: break
        }
      }
    }
  }

  mutating func wait(_ time: Interval) {
    let end = now.instant + time
    while now.instant < end {
      let next = max(now.instant, min(end, machine.deadline ?? end))
      now = Moment(
        instant: next, wall: WallTime(unixNanoseconds: now.wall.unixNanoseconds + (next - now.instant).nanoseconds))
      if machine.deadline == next { machine.handleTimeout(at: now) }
      settle()
    }
  }

  /// Answers the oldest call, and lets a second pass.
  mutating func answer(_ result: Result<[UInt8], APIFailure>) {
    machine.handleAnswer(calls.removeFirst().ticket, result, at: now)
    settle()
    wait(.seconds(1))
  }

  mutating func answer(jobs: [String], _ change: (inout Overview) -> Void = { _ in }) {
    var overview = Overview()
    overview.jobs = jobs.map { id in
      var row = Overview.JobRow()
      (row.id, row.namespace) = (id, "default")
      return row
    }
    overview.index = 7
    change(&overview)
    answer(.success(EncodedFields("Overview", overview).packed))
  }

  /// Each message as its type, its jobs, and those that are gone.
  func told(_ viewer: UInt64) -> [String] {
    (messages[viewer] ?? []).map { message in
      let jobs = (message["Overview"]?.object?["Jobs"]?.array ?? []).compactMap { $0.object?["ID"]?.string }
      let gone = (message["GoneJobs"]?.array ?? []).compactMap(\.string).map { "-" + $0 }
      return ([message["Type"]?.string ?? ""] + jobs + gone).joined(separator: " ")
    }
  }

  func last(_ viewer: UInt64, _ member: String) -> JSONValue? { messages[viewer]?.last?["Overview"]?.object?[member] }
}

@Suite struct DashboardTests {
  private var stage = Stage()

  @Test mutating func `viewers with one token share one query, and get only what differs`() {
    for viewer: UInt64 in 1...3 { stage.watch(viewer) }
    #expect(stage.calls.count == 1)
    for jobs in [["a", "b"], ["a", "b"], ["b", "c"]] { stage.answer(jobs: jobs) }
    stage.watch(4)
    #expect(stage.told(3) == ["overview a b", "change c -a@default"] && stage.told(4) == ["overview b c"])
    stage.watch(5, token: "other")
    #expect(stage.calls.count == 2 && stage.told(5) == [])
  }

  @Test mutating func `a slow viewer gets nothing, and then everything at once`() {
    stage.watch(1)
    stage.answer(jobs: ["a"])
    stage.machine.handleBacklog(of: ConnectionID(number: 1), isFull: true, at: stage.now)
    for jobs in [["b"], ["c"]] { stage.answer(jobs: jobs) }
    stage.machine.handleBacklog(of: ConnectionID(number: 1), isFull: false, at: stage.now)
    stage.settle()
    #expect(stage.told(1) == ["overview a", "overview c"])
  }

  @Test mutating func `silent servers leave the last state with its age`() {
    stage.watch(1)
    let then = stage.now.wall.unixMilliseconds
    stage.answer(jobs: ["a"])
    stage.wait(.seconds(10))
    #expect(stage.last(1, "Cluster")?.object?["State"] == "unreachable" && stage.last(1, "AsOf")?.integer == then)
    stage.answer(jobs: []) { ($0.index, $0.cluster.state) = (0, .leaderless) }
    stage.answer(jobs: ["a"])
    #expect(stage.told(1) == ["overview a", "change", "change", "change"] && stage.last(1, "AsOf")?.integer == 0)
  }

  @Test mutating func `it ends with its token, even if no server says so`() {
    stage.watch(1, token: "revoked")
    stage.answer(.failure(APIFailure(rpcError: "rpc error: Permission denied")))
    stage.watch(2, token: "brief")
    let end = stage.now.wall.unixMilliseconds + 30_000
    stage.answer(jobs: []) { $0.grants.expiresAt = end }
    stage.wait(.seconds(25))
    #expect(stage.refusals == [1: 403])
    stage.wait(.seconds(10))
    #expect(stage.refusals == [1: 403, 2: 403] && stage.calls.isEmpty && !stage.machine.hasViewers)
  }

  @Test mutating func `what was kept for a token is not shown before the servers have checked it again`() {
    stage.watch(1, token: "revoked")
    stage.answer(jobs: ["secret"])
    // The viewer leaves while the next answer is being decoded.
    stage.machine.handleAnswer(
      stage.calls.removeFirst().ticket, .success(EncodedFields("Overview", Overview()).packed), at: stage.now)
    stage.machine.handleAbandoned(HTTPRequestID(connection: ConnectionID(number: 1), sequence: 0), at: stage.now)
    stage.settle()
    stage.wait(.minutes(1))
    stage.watch(2, token: "revoked")
    stage.answer(.failure(.init("Permission denied")))
    #expect(stage.told(2) == [] && stage.refusals == [2: 403])
  }

  @Test mutating func `a large state is asked for less often`() {
    stage.watch(1)
    stage.answer(jobs: []) { $0.scanCost = 1_000_000 }
    #expect(stage.calls.isEmpty)
    stage.wait(.seconds(3))
    #expect(stage.calls.count == 1)
  }

  @Test mutating func `servers that do not know the method are asked for their lists`() {
    stage.watch(1)
    stage.answer(.failure(APIFailure(rpcError: "rpc error: rpc: can't find service Nomadd.Overview")))
    #expect(stage.calls.map(\.method).contains(.allocationList))
  }

  @Test mutating func `logs wait for a leader, but not for an unknown region`() {
    let id = HTTPRequestID(connection: ConnectionID(number: 1), sequence: 0)
    let watch = APIWatch(subject: .logs(APIWatch.Logs(job: "a")), options: QueryOptions(region: "other"))
    stage.machine.handleRequest(id, watch, .plain, at: stage.now)
    stage.settle()
    stage.answer(.failure(APIFailure(rpcError: "No cluster leader")))
    stage.wait(.seconds(2))
    #expect(stage.refusals.isEmpty)
    stage.answer(.failure(APIFailure(rpcError: "No path to region")))
    #expect(stage.refusals[1] != nil)
  }

  @Test mutating func `one address cannot have more than its share`() {
    let share = UInt64(DashboardMachine.sessionsMax / 4)
    for viewer in 0...share { stage.watch(viewer, token: "\(viewer)") }
    #expect(Array(stage.refusals.keys) == [share])
  }

  @Test mutating func `a flood of output waits for later turns, with its stream paused`() {
    stage.watch(1)
    let ticket = stage.calls[0].ticket
    func pauses() -> [Bool] {
      stage.machine.takeDirectives().compactMap { if case .pause(ticket, let isPaused) = $0 { isPaused } else { nil } }
    }
    let piece = [UInt8](repeating: 0, count: DashboardMachine.bytesPerTurn)
    for _ in 0..<3 { stage.machine.handleStream(ticket, piece, at: stage.now) }
    var seen = [pauses()]
    for _ in 0..<2 {
      #expect(stage.machine.deadline == stage.now.instant)
      stage.machine.handleTimeout(at: stage.now)
      seen.append(pauses())
    }
    #expect(seen == [[true], [], [false]] && stage.machine.deadline != stage.now.instant)
  }

  @Test func `output becomes lines, whatever its pieces`() {
    var port = DashboardOutbox(APISettings(region: "global", isServer: true, isClient: false))
    let owner = SessionOwner(number: 1, host: .loopback)
    var stream = LogStream(TailRequest(tail: 8), QueryOptions(), for: owner, &port)
    let long = String(repeating: "x", count: LogStream.lineBytesMax)
    let bytes = ["ut\none\r\nt", "wo\n" + long + "y"].flatMap { StreamChunk(payload: Array($0.utf8)).packed }
    let lines =
      stream.take(.bytes(Array(bytes[..<5]))) + stream.take(.bytes(Array(bytes[5...]))) + stream.take(.end(nil))
    #expect(lines.map(\.text) == ["one", "two", long, "y"])
    #expect(LastWords.plain("\u{1B}[1;31mfatal\u{1B}[0m:\tno\u{7}") == "fatal: no")
    #expect(LastWords.plain("\u{1B}]0;title\u{7}see \u{1B}]8;;http://x\u{1B}\\this\u{202E}") == "see this")
  }

  @Test func `many small chunks arrive at once, and the last is incomplete`() {
    var port = DashboardOutbox(APISettings(region: "global", isServer: true, isClient: false))
    let owner = SessionOwner(number: 1, host: .loopback)
    var stream = LogStream(TailRequest(), QueryOptions(), for: owner, &port)
    let chunk = StreamChunk(payload: Array("a\n".utf8)).packed
    let bytes = Array(repeatElement(chunk, count: 20_000).joined())
    let first = stream.take(.bytes(Array(bytes.dropLast())))
    let last = stream.take(.bytes(Array(bytes.suffix(1))))
    #expect(first.count == 19_999)
    #expect(last.map(\.text) == ["a"])
  }

  @Test func `a line has the time of its first byte, and a stream that is opened again repeats nothing`() {
    var port = DashboardOutbox(APISettings(region: "global", isServer: true, isClient: false))
    let owner = SessionOwner(number: 1, host: .loopback)
    var output = TimedOutput()
    output.text = Array("ut\none\ntwo\n".utf8)
    output.times = [OutputTime(offset: 0, time: 10), OutputTime(offset: 5, time: 20)]
    output.offset = 100
    output.hasOlderOutput = true
    for (known, wanted): (Int64, [String]) in [(0, ["10 one", "20 two"]), (107, ["20 two"]), (111, [])] {
      var stream = LogStream(TailRequest(tail: 11), QueryOptions(), for: owner, &port)
      stream.position = (0, known)
      let lines = stream.take(.bytes(StreamChunk(payload: output.payload).packed))
      #expect(lines.map { "\($0.time) \($0.text)" } == wanted)
      #expect(stream.hasOlderOutput == (known == 0))
    }
  }

  @Test(arguments: [(65_536, 8192), (80_000, 10_000), (100_000, 12_499)])
  func `a long tail loses its first line only if the log is longer`(bytes: Int, count: Int) {
    var port = DashboardOutbox(APISettings(region: "global", isServer: true, isClient: false))
    let owner = SessionOwner(number: 1, host: .loopback)
    var stream = LogStream(TailRequest(tail: 100_000), QueryOptions(), for: owner, &port)
    let text = Array(String(repeating: "1234567\n", count: bytes / 8).utf8)
    let pieces = [text[..<65_536], text[65_536...]].flatMap { StreamChunk(payload: Array($0)).packed }
    #expect((stream.take(.bytes(pieces)) + stream.take(.end(nil))).count == count)
  }
}
