import Base
import JSON
import RPC
import Templates
import Wire
import Workload

/// A repeated query for a task's templates. Not shared between tasks, because each uses its own identity.
struct TemplateWatch: Sendable {
  struct Key: Hashable, Comparable {
    let task: TaskID
    let query: TemplateQuery

    static func < (a: Key, b: Key) -> Bool { (a.task, a.query) < (b.task, b.query) }
  }

  let owner: JobKey
  /// Among watches that became due together, the older goes first.
  let number: UInt64
  var call: CallID?
  var address: SocketAddress?
  var index: UInt64 = 0
  /// Nil while a call is in flight, or if the answer never expires.
  var nextAt: Instant?
  /// It is due, and waits for another call to end.
  var isHeld = false
  /// The server may hold its call.
  var isBlocking = false
  /// The time between an answer and the next call.
  var pause = Self.spacing
  var backoff: Backoff
  var failures = 0

  var deadline: Instant? { isHeld ? nil : nextAt }

  /// How often the shell must hear that a Consul query is still wanted.
  static let renewal = Interval.minutes(1)
  static let spacing = Interval.milliseconds(100)
  /// For one job on this node.
  static let maximumCount = 4096
  /// Jobs get equal shares of the blocking calls. Their other watches poll, so that no watch is ever left out.
  static let maximumBlocking = 384
  /// Calls that are answered at once, of all jobs and of one.
  static let maximumBrief = 96
  static let maximumBriefOfJob = 16

  /// A job polls at most a hundred times a second.
  static func pollInterval(watches: Int) -> Interval { max(.seconds(2), .milliseconds(10) * watches) }
}

/// What watches use, for one job or for all.
private struct WatchUse {
  var watches = 0
  var blocking = 0
  var brief = 0

  mutating func add(_ watch: TemplateWatch) {
    watches += 1
    addCall(of: watch)
  }

  mutating func addCall(of watch: TemplateWatch) {
    guard watch.call != nil else { return }
    if watch.isBlocking { blocking += 1 } else { brief += 1 }
  }
}

extension ClientMachine {
  mutating func updateWatches(at now: Instant, effects: inout Effects) {
    if allocationTable.haveQueriesChanged { matchWatchesToQueries(at: now, effects: &effects) }
    var (jobs, total) = ([JobKey: WatchUse](), WatchUse())
    var due: [(since: Instant, number: UInt64, key: TemplateWatch.Key)] = []
    for (key, watch) in watches {
      if let since = watch.nextAt, since <= now { due.append((since, watch.number, key)) }
    }
    guard !due.isEmpty else { return }
    for watch in watches.values {
      jobs[watch.owner, default: WatchUse()].add(watch)
      total.add(watch)
    }
    let (share, registering) = (max(1, TemplateWatch.maximumBlocking / (jobs.count + 1)), registeringAllocations)
    for (_, _, key) in due.sorted(by: { ($0.since, $0.number) < ($1.since, $1.number) }) {
      guard var watch = watches[key], let own = jobs[watch.owner] else { continue }
      let (isFirst, wasHeld) = (watch.index == 0, watch.isHeld)
      watch.isBlocking = !isFirst && own.blocking < share && total.blocking < TemplateWatch.maximumBlocking
      let hasRoom = own.brief < TemplateWatch.maximumBriefOfJob && total.brief < TemplateWatch.maximumBrief
      // Of members that start together and look for each other, at least the later one then finds the earlier one.
      let awaitsOwn =
        isFirst && [.service, .services].contains(key.query.kind) && registering.contains(key.task.allocation)
      watch.isHeld = !key.query.isLocal && (awaitsOwn || !(watch.isBlocking || hasRoom))
      if watch.isHeld, wasHeld { continue }
      let isPolling = key.query.isLocal || !(isFirst || watch.isBlocking)
      watch.pause = isPolling ? TemplateWatch.pollInterval(watches: own.watches) : TemplateWatch.spacing
      if !watch.isHeld { start(&watch, key, at: now, effects: &effects) }
      watches[key] = watch
      jobs[watch.owner]?.addCall(of: watch)
      total.addCall(of: watch)
    }
  }

  private mutating func matchWatchesToQueries(at now: Instant, effects: inout Effects) {
    allocationTable.haveQueriesChanged = false
    var wanted: Set<TemplateWatch.Key> = []
    for machine in allocationTable.machines.values {
      for (name, templates) in machine.templates {
        let task = TaskID(allocation: machine.id, task: name)
        for query in templates.queries { wanted.insert(TemplateWatch.Key(task: task, query: query)) }
      }
    }
    for key in watches.keys.filter({ !wanted.contains($0) }).sorted() {
      if let call = watches.removeValue(forKey: key)?.call { rpc.cancel(call, at: now, effects: &effects) }
    }
    var counts = watches.values.reduce(into: [JobKey: Int]()) { $0[$1.owner, default: 0] += 1 }
    for key in wanted.subtracting(watches.keys).sorted() { addWatch(key, &counts, at: now) }
  }

  private mutating func addWatch(_ key: TemplateWatch.Key, _ counts: inout [JobKey: Int], at now: Instant) {
    guard let machine = allocationTable.machines[key.task.allocation] else { return }
    guard counts[machine.owner] ?? 0 < TemplateWatch.maximumCount else {
      let text = "a job can watch at most \(TemplateWatch.maximumCount) variables, services and files on one node"
      return failTemplates(of: key.task, text, at: now)
    }
    counts[machine.owner, default: 0] += 1
    watchCount += 1
    let rules = allocationTable.host.rules.templates
    var watch = TemplateWatch(
      owner: machine.owner, number: watchCount, nextAt: now,
      backoff: Backoff(minimum: rules.backoffMin, maximum: rules.backoffMax))
    // A new token could restart the task, so one from before an agent restart is kept until its renewal is due.
    if key.query.kind == .identity, let token = machine.token(for: key.query, of: key.task.task) {
      watch.nextAt = NamedIdentity.timeToRenewal(of: token, at: moment(at: now).wall).map { now + $0 }
    }
    watches[key] = watch
  }

  private mutating func failTemplates(of task: TaskID, _ text: String, at now: Instant) {
    allocationTable.change(task.allocation) { $0.templates[task.task]?.failure = text }
    renderAt = now
  }

  private mutating func start(
    _ watch: inout TemplateWatch, _ key: TemplateWatch.Key, at now: Instant, effects: inout Effects
  ) {
    let rules = allocationTable.host.rules.templates
    if key.query.isLocal {
      watch.nextAt = now + (key.query.kind == .file ? watch.pause : TemplateWatch.renewal)
      let isOnHost = key.query.isHostFile && !rules.isSandboxed
      return emit(.task(.hook(key.task, isOnHost ? .readHostFile(key.query) : .answer(key.query))))
    }
    watch.nextAt = now + .seconds(1)
    guard let address = servers.first else { return }
    let query = key.query
    // Only the leader is asked: a server that lags behind could restart a task with an old value.
    var options = QueryOptions(region: query.region, allowStale: false)
    options.namespace = query.namespace
    options.authToken = allocationTable.machines[key.task.allocation]?.identity(of: key.task.task) ?? ""
    options.minimumQueryIndex = watch.isBlocking ? watch.index : 0
    options.maximumQueryTime = rules.queryWait
    if query.kind == .identity { (options.region, options.authToken) = (allocationTable.host.region, token) }
    if query.kind == .variables { options.prefix = query.name }
    let (method, fields): (String, [(String, String)]) =
      switch query.kind {
      case .identity: ("Alloc.SignIdentities", [])
      case .file, .addresses, .consul: preconditionFailure("the shell answers local queries")
      case .variable: ("Variables.Read", [("Path", query.name)])
      case .variables: ("Variables.List", [])
      case .service: ("ServiceRegistration.GetService", [("ServiceName", query.name), ("Choose", query.choice)])
      case .services: ("ServiceRegistration.List", [])
      }
    watch.nextAt = nil
    watch.address = address
    let deadline = now + (watch.isBlocking ? rules.queryWait + rules.queryWait / 16 : .zero) + .seconds(15)
    watch.call = rpc.call(named: method, to: address, deadline: deadline, at: now, effects: &effects) { bytes in
      bytes.packMapHeader(options.fieldCount + fields.count + (query.kind == .identity ? 1 : 0))
      if query.kind == .identity { NamedIdentity.packRequest(for: query.name, of: key.task, into: &bytes) }
      for (name, text) in fields {
        bytes.pack(name)
        bytes.pack(text)
      }
      options.encodeFields(into: &bytes)
    }
  }

  mutating func finishWatch(_ key: TemplateWatch.Key, _ answer: Answer, at now: Instant, effects: inout Effects) {
    guard var watch = watches[key] else { return }
    let result: Result<JSONValue, TaskFailure>
    do throws(TaskFailure) {
      let reply = try Self.decode(answer)
      if key.query.kind == .identity {
        let token = try NamedIdentity.token(in: reply)
        result = .success(.string(token))
        watch.nextAt = NamedIdentity.timeToRenewal(of: token).map { now + $0 }
      } else {
        result = .success((reply.members["Data"] ?? reply["Services"]).json)
        watch.index = UInt64(max(1, reply["Index"].int64 ?? 1))
        watch.nextAt = now + watch.pause
      }
      watch.backoff.reset()
      watch.failures = 0
    } catch {
      result = .failure(error)
      watch.index = 0
      watch.failures += 1
      if watch.failures > allocationTable.host.rules.templates.attempts ?? .max {
        failTemplates(of: key.task, "\(key.query): \(error.text)", at: now)
      }
      watch.nextAt = now + watch.backoff.next(using: &effects.random)
      effects.log.logSparingly(
        .warn, Self.logModule, "error querying for a template", ["query": "\(key.query)", "error": error.text], at: now)
    }
    watch.call = nil
    watches[key] = watch
    allocationTable.change(key.task.allocation) { $0.handle(result, to: key.query, of: key.task.task) }
    // Answers that arrive together are rendered together.
    renderAt = now
  }

  private static func decode(_ answer: Answer) throws(TaskFailure) -> DriverValue {
    guard case .reply(let bytes) = answer else { throw TaskFailure(.setup, answer.errorText) }
    var reader = MessagePackReader(bytes.bytes)
    do throws(WireError) { return try DriverValue(&reader) } catch {
      throw TaskFailure(.setup, "cannot decode answer: \(error)")
    }
  }
}

extension AllocationMachine {
  /// The token that the servers signed for a task. Without one, queries are anonymous; they never use the node secret.
  fileprivate func identity(of task: String) -> String? {
    let fields = allocation.fields
    guard let range = fields.range(of: "SignedIdentities") else { return nil }
    let bytes = fields.bytes
    var reader = MessagePackReader(bytes.bytes(range))
    return (try? DriverValue(&reader))?[task].string
  }
}

extension DriverValue {
  fileprivate var json: JSONValue {
    switch self {
    case .null: .null
    case .bool(let flag): .bool(flag)
    case .integer(let number): .integer(number)
    case .number(let number): .number(number)
    case .text(let text): .string(text)
    case .list(let list): .array(list.map(\.json))
    case .map(let map): .object(JSONObject(members: map.map { .init(name: $0.name, value: $0.value.json) }))
    }
  }
}
