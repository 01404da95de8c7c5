import Base
import JSON
import Templates
import Wire
import Workload

/// The Consul tokens of an allocation's tasks and services. Does no I/O.
///
/// Calling order: `advance` after every step of the allocation and at `deadline`; watch `identityQueries`, and pass
/// their answers and Consul's replies to `handle`. `ConsulLogouts` ends the tokens.
struct ConsulLogins: Sendable {
  /// A token as it is stored across agent restarts.
  struct Stored: Record {
    var request = IdentityRequest()
    var token = ""

    mutating func declare(_ field: inout Fields) {
      field("Request", &request)
      field("Token", &token)
    }
  }

  private var logins: [IdentityRequest: ConsulLogin] = [:]
  /// The identities that the servers must sign for the pending logins.
  private(set) var identityQueries: [TemplateQuery: IdentityRequest] = [:]
  /// A token has come or gone since the last `advance`.
  private var isChanged = false

  /// The name of the identity with which a task logs in.
  static let taskIdentityName = "consul_default"
  static let tokenQuery = TemplateQuery(.consulToken, "")

  init(restoring stored: [Stored] = []) {
    for each in stored { logins[each.request] = ConsulLogin(each.request, secret: each.token) }
  }

  var deadline: Instant? { logins.values.reduce(nil) { earliest($0, $1.deadline) } }
  var tokens: Set<String> { Set(logins.values.compactMap(\.issued)) }
  var stored: [Stored] {
    logins.compactMap { request, login in login.issued.map { .init(request: request, token: $0) } }
  }

  subscript(request: IdentityRequest) -> ConsulLogin? { logins[request] }
  subscript(task: TaskID) -> ConsulLogin? { logins.isEmpty ? nil : logins[Self.request(of: task)] }

  private static func request(of task: TaskID) -> IdentityRequest {
    NamedIdentity.request(for: taskIdentityName, of: task)
  }

  /// Passes the task's token, or the reason why it has none, to its templates.
  func answer(_ templates: inout TaskTemplates, of task: TaskID) {
    guard let login = self[task] else { return }
    if let secret = login.secret {
      templates.take(.success(.string(secret)), to: Self.tokenQuery)
    } else if let problem = login.problem {
      templates.take(.failure(TaskFailure(.setup, problem)), to: Self.tokenQuery)
    }
  }

  mutating func handle(_ answer: Result<JSONValue, TaskFailure>, to query: TemplateQuery, at now: Instant) {
    guard let request = identityQueries[query] else { return }
    switch answer {
    case .success(let jwt): logins[request]?.identity.take(jwt.string ?? "", at: now)
    case .failure(let error): logins[request]?.problem = "there is no identity to log in with: \(error.text)"
    }
  }

  mutating func handle(
    _ reply: ConsulMachine.Reply, for request: IdentityRequest, _ settings: ConsulSettings, at now: Instant,
    using random: inout RandomSource
  ) {
    let phase = logins[request]?.phase
    logins[request]?.handle(reply, settings, at: now, using: &random)
    if logins[request]?.phase != phase { isChanged = true }
  }

  /// Makes the calls that are due for the allocation's logins. An ended allocation keeps its tokens in its record, so
  /// that a restarted agent can still log them out.
  static func advance(in machine: inout AllocationMachine, at now: Instant, into out: inout [TaskDirective]) {
    var all = machine.services.consul.logins
    var queries: [TemplateQuery: IdentityRequest] = [:]
    if !machine.hasEnded {
      all.match(machine)
      let due = all.logins.filter { $0.value.deadline ?? .distantFuture <= now }.keys
      for request in due.sorted(by: { ($0.subject, $0.name) < ($1.subject, $1.name) }) where machine.mayWork() {
        guard let call = all.logins[request]?.nextCall(machine.rules.consul, at: now) else { continue }
        machine.remainingBudget -= WorkMeter.connectionCost
        out.append(.hook(TaskID(allocation: machine.id, task: ""), .callConsul(request, call)))
      }
      for (request, login) in all.logins where login.phase == .loggingIn { queries[login.identity.query] = request }
    }
    if all.isChanged { machine.isChanged = true }
    if all.isChanged || queries != all.identityQueries { machine.haveQueriesChanged = true }
    all.isChanged = false
    all.identityQueries = queries
    machine.services.consul.logins = all
  }

  /// Adds the logins that the allocation needs, and drops those of services that an update has removed.
  private mutating func match(_ machine: AllocationMachine) {
    // A poststop task logs in early too, because the servers sign nothing for an allocation that has failed.
    var wanted = machine.tasks.filter { !$0.isDead && $0.task.logsInToConsul }.map {
      Self.request(of: TaskID(allocation: machine.id, task: $0.task.name))
    }
    // A service's name is final only when it is offered, since its task's templates may define a part of it.
    if machine.services.consul.isUsed { wanted += machine.services.offered.compactMap { $0.consul?.identity } }
    for request in wanted where logins[request] == nil { logins[request] = ConsulLogin(request) }
    guard logins.count > Set(wanted).count, !machine.services.isStale, machine.services.failure == nil else { return }
    let defined = Set(machine.services.defined.compactMap { $0.consul?.identity })
    for (request, login) in logins where request.isForService && !defined.contains(request) && !login.isUnderWay {
      logins[request] = nil
      isChanged = true
    }
  }
}

extension JobTask {
  var logsInToConsul: Bool { self.identities.contains { $0.name == ConsulLogins.taskIdentityName } }
}
