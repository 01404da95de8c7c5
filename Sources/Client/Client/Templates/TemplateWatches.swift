import Base
import JSON
import RPC
import Templates
import Wire
import Workload

/// A repeated query for a task's templates. Not shared between tasks, because each uses its own identity.
/// The identities for an allocation's logins to Consul are watched under an empty task name.
struct TemplateWatch: Sendable {
  struct Key: Hashable, Comparable {
    let task: TaskID
    let query: TemplateQuery

    static func < (a: Key, b: Key) -> Bool { (a.task, a.query) < (b.task, b.query) }
  }

  let owner: JobKey
  /// Among watches that became due together, the older goes first.
  let number: UInt64
  /// Not due again if its answer never expires.
  var query: BlockingQuery
  /// The watch is due, but waits for another call to end.
  var isThrottled = false
  /// Whether the current call is a blocking query.
  var isBlocking = false
  /// The time between an answer and the next call.
  var pause = Self.spacing
  var failures = 0
  /// Set while an identity is renewed early because it is invalid by this host's clock: when it was originally due.
  var regularRenewal: Instant?
  /// The task's own token with which a Consul query was last sent.
  var consulToken: String?

  var deadline: Instant? { isThrottled ? nil : query.nextAt }

  /// How often a Consul query is renewed, so that the I/O layer keeps watching it.
  static let renewal = Interval.minutes(1)
  static let spacing = Interval.milliseconds(100)
  /// The limit on blocking queries, which jobs share equally. A job's watches beyond its share poll instead.
  static let blockingMax = 384
  /// The limit on non-blocking calls in flight for all jobs. `nonBlockingPerJobMax` is the limit for one job.
  static let nonBlockingMax = 96
  static let nonBlockingPerJobMax = 16

  /// A job polls at most a hundred times a second.
  static func pollInterval(watches: Int) -> Interval { max(.seconds(2), .milliseconds(10) * watches) }
}

/// Counts of watches and their calls in flight, for one job or for all.
private struct WatchCounts {
  var watches = 0
  var blocking = 0
  var nonBlocking = 0

  mutating func add(_ watch: TemplateWatch) {
    watches += 1
    addCall(of: watch)
  }

  mutating func addCall(of watch: TemplateWatch) {
    guard watch.query.call != nil else { return }
    if watch.isBlocking { blocking += 1 } else { nonBlocking += 1 }
  }
}

/// The queries of all templates on this node, and their shares of the calls to the servers.
struct TemplateWatches: Sendable {
  private(set) var watches: [TemplateWatch.Key: TemplateWatch] = [:]
  /// The number of watches created so far.
  private var watchCount: UInt64 = 0
  private var nextIdentityReview = Instant.start

  var deadline: Instant? { watches.values.reduce(nil) { earliest($0, $1.deadline) } }

  /// Restarts the queries, because the servers' state may have been rolled back to below the index that they wait for.
  mutating func restartQueries(_ core: inout ClientCore, _ effects: inout Effects) {
    for key in watches.keys.sorted() where !key.query.isLocal && key.query.kind != .identity {
      watches[key]?.query.reset(nextAt: core.now, &core, &effects)
    }
  }

  /// Renews the identities that are expired or not valid yet by this host's clock, since the signer's clock may have
  /// been wrong. Runs at most once a minute.
  mutating func renewInvalidIdentities(_ core: ClientCore) {
    guard core.now >= nextIdentityReview else { return }
    nextIdentityReview = core.now + .minutes(1)
    for (key, watch) in watches where key.query.kind == .identity && watch.query.call == nil && watch.failures == 0 {
      guard let token = core.allocations.machines[key.task.allocation]?.token(for: key.query, of: key.task.task),
        !NamedIdentity.isValid(token, at: core.clock.wall)
      else { continue }
      watches[key]?.regularRenewal = watch.regularRenewal ?? watch.query.nextAt ?? .distantFuture
      watches[key]?.query.nextAt = core.now
    }
  }

  /// Renews the named identities whose root key is not among `keyIDs`.
  mutating func renewIdentities(notSignedBy keyIDs: Set<String>, _ core: ClientCore) {
    for (key, watch) in watches where key.query.kind == .identity && watch.query.call == nil && watch.failures == 0 {
      guard let token = core.allocations.machines[key.task.allocation]?.token(for: key.query, of: key.task.task),
        let keyID = HeldIdentities.keyID(of: token), !keyIDs.contains(keyID)
      else { continue }
      watches[key]?.regularRenewal = nil
      watches[key]?.query.nextAt = core.now
    }
  }

  mutating func stop(_ core: inout ClientCore, _ effects: inout Effects) {
    for key in watches.keys.sorted() { core.cancel(watches[key]?.query.call, &effects) }
    watches = [:]
  }

  /// Starts the calls that are due. `registering` are the allocations with pending service registrations.
  mutating func update(
    registering: @autoclosure () -> Set<AllocationID>, _ core: inout ClientCore, _ effects: inout Effects
  ) {
    if core.allocations.haveQueriesChanged { matchWatchesToQueries(&core, &effects) }
    var (jobs, total) = ([JobKey: WatchCounts](), WatchCounts())
    var due: [(since: Instant, number: UInt64, key: TemplateWatch.Key)] = []
    for (key, watch) in watches {
      if let since = watch.query.nextAt, since <= core.now { due.append((since, watch.number, key)) }
    }
    guard !due.isEmpty else { return }
    for watch in watches.values {
      jobs[watch.owner, default: WatchCounts()].add(watch)
      total.add(watch)
    }
    // One share is left free for a job that arrives later.
    let share = max(1, TemplateWatch.blockingMax / (jobs.count + 1))
    let registering = registering()
    for (_, _, key) in due.sorted(by: { ($0.since, $0.number) < ($1.since, $1.number) }) {
      guard var watch = watches[key], let ofJob = jobs[watch.owner] else { continue }
      let isFirst = watch.query.index == 0 || key.query.kind == .identity
      let wasThrottled = watch.isThrottled
      watch.isBlocking = !isFirst && ofJob.blocking < share && total.blocking < TemplateWatch.blockingMax
      let hasCapacity =
        ofJob.nonBlocking < TemplateWatch.nonBlockingPerJobMax && total.nonBlocking < TemplateWatch.nonBlockingMax
      // Register before the first service query, so that of two peers that start together, one finds the other.
      let awaitsRegistration =
        isFirst && [.service, .services].contains(key.query.kind) && registering.contains(key.task.allocation)
      watch.isThrottled = !key.query.isLocal && (awaitsRegistration || !(watch.isBlocking || hasCapacity))
      if watch.isThrottled, wasThrottled { continue }
      let isPolling = key.query.isLocal || !(isFirst || watch.isBlocking)
      watch.pause = isPolling ? TemplateWatch.pollInterval(watches: ofJob.watches) : TemplateWatch.spacing
      if !watch.isThrottled { start(&watch, key, &core, &effects) }
      watches[key] = watch
      jobs[watch.owner]?.addCall(of: watch)
      total.addCall(of: watch)
    }
  }

  private mutating func matchWatchesToQueries(_ core: inout ClientCore, _ effects: inout Effects) {
    core.allocations.haveQueriesChanged = false
    var wanted: Set<TemplateWatch.Key> = []
    for machine in core.allocations.machines.values {
      for (name, templates) in machine.templates {
        let task = TaskID(allocation: machine.id, task: name)
        let token = machine.services.consul.logins[task]?.secret
        for query in templates.queries where !query.isVault && query.kind != .consulToken {
          let key = TemplateWatch.Key(task: task, query: query)
          wanted.insert(key)
          if query.kind == .consul, watches[key]?.consulToken != token { watches[key]?.query.nextAt = core.now }
        }
      }
      for query in machine.services.consul.logins.identityQueries.keys {
        wanted.insert(.init(task: TaskID(allocation: machine.id, task: ""), query: query))
      }
    }
    for key in watches.keys.filter({ !wanted.contains($0) }).sorted() {
      core.cancel(watches.removeValue(forKey: key)?.query.call, &effects)
    }
    var counts = watches.values.reduce(into: [JobKey: Int]()) { $0[$1.owner, default: 0] += 1 }
    for key in wanted.subtracting(watches.keys).sorted() { addWatch(key, &counts, &core) }
  }

  private mutating func addWatch(_ key: TemplateWatch.Key, _ counts: inout [JobKey: Int], _ core: inout ClientCore) {
    guard let machine = core.allocations.machines[key.task.allocation] else { return }
    let rules = core.allocations.host.rules.templates
    guard counts[machine.owner] ?? 0 < rules.queriesPerJobMax || key.task.task.isEmpty else {
      let text = "a job can watch at most \(rules.queriesPerJobMax) variables, services and files on one node"
      return failTemplates(of: key.task, TemplateRules.exceeded(text, setting: "max_queries_per_job"), &core)
    }
    counts[machine.owner, default: 0] += 1
    watchCount += 1
    var watch = TemplateWatch(
      owner: machine.owner, number: watchCount,
      query: BlockingQuery(backoff: Backoff(minimum: rules.backoffMin, maximum: rules.backoffMax), nextAt: core.now))
    // A new token could restart the task, so one from before an agent restart is kept until its renewal is due.
    if key.query.kind == .identity, let token = machine.token(for: key.query, of: key.task.task) {
      watch.query.nextAt = NamedIdentity.timeToRenewal(of: token, at: core.clock.wall).map { core.now + $0 }
    }
    watches[key] = watch
  }

  private func failTemplates(of task: TaskID, _ text: String, _ core: inout ClientCore) {
    core.allocations.change(task.allocation) { $0.templates[task.task]?.failure = text }
    core.allocations.advancesAt = core.now
  }

  private func start(
    _ watch: inout TemplateWatch, _ key: TemplateWatch.Key, _ core: inout ClientCore, _ effects: inout Effects
  ) {
    let rules = core.allocations.host.rules.templates
    let logins = core.allocations.machines[key.task.allocation]?.services.consul.logins
    if key.query.isLocal {
      watch.query.nextAt = core.now + (key.query.kind == .file ? watch.pause : TemplateWatch.renewal)
      if key.query.kind == .consul {
        let login = logins?[key.task]
        watch.consulToken = login?.secret
        // With any other token than the task's own, Consul could silently list too much or too little.
        guard login == nil || watch.consulToken != nil else { return }
        let token = watch.consulToken ?? (core.allocations.host.rules.consul.sharesTokenWithTemplates ? nil : "")
        return core.emit(.task(.hook(key.task, .watchConsul(key.query, token: token))))
      }
      let isOnHost = key.query.isHostFile && !rules.isSandboxed
      return core.emit(.task(.hook(key.task, isOnHost ? .readHostFile(key.query) : .answer(key.query))))
    }
    let query = key.query
    // Only the leader is asked: a server that lags behind could restart a task with an old value.
    var options = QueryOptions(region: query.region, allowStale: false)
    options.namespace = query.namespace
    options.authToken = core.allocations.machines[key.task.allocation]?.identity(of: key.task.task) ?? ""
    if query.kind == .identity {
      options.region = core.allocations.host.region
      options.authToken = core.token
    }
    if query.kind == .variables { options.prefix = query.name }
    let (method, fields): (String, [(StaticString, String)]) =
      switch query.kind {
      case .identity: ("Alloc.SignIdentities", [])
      case .file, .addresses, .consul: preconditionFailure("the shell answers local queries")
      case .vaultToken, .vaultRead, .vaultWrite, .vaultList, .vaultCertificate:
        preconditionFailure("Vault is not watched")
      case .consulToken: preconditionFailure("the allocation has its Consul tokens")
      case .variable: ("Variables.Read", [("Path", query.name)])
      case .variables: ("Variables.List", [])
      case .service: ("ServiceRegistration.GetService", [("ServiceName", query.name), ("Choose", query.choice)])
      case .services: ("ServiceRegistration.List", [])
      }
    watch.query.sendQuery(
      method, options, wait: watch.isBlocking ? rules.queryWait : nil, for: .watch(key),
      &core, &effects
    ) { options, bytes in
      var request = EncodedFields()
      if query.kind == .identity {
        let wanted = logins?.identityQueries[query] ?? NamedIdentity.request(for: query.name, of: key.task)
        request.append("Identities", [wanted])
      }
      for (name, text) in fields { request.append(name, text) }
      if query.isPassingOnly { request.append("PassingOnly", true) }
      request.pack(with: options, into: &bytes)
    }
  }

  mutating func finish(_ key: TemplateWatch.Key, _ answer: Answer, _ core: inout ClientCore, _ effects: inout Effects) {
    guard var watch = watches[key] else { return }
    let result: Result<JSONValue, TaskFailure>
    do throws(TaskFailure) {
      let reply = try Self.decode(answer)
      if key.query.kind == .identity {
        let token = try NamedIdentity.token(in: reply)
        // If the new token is invalid too, the clocks still differ, and taking it could restart the task needlessly.
        if let due = watch.regularRenewal.take(), core.now < due, !NamedIdentity.isValid(token, at: core.clock.wall) {
          watch.query.answered(index: 0, nextAt: due == .distantFuture ? nil : due)
          watch.failures = 0
          watches[key] = watch
          return
        }
        result = .success(.string(token))
        watch.query.answered(index: 0, nextAt: NamedIdentity.timeToRenewal(of: token).map { core.now + $0 })
      } else {
        result = .success((reply.members["\(ReplyField.data.name)"] ?? reply["\(ReplyField.services.name)"]).json)
        watch.query.answered(index: UInt64(clamping: reply["Index"].int64 ?? 0), nextAt: core.now + watch.pause)
      }
      watch.failures = 0
    } catch {
      result = .failure(error)
      watch.failures += 1
      if answer.isDenial, key.query.kind != .identity { core.allocations.renewIdentities(of: key.task.allocation) }
      if watch.failures > core.allocations.host.rules.templates.attempts ?? .max {
        failTemplates(of: key.task, "\(key.query): \(error.text)", &core)
      }
      watch.query.failed(at: core.now, using: &effects.random)
      // The query's path may contain a secret, so only its kind is logged for a task that has secrets.
      let run = core.allocations.machines[key.task.allocation]?.tasks.first { $0.task.name == key.task.task }
      let query = run?.holdsSecrets == false ? "\(key.query)" : key.query.kind.rawValue
      let text = key.task.task.isEmpty ? error.text : run?.redacted(error.text) ?? "the task is gone"
      effects.log.logRateLimited(
        .warn, ClientCore.logModule, "error querying for a template",
        ["query": query, "error": text], at: core.now)
    }
    watches[key] = watch
    core.allocations.change(key.task.allocation) { [now = core.now] in
      $0.handle(result, to: key.query, of: key.task.task, isDenied: answer.isDenial)
      $0.services.consul.logins.handle(result, to: key.query, at: now)
      $0.handleLoginIdentity(result, to: key.query, of: key.task.task, at: now)
    }
    // Answers that arrive together are rendered together.
    core.allocations.advancesAt = core.now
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
  fileprivate func identity(of task: String) -> String? { allocation.identity(of: task) }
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
