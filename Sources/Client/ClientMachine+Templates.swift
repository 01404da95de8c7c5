import Base
import JSON
import RPC
import Templates
import Wire
import Workload

/// A blocking query for a task's templates. Not shared between tasks, because each uses its own identity.
struct TemplateWatch: Sendable {
  struct Key: Hashable, Comparable {
    let task: TaskID
    let query: TemplateQuery

    static func < (a: Key, b: Key) -> Bool { (a.task, a.query) < (b.task, b.query) }
  }

  var call: CallID?
  var address: SocketAddress?
  var index: UInt64 = 0
  /// Nil while a call is in flight, or if the answer never expires.
  var nextAt: Instant?
  var backoff = Backoff(minimum: .milliseconds(250), maximum: .seconds(15))

  static let wait = Interval.minutes(1)
  static let spacing = Interval.milliseconds(100)
  /// Half of a session's streams, so that heartbeats always get one. Further queries wait for a free slot.
  static let maximumCount = 2048
}

extension ClientMachine {
  mutating func updateWatches(at now: Instant, effects: inout Effects) {
    var wanted: Set<TemplateWatch.Key> = []
    for machine in keeper.machines.values {
      for (name, templates) in machine.templates {
        let task = TaskID(allocation: machine.id, task: name)
        for query in templates.queries { wanted.insert(TemplateWatch.Key(task: task, query: query)) }
      }
    }
    for key in watches.keys.filter({ !wanted.contains($0) }).sorted() {
      if let call = watches.removeValue(forKey: key)?.call { rpc.cancel(call, at: now, effects: &effects) }
    }
    for key in wanted.subtracting(watches.keys).sorted() where watches.count < TemplateWatch.maximumCount {
      watches[key] = TemplateWatch(nextAt: now)
      // A new token could restart the task, so one from before an agent restart is kept until its renewal is due.
      if let token = keeper.machines[key.task.allocation]?.token(for: key.query, of: key.task.task) {
        let time = NamedIdentity.timeToRenewal(of: token, at: moment(at: now).wall)
        watches[key]?.nextAt = time.map { now + $0 }
      }
    }
    for key in watches.filter({ $0.value.nextAt ?? .distantFuture <= now }).keys.sorted() {
      startWatch(key, at: now, effects: &effects)
    }
  }

  private mutating func startWatch(_ key: TemplateWatch.Key, at now: Instant, effects: inout Effects) {
    guard var watch = watches[key] else { return }
    defer { watches[key] = watch }
    if key.query.isLocal {
      watch.nextAt = now + (key.query.kind == .file ? .seconds(2) : TemplateWatch.wait)
      return emit(.task(.chore(key.task, .answer(key.query))))
    }
    watch.nextAt = now + .seconds(1)
    guard let address = servers.first else { return }
    let query = key.query
    // Only the leader is asked: a server that lags behind could restart a task with an old value.
    var options = QueryOptions(region: query.region, allowStale: false)
    options.namespace = query.namespace
    options.authToken = keeper.machines[key.task.allocation]?.identity(of: key.task.task) ?? ""
    options.minimumQueryIndex = watch.index
    options.maximumQueryTime = TemplateWatch.wait
    if query.kind == .identity { (options.region, options.authToken) = (keeper.host.region, token) }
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
    let deadline = now + (watch.index == 0 ? .zero : TemplateWatch.wait) + .seconds(15)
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
        watch.nextAt = now + TemplateWatch.spacing
      }
      watch.backoff.reset()
    } catch {
      result = .failure(error)
      watch.index = 0
      watch.nextAt = now + watch.backoff.next(using: &effects.random)
      effects.log.logSparingly(
        .warn, Self.logModule, "error querying for a template", ["query": "\(key.query)", "error": error.text], at: now)
    }
    watch.call = nil
    watches[key] = watch
    keeper.change(key.task.allocation) { $0.handle(result, to: key.query, of: key.task.task) }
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
