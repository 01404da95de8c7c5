import Base
import HTTP
import Harness

/// The results of one round. Times count from just before the start of the round's last process, except `failover`,
/// which counts from the kill, and `newServerKnown`, which counts from the start of that server.
struct FormResult {
  /// Time until some server's HTTP API names a leader.
  var leaderKnown = Interval.zero
  /// Time until all servers name the same leader.
  var agreed = Interval.zero
  /// Time until a write is acknowledged; with a secret, one of the management token.
  var written: Interval?
  /// Time until every client lists a further server.
  var newServerKnown: Interval?
  /// Time until the leader lists one client, and all of them, as ready.
  var firstRegistration: Interval?
  var allRegistered: Interval?
  /// Time until the remaining servers name the same new leader.
  var failover: Interval?
  /// Resident bytes of each server after the idle time.
  var resident: [Int] = []
  /// The anonymous part of each.
  var anonymous: [Int] = []
}

/// Starts the agents of one round, measures them, and stops them.
final class FormRound {
  private let plan: FormPlan
  private let signals: SignalWatch
  private let directory: TemporaryDirectory
  private let prober: Prober
  private let secret: FormSecret?
  /// The prober's number for the first write, until that is acknowledged.
  private var writer: Int?
  private var written: Interval?
  private var agents: [Agent] = []
  private var lastStart = Instant.start

  private struct Agent {
    var settings: LaunchSettings
    var process: ChildProcess
    var log: String
    var number: Int
    /// The last leader that it reported.
    var leader: String?
  }

  init(_ plan: FormPlan, signals: SignalWatch, isSecure: Bool = false) throws {
    secret = isSecure ? try FormSecret() : nil
    self.plan = plan
    self.signals = signals
    directory = try TemporaryDirectory(prefix: "nomad-bench")
    prober = Prober(pause: plan.pollPause)
  }

  func run() throws -> FormResult {
    defer { for agent in agents { agent.process.end() } }
    var result = FormResult()
    try start()
    (result.leaderKnown, result.agreed) = try awaitLeader()
    if writer != nil {
      try watch("no acknowledged write", seen: { self.leadersSeen }) { _, _ in self.writer == nil }
    }
    result.written = written
    if plan.clients > 0 { (result.firstRegistration, result.allRegistered) = try awaitClients() }
    (result.resident, result.anonymous) = try measureMemory()
    if plan.failover { result.failover = try measureFailover() }
    if plan.grows { result.newServerKnown = try measureGrowth() }
    return result
  }

  private func start() throws {
    var first = true
    for settings in try plan.settings(in: directory) {
      if !first { try pause(plan.stagger) }
      first = false
      try start(settings)
    }
    guard plan.comparesSecure, let server = servers.first else { return }
    let number: Int = probe(agents[server].settings)
    prober.ask(number, "/v1/namespace", putting: Array(#"{"Name": "bench"}"#.utf8))
    writer = number
  }

  private func start(_ settings: LaunchSettings) throws {
    let folder: String = try directory.makeDirectory(settings.name + ".d")
    let log: String = "\(directory.path)/\(settings.name).log"
    try FileText.write(settings.hcl, to: folder + "/agent.hcl")
    try secret?.write(for: settings, into: folder)
    lastStart = MonotonicClock.now()
    let process = try ChildProcess(plan.arguments(configuration: folder), output: log)
    agents.append(Agent(settings: settings, process: process, log: log, number: probe(settings), leader: nil))
  }

  private func probe(_ settings: LaunchSettings) -> Int {
    prober.add(settings.httpAddress, tls: secret?.tls(of: settings), token: secret?.managementToken ?? "")
  }

  private func measureGrowth() throws -> Interval {
    for server in servers { prober.ask(agents[server].number, nil) }
    let newcomer: LaunchSettings = try plan.newcomer(joining: servers.map { agents[$0].settings }, in: directory)
    var unaware = Set(agents.indices.filter { !agents[$0].settings.isServer })
    for client in unaware { prober.ask(agents[client].number, "/v1/agent/servers") }
    try start(newcomer)
    try watch("clients that do not know the new server", seen: { "\(unaware.count) are left" }) { index, answer in
      guard answer.status == 200, let list = try? JSON(parsing: answer.body),
        list.elements.contains(where: { $0.text == "\(newcomer.rpcAddress)" })
      else { return false }
      self.prober.ask(self.agents[index].number, nil)
      unaware.remove(index)
      return unaware.isEmpty
    }
    return MonotonicClock.now() - lastStart
  }

  private var servers: [Int] { agents.indices.filter { agents[$0].settings.isServer } }

  private func awaitLeader() throws -> (known: Interval, agreed: Interval) {
    var known: Interval?
    // With `stale`, the server answers from local knowledge; otherwise it holds the request for 5 s while there is no
    // leader.
    for server in servers { prober.ask(agents[server].number, "/v1/status/leader?stale") }
    var agreed: Interval?
    try watch("no leader that all servers agree on", seen: { self.leadersSeen }) { index, answer in
      self.agents[index].leader = Self.leader(in: answer)
      let elapsed = MonotonicClock.now() - self.lastStart
      if known == nil, self.agents[index].leader != nil { known = elapsed }
      guard self.commonLeader(of: self.servers) != nil else { return false }
      agreed = elapsed
      return true
    }
    return (known ?? .zero, agreed ?? .zero)
  }

  private func awaitClients() throws -> (first: Interval, all: Interval) {
    for server in servers { prober.ask(agents[server].number, nil) }
    var first: Interval?
    var all = Interval.zero
    var ready = 0
    let leader = commonLeader(of: servers)
    guard let asked = servers.first(where: { "\(agents[$0].settings.rpcAddress)" == leader }) else {
      throw HarnessError.timedOut("the leader \(leader ?? "") is not one of the servers")
    }
    prober.ask(agents[asked].number, "/v1/nodes?stale")
    try watch("not \(plan.clients) ready clients", seen: { "\(ready) are ready" }) { _, answer in
      guard answer.status == 200, let nodes = try? JSON(parsing: answer.body) else { return false }
      ready = nodes.elements.count { $0["Status"].text == "ready" }
      let elapsed = MonotonicClock.now() - self.lastStart
      if ready > 0, first == nil { first = elapsed }
      all = elapsed
      return ready >= self.plan.clients
    }
    prober.ask(agents[asked].number, nil)
    return (first ?? .zero, all)
  }

  /// Measures without polling, so that the agents are idle.
  private func measureMemory() throws -> (resident: [Int], anonymous: [Int]) {
    for server in servers { prober.ask(agents[server].number, nil) }
    try pause(plan.settle)
    let processes = servers.map { agents[$0].process }
    return (processes.compactMap(\.residentBytes), processes.compactMap(\.anonymousBytes))
  }

  private func measureFailover() throws -> Interval {
    let old = commonLeader(of: servers)
    guard let victim = servers.first(where: { "\(agents[$0].settings.rpcAddress)" == old }) else {
      throw HarnessError.timedOut("the leader \(old ?? "") is not one of the servers")
    }
    prober.ask(agents[victim].number, nil)
    agents[victim].process.end()
    let killed = MonotonicClock.now()
    agents.remove(at: victim)
    for server in servers {
      agents[server].leader = nil
      prober.ask(agents[server].number, "/v1/status/leader?stale")
    }
    var elapsed = Interval.zero
    try watch("no new leader after the old one was killed", seen: { self.leadersSeen }) { index, answer in
      self.agents[index].leader = Self.leader(in: answer)
      elapsed = MonotonicClock.now() - killed
      guard let leader = self.commonLeader(of: self.servers) else { return false }
      return leader != old
    }
    return elapsed
  }

  /// Passes answers to `isDone` until it returns true.
  private func watch(
    _ goal: String, seen: () -> String, _ isDone: (Int, HTTPResponse) -> Bool
  ) throws {
    let deadline = MonotonicClock.now() + plan.timeout
    while true {
      let answers = prober.turn()
      if let number = writer, answers.contains(where: { $0.number == number && $0.answer.status == 200 }) {
        written = MonotonicClock.now() - lastStart
        prober.ask(number, nil)
        writer = nil
      }
      for (number, answer) in answers {
        guard let index = agents.firstIndex(where: { $0.number == number }) else { continue }
        if isDone(index, answer) { return }
      }
      try checkAgents()
      if MonotonicClock.now() >= deadline {
        throw HarnessError.timedOut("\(goal) within \(GoDuration.text(plan.timeout)); \(seen())")
      }
    }
  }

  /// Waits, but still notices signals and agents that exit.
  private func pause(_ length: Interval) throws {
    let end = MonotonicClock.now() + length
    while MonotonicClock.now() < end {
      _ = prober.turn()
      try checkAgents()
    }
  }

  private func checkAgents() throws {
    try signals.check()
    for agent in agents {
      guard let end = agent.process.result else { continue }
      throw HarnessError.agentEnded(agent.settings.name, "\(end)", output: FileText.tail(agent.log))
    }
  }

  private func commonLeader(of servers: [Int]) -> String? {
    guard let first = servers.first, let leader = agents[first].leader else { return nil }
    return servers.allSatisfy { agents[$0].leader == leader } ? leader : nil
  }

  private var leadersSeen: String {
    servers.map { "\(agents[$0].settings.name): \(agents[$0].leader ?? "none")" }.joined(separator: ", ")
  }

  private static func leader(in answer: HTTPResponse) -> String? {
    guard answer.status == 200, let text = try? JSON(parsing: answer.body).text, !text.isEmpty else { return nil }
    return text
  }
}
