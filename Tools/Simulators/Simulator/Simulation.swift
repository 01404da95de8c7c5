import Base

/// Whole agents under one virtual clock, on a virtual network with virtual disks. Everything that is not decided by a
/// machine is drawn from one seed, so a seed reproduces a run exactly.
///
/// Calling order: `add` agents, schedule them with `start`, `at` and the fault methods, then `run`. The checker runs
/// after every event; the run stops at its first violation.
public final class Simulation {
  enum Event {
    case wake(VirtualAgent, life: Int)
    case raftWritten(VirtualAgent, life: Int)
    case bootstrapWritten(VirtualAgent, life: Int)
    case datagram(to: SocketAddress, from: SocketAddress, [UInt8])
    case dial(VirtualStream)
    case dialEnded(VirtualStream, StreamEnd?)
    case arrival(VirtualStream, VirtualStream.Side)
    case action(() -> Void)
  }

  public internal(set) var now = Instant.start
  public var random: RandomSource
  public private(set) var agents: [VirtualAgent] = []
  public var conditions = NetworkConditions.calm
  public var checker = Checker()
  public internal(set) var statistics = SimulationStatistics()
  /// Receives every log line of the agents and every action of the simulator; nil disables tracing.
  public var trace: ((String) -> Void)?

  var queue = EventQueue<Event>()
  var agentsByHost: [IPAddress: VirtualAgent] = [:]
  var names: [String: VirtualName] = [:]
  var balancers: [IPAddress: VirtualBalancer] = [:]
  /// A planted bug of the shell: no join entry is answered before the slowest.
  var waitsForSlowestEntry = false
  /// Directed pairs that nothing passes between.
  var cuts: Set<Cut> = []
  /// What every HTTP request presents.
  var operatorToken: String?
  var nextPort: UInt16 = 30_000
  /// The faults that are being injected.
  var faults: FaultPlan?
  /// Called in every turn of an agent before its output is sent, for faults at an exact moment.
  var beforeSending: ((VirtualAgent) -> Void)?
  /// Called before an agent's bytes enter a stream.
  var willSend: ((VirtualAgent, [UInt8]) -> Void)?
  /// Called before each write and directive of a client. True: it has killed the agent.
  var diesBeforeEffect: ((VirtualAgent) -> Bool)?
  /// The chance that an agent is killed after it has replaced one of its certificate files.
  var deathsBetweenFiles = 0.0

  /// More writes and directives of a client than this in one turn stand for a loop that serves nobody else.
  static let eventsPerTurnMax = 1000
  /// Maximum timer delay.
  static let timerSlack = Interval.microseconds(300)
  /// More wakes than this at one instant mean that a machine asks for a deadline that it does not clear.
  static let wakesInARowMax = 100
  /// Stands in for the time that agents spend on requests in each turn.
  public var requestsPerTurn = 256
  /// 2026-01-01T00:00:00Z
  static let epoch: Int64 = 1_767_225_600_000_000_000

  public init(seed: UInt64) { random = RandomSource(seed: seed) }

  /// Several agents may use a host in succession. Precondition: no running agent uses it.
  @discardableResult
  public func add(_ plan: AgentPlan) -> VirtualAgent {
    let agent = VirtualAgent(number: agents.count, plan: plan, random: &random)
    agent.clockSkew = random.interval(.milliseconds(-2000), .milliseconds(2000))
    agents.append(agent)
    agent.serveNodeCalls(in: self)
    let former = agentsByHost.updateValue(agent, forKey: plan.host)
    precondition(former == nil || former?.isRunning == false, "a running agent has \(plan.host)")
    return agent
  }

  /// A terminal shares the address of its machine, and nothing can be sent to it but answers.
  func addTerminal(to agent: VirtualAgent) -> VirtualAgent {
    let plan = AgentPlan(name: "the command on " + agent.plan.name, host: agent.plan.host)
    let terminal = VirtualAgent(number: agents.count, plan: plan, random: &random)
    agents.append(terminal)
    agent.terminal = terminal
    return terminal
  }

  // MARK: Time

  public func at(_ time: Instant, _ body: @escaping () -> Void) { queue.push(.action(body), at: max(time, now)) }

  public func after(_ interval: Interval, _ body: @escaping () -> Void) { at(now + interval, body) }

  public func run(until end: Instant) {
    let begin = now
    while checker.violations.isEmpty, let time = queue.nextTime, time <= end, let event = queue.pop() {
      now = max(now, time)
      statistics.events += 1
      handle(event)
    }
    if checker.violations.isEmpty { now = max(now, end) }
    statistics.virtualTime = statistics.virtualTime + (now - begin)
  }

  /// Runs until the condition holds, checked every `step`; false if it does not hold within `limit`, or after a
  /// violation.
  public func run(
    for limit: Interval, step: Interval = .milliseconds(20), until condition: () -> Bool
  ) -> Bool {
    let end = now + limit
    while !condition() {
      guard now < end, checker.violations.isEmpty else { return false }
      run(until: min(end, now + step))
    }
    return checker.violations.isEmpty
  }

  func moment(_ agent: VirtualAgent) -> Moment {
    Moment(
      instant: now,
      wall: WallTime(unixNanoseconds: Self.epoch &+ now.nanoseconds &+ agent.clockSkew.nanoseconds))
  }

  private func handle(_ event: Event) {
    if let thaw = thawTime(of: event) { return queue.push(event, at: thaw) }
    switch event {
    case .wake(let agent, let life): wake(agent, life)
    case .raftWritten(let agent, let life): raftWritten(agent, life)
    case .bootstrapWritten(let agent, let life): bootstrapWritten(agent, life)
    case .datagram(let to, let from, let bytes): deliver(bytes, to: to, from: from)
    case .dial(let stream): dial(stream)
    case .dialEnded(let stream, let end): finishDial(stream, end)
    case .arrival(let stream, let side): arrive(stream, side)
    case .action(let body): body()
    }
  }

  /// A frozen process handles its events when it resumes. Its kernel still accepts connections.
  private func thawTime(of event: Event) -> Instant? {
    let agent: VirtualAgent? =
      switch event {
      case .wake(let agent, _), .raftWritten(let agent, _), .bootstrapWritten(let agent, _): agent
      case .datagram(let to, _, _): agentsByHost[to.host]
      case .arrival(let stream, let side): agents[stream[side].agent]
      case .dialEnded(let stream, _): agents[stream.dialer.agent]
      case .dial(let stream): agentsByHost[stream.target.host]
      case .action: nil
      }
    guard let thaw = agent?.frozenUntil, thaw > now else { return nil }
    return thaw
  }

  func note(_ text: @autoclosure () -> String) {
    guard let trace else { return }
    trace("\(Self.text(now)) ----- \(text())")
  }

  /// Seconds since the start of the run.
  static func text(_ instant: Instant) -> String {
    let micros = instant.nanoseconds / 1000
    let fraction = String(micros % 1_000_000)
    return "\(micros / 1_000_000)." + String(repeating: "0", count: 6 - fraction.count) + fraction
  }
}
