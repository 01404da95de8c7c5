import APIClient
import Base
import HTTP

/// The simulated clients, and what they share: the servers, and the log of their requests.
final class SimulatedFleet {
  /// A client whose blocking query has failed repeats it within this time.
  static let retryTime = Interval.seconds(1)
  /// All handshakes share this process, so more at once would only make them time out.
  private static let dialsMax = 32

  let loop: BenchLoop
  let cluster: TargetCluster
  let scope: RunScope
  let plan: LoadPlan
  let api: APIPool
  let servers: [FleetServer]
  /// The clients that are ready.
  private(set) var clients: [FleetClient] = []
  /// Nil while nothing is measured.
  var log: StageLog?
  /// Nil while no client follows the catalog.
  var catalog: FleetCatalog?
  /// How many instances of services have been registered so far.
  var instanceCount = 0
  /// The IDs of the nodes that the servers have marked down.
  var downNodes: Set<String> = []
  /// Why no measurement can be trusted.
  var defect: BenchFailure?
  /// Called with the ticket of each allocation that reaches its client.
  var onStart: (Int) -> Void = { _ in }
  private(set) var hasStopped = false
  /// The requests that are under way, without the blocking queries.
  private(set) var openCount = 0
  private var leader: (address: String, answeredAt: Instant)?
  private var turn = 0
  private var dialCount = 0
  private var waitingToDial: ArraySlice<() -> Void> = []

  /// Throws if no server's RPC port answers. Creates nothing in the cluster.
  init(_ cluster: TargetCluster, _ plan: LoadPlan, on loop: BenchLoop) throws(BenchFailure) {
    let api = APIPool(cluster, on: loop)
    self.loop = loop
    self.cluster = cluster
    self.plan = plan
    self.api = api
    scope = RunScope(using: &loop.random)
    servers = cluster.servers.map { FleetServer($0, of: cluster, api: api, on: loop) }
    loop.wait { servers.allSatisfy { $0.answeredAt != nil || $0.loss != nil } }
    if loop.isInterrupted { throw .stopped }
    if let loss = servers[0].loss, servers.allSatisfy({ $0.loss != nil }) {
      throw BenchFailure("no server's RPC port lets clients in (\(loss)); run this as root on a server")
    }
    for server in servers {
      server.onLoss = { [unowned self, name = server.target.name] in noteOutage("\(name) stopped answering", since: $0)
      }
    }
  }

  /// Adds clients until there are this many.
  func grow(to size: Int) throws {
    while clients.count < size {
      // An introduction lasts only minutes, so each thousand gets a new one.
      let introduction = try makeIntroduction()
      try loop.perform(clients.count..<min(size, clients.count + 1000), width: Self.dialsMax) { number, done in
        let client = FleetClient(of: self)
        client.join(number: number, slots: plan.slotsPerClient, introduction: introduction) { [self] result in
          if case .success = result { clients.append(client) }
          done(result.mapError { BenchFailure("a client could not register: \($0)") })
        }
      }
      if let defect { throw defect }
    }
  }

  private func makeIntroduction() throws -> String {
    let version = cluster.servers[0].build.split(separator: ".").compactMap { Int($0) }
    guard cluster.wantsIntroductions, !version.lexicographicallyPrecedes([1, 11]) else { return "" }
    let body = #"{"NodePool": "\#(scope.name)"}"#
    return try api.ask(.init("/v1/acl/identity/client-introduction-token", posting: body)).text("JWT")
  }

  /// Starts no more requests, and waits for those under way, which could otherwise create something after the clean-up.
  func stop() {
    hasStopped = true
    log = nil
    catalog = nil
    for endpoint in api.endpoints { endpoint.dropQueue(.stopped) }
    loop.wait(atMost: BenchLoop.attemptTimeout) { openCount == 0 && api.endpoints.allSatisfy(\.isIdle) }
  }

  /// Repeats an attempt until it succeeds or the patience is over, and logs the time since it was due.
  func perform(
    _ operation: LoadOperation?, due: Instant, _ attempt: @escaping (@escaping ReplyHandler) -> Void,
    then done: @escaping ReplyHandler
  ) {
    let entry = operation.flatMap { log?.begin($0, due: due) }
    openCount += 1
    loop.retry(until: due + BenchLoop.patience) { [self] answered in
      guard !hasStopped else { return answered(.failure(.stopped)) }
      attempt { result in
        if case .failure(let failure) = result { entry?.note(error: failure.description) }
        answered(result)
      }
    } then: { [self] result in
      openCount -= 1
      if case .success = result { entry?.succeed(at: loop.now) } else { entry?.fail() }
      done(result)
    }
  }

  /// A connection to the next server that answers; nil if none does.
  func connect() -> FleetSession? {
    let usable = servers.filter { $0.loss == nil }
    turn += 1
    guard !usable.isEmpty else { return nil }
    let session = usable[turn % usable.count].connect()
    guard !session.isOpen, session.onDialed == nil else { return session }
    dialCount += 1
    session.onDialed = { [self, start = loop.now] in
      dialCount -= 1
      log?.prolongOutage(at: start, until: loop.now + Self.retryTime)
      while dialCount < Self.dialsMax, let next = waitingToDial.popFirst() { next() }
    }
    return session
  }

  /// Repeats a blocking query that has failed. That is not urgent, so its client waits for its turn to reconnect.
  func repeatQuery(_ action: @escaping () -> Void) {
    loop.after(loop.random.interval(.milliseconds(100), Self.retryTime)) { [self] in
      if dialCount < Self.dialsMax { action() } else { waitingToDial.append(action) }
    }
  }

  func noteAnswer(ofLeader address: String) {
    log?.leaderAnswers.append(loop.now)
    guard !address.isEmpty else { return }
    if let leader, leader.address != address {
      let name = cluster.servers.first { $0.address.description == address }?.name ?? address
      noteOutage("\(name) became the leader", since: leader.answeredAt)
    }
    leader = (address, loop.now)
  }

  private func noteOutage(_ event: String, since start: Instant) {
    log?.addOutage(event, during: start...(loop.now + Self.retryTime))
  }
}
