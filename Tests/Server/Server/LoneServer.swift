import Base
import Crypto
import JSON
import JobRules
import Metrics
import Raft
import Region
import State
import Synchronization
import Testing
import Wire

@testable import Server

/// A single-server cluster whose disk and planner respond immediately; the test controls its clock.
final class LoneServer {
  /// Generating a key takes longer than most tests, so all servers begin with this one.
  private static let firstSigningKey = RSAKey.generate()

  private(set) var machine: ServerMachine
  private(set) var now = Moment(
    instant: .start + .seconds(1), wall: WallTime(unixNanoseconds: 1_800_000_000_000_000_000))
  private var effects = Effects(seed: 1, logLevelMin: .error)
  private let disk = MemoryLog()
  private var answers: [UInt64: Result<[UInt8], RPCErrorMessage>] = [:]
  private var nextCall: UInt64 = 1
  /// What there is outside the cluster; anything else is empty.
  var lookups: [Lookup: [UInt8]] = [:]
  /// Answers for an OIDC provider. Without one, exchanges wait in `heldExchanges`.
  var provider: CodeExchange.Send?
  var heldExchanges: [CodeExchange] = []
  /// What Consul has been sent, and its answer if it refuses.
  private(set) var consulEntries: [JSONValue] = []
  var consulRefusal: String?
  private(set) var streamed: [UInt8] = []
  /// The lists that have begun to come in pieces. Nobody reads them.
  private(set) var stalledLists: [LocalStreamID] = []
  /// How many reads were handed to a worker thread.
  private(set) var listsOffLoop = 0
  /// For requests that name none.
  var defaultToken = ""
  /// Work on the backup directory never returns.
  var isBackupDirectoryHung = false

  /// While it is not nil, the planner's work waits here.
  private var heldPlans: [ServerWork]?
  private var heldDrafts: [ServerWork]?

  init(adjust: (inout ServerConfiguration) -> Void = { _ in }) throws {
    var region = RegionConfiguration(
      name: "global", serverName: "alone", datacenter: "dc1", id: "6e6f6d61-642d-4265-8e63-ffffffffffff",
      build: "1.6.0", gossipAdvertise: SocketAddress(.loopback, port: 4648),
      rpcAdvertise: SocketAddress(.loopback, port: 4647))
    region.bootstrapExpect = 1
    var configuration = ServerConfiguration(region: region)
    let unusedKey = Mutex(Self.firstSigningKey)
    configuration.makeSigningKey = { unusedKey.withLock { $0.take() } ?? RSAKey.generate() }
    adjust(&configuration)
    machine = try ServerMachine(
      configuration: configuration, restoring: ServerRestoredState(), reader: disk, at: now,
      effects: &effects)
    settle()
    let limit = now.instant + .seconds(100)
    while machine.state.cluster == nil, now.instant < limit { pass(.milliseconds(100)) }
    let cluster = machine.state.cluster
    try #require(cluster != nil)
  }

  var state: StateStore { machine.state }

  func pass(_ time: Interval) {
    let end = now.instant + time
    while let due = machine.deadline, due <= end {
      advance(to: max(due, now.instant))
      machine.handleTimeout(at: now, effects: &effects)
      settle()
    }
    advance(to: end)
  }

  /// The planner is busy until `body` returns, so evaluations queue up.
  func withBusyPlanner(_ body: () throws -> Void) rethrows {
    heldPlans = []
    try body()
    for work in heldPlans.take() ?? [] { carryOut(.work(work)) }
    settle()
  }

  /// Within `withBusyPlanner`: proposes the plans that wait, and leaves the disk where it is.
  func proposeHeldPlans() {
    for work in heldPlans.take() ?? [] { carryOut(.work(work)) }
  }

  /// Large jobs are drafted from the state of their time, but finish only when `body` returns.
  func withSlowDrafts<Result>(_ body: () throws -> Result) rethrows -> Result {
    heldDrafts = []
    let result = try body()
    for work in heldDrafts.take() ?? [] { carryOut(.work(work)) }
    return result
  }

  func metrics() -> String {
    var metrics = Metrics(at: now.instant)
    let reportWork = machine.report(into: &metrics, withDispatchedJobs: true)
    reportWork(&metrics)
    return metrics.prometheusText()
  }

  /// Time passes without any timer firing, as on a suspended machine.
  func sleep(_ time: Interval) { advance(to: now.instant + time) }

  /// Sets the wall clock, while no time passes.
  func stepClock(by step: Interval) {
    now = Moment(instant: now.instant, wall: WallTime(unixNanoseconds: now.wall.unixNanoseconds + step.nanoseconds))
  }

  private func advance(to instant: Instant) {
    let wall = WallTime(unixNanoseconds: now.wall.unixNanoseconds + (instant - now.instant).nanoseconds)
    now = Moment(instant: instant, wall: wall)
  }

  /// The answer to an RPC whose request has these fields.
  func call(_ method: RPCMethod, _ fields: JSONObject) throws -> JSONObject { try answer(to: send(method, fields)) }

  /// The answers to RPCs that all arrive before the disk has finished a write.
  func together(_ calls: [(RPCMethod, JSONObject)]) -> [Result<JSONObject, any Error>] {
    calls.map { send($0.0, $0.1) }.map { id in Result { try answer(to: id) } }
  }

  /// Makes a call, and leaves the disk and the planner where they are.
  func send(_ method: RPCMethod, _ fields: JSONObject, from host: IPAddress = .loopback) -> UInt64 {
    send(method, body: encode(fields), from: host)
  }

  func send(_ method: RPCMethod, body: [UInt8], from host: IPAddress = .loopback) -> UInt64 {
    let id = nextCall
    nextCall += 1
    machine.call(LocalCallID(number: id, host: host), method.name, body, at: now, effects: &effects)
    return id
  }

  func encode(_ fields: JSONObject) -> [UInt8] {
    var (fields, body) = (fields, [UInt8]())
    let defaults: JSONObject = ["Region": "global", "Namespace": "default", "AuthToken": .string(defaultToken)]
    fields.members += defaults.members.filter { fields[$0.name] == nil }
    fields.packJob(into: &body)
    return body
  }

  /// The encoded reply; nil if there is none within a second.
  func reply(to id: UInt64) throws -> [UInt8]? { try outcome(of: id)?.get() }

  private func outcome(of id: UInt64) -> Result<[UInt8], RPCErrorMessage>? {
    settle()
    for _ in 0..<100 where answers[id] == nil { pass(.milliseconds(10)) }
    return answers.removeValue(forKey: id)
  }

  func answer(to id: UInt64) throws -> JSONObject {
    let answer = outcome(of: id)
    switch try #require(answer) {
    case .success(let bytes):
      var reader = MessagePackReader(bytes.bytes)
      return try JSONObject(encodedJob: &reader)
    case .failure(let error): throw error
    }
  }

  func drive(_ body: (inout ServerMachine, Moment, inout Effects) -> Void) {
    body(&machine, now, &effects)
    settle()
  }

  private func settle() {
    while true {
      let events = machine.takeEvents()
      for event in events { carryOut(event) }
      let directives = machine.takeStorage()
      for directive in directives { disk.carryOut(directive) }
      for directive in directives {
        machine.storageCompleted(directive.ticket, .done, at: now, effects: &effects)
      }
      if events.isEmpty, directives.isEmpty { break }
    }
    effects.outbox.removeAll()
    effects.log.drain { _ in }
  }

  func failLookup(_ lookup: Lookup) {
    machine.lookedUp(lookup, .failure(RPCErrorMessage("unreachable")), at: now, effects: &effects)
  }

  private func carryOut(_ event: ServerEvent) {
    switch event {
    case .answered(let id, let result): answers[id.number] = result
    case .work(let work) where work.name == "plan" && heldPlans != nil: heldPlans?.append(work)
    case .work(let work) where work.name == "draft" && heldDrafts != nil: heldDrafts?.append(work)
    case .work(let work) where work.name == "backup" && isBackupDirectoryHung: break
    case .work(let work):
      if work.name == "list" { listsOffLoop += 1 }
      machine.finished(work.carryOut(), at: now, effects: &effects)
    case .lookUp(.exchange(let exchange)):
      guard let provider else { return heldExchanges.append(exchange) }
      machine.lookedUp(.exchange(exchange), exchange.perform(provider), at: now, effects: &effects)
    case .lookUp(.gateways(let entries)):
      consulEntries += entries.bodies
      let answer: Lookup.Answer = consulRefusal.map { .failure(RPCErrorMessage($0)) } ?? .success([])
      machine.lookedUp(.gateways(entries), answer, at: now, effects: &effects)
    case .lookUp(let lookup): machine.lookedUp(lookup, .success(lookups[lookup] ?? []), at: now, effects: &effects)
    case .encodeEvents(let work): machine.eventsEncoded(work.carryOut { $0 }, at: now, effects: &effects)
    case .answeredInChunks(_, let stream):
      stalledLists.append(stream)
      machine.pauseStream(stream, true, at: now, effects: &effects)
    case .streamBytes(_, let bytes): streamed += bytes
    case .region(.persistBootstrap):
      machine.withRegion(at: now, effects: &effects) { region, _ in region.bootstrapPersisted() }
    default: break
    }
  }
}

private final class MemoryLog: LogReader {
  private var entries: [LogEntry] = []

  func carryOut(_ directive: StorageDirective) {
    guard case .write(_, let change) = directive else { return }
    if let cut = change.truncateFrom { entries.removeAll { $0.index >= cut } }
    entries += change.append
  }

  func entries(in range: ClosedRange<LogIndex>, byteCountMax: Int) -> [LogEntry] {
    entries.filter { range.contains($0.index) }
  }

  func term(at index: LogIndex) -> Term? { entries.first { $0.index == index }?.term }
}
