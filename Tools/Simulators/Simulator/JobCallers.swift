import Base
import Client
import HTTP
import State
import Workload

/// Operators who change the same few jobs at the same time, through the HTTP API of any server.
final class JobCallers {
  let shapes: [JobShape]
  /// Parameterized jobs that somebody has tried to dispatch.
  private(set) var dispatched: Set<JobKey> = []
  private unowned let simulation: Simulation
  private let ledger: TaskLedger
  private var isOn = false
  private var revision = 0

  /// Only `race` changes it.
  private static let contested = JobKey(id: "contested")

  init(_ ledger: TaskLedger, in simulation: Simulation) {
    self.ledger = ledger
    self.simulation = simulation
    shapes = (0..<(2 + simulation.random.below(3))).map { JobShape(number: $0, &simulation.random) }
  }

  func begin() {
    isOn = true
    for shape in shapes { register(shape) }
    for _ in 0..<(1 + simulation.random.below(3)) { act() }
    race()
  }

  func end() { isOn = false }

  /// Asks any server. `then` gets nil if there is no answer, and then the request may still take effect.
  func send(_ method: String, _ target: String, _ body: String = "", then: @escaping (HTTPResponse?) -> Void = { _ in })
  {
    guard let server = simulation.servers(of: "global").randomElement(using: &simulation.random),
      let request = simulation.request(server, method, target, body)
    else { return simulation.after(.seconds(1)) { then(nil) } }
    simulation.note("\(method) \(target) \(body.split(whereSeparator: \.isWhitespace).joined(separator: " "))")
    poll(server, life: server.life, request, until: simulation.now + .seconds(60)) { [simulation] response in
      let text = response.map { $0.status == 200 ? "200" : "\($0.status) \(String(decoding: $0.body, as: UTF8.self))" }
      simulation.note("\(method) \(target): \(text ?? "no answer")")
      if method != "GET", response?.status == 200 { simulation.statistics.jobChanges += 1 }
      then(response)
    }
  }

  private func poll(
    _ server: VirtualAgent, life: Int, _ request: VirtualRequest, until: Instant,
    _ then: @escaping (HTTPResponse?) -> Void
  ) {
    simulation.after(.milliseconds(50)) { [self] in
      guard server.isRunning, server.life == life, simulation.now < until else { return then(nil) }
      if let response = server.responses.removeValue(forKey: request) { return then(response) }
      poll(server, life: life, request, until: until, then)
    }
  }

  // MARK: Changes at random

  private func act() {
    guard isOn else { return }
    // Often at the same moment as the last one.
    simulation.after(chance(0.3) ? .zero : simulation.random.interval(.zero, .seconds(8))) { [self] in act() }
    let shape = shapes[simulation.random.below(shapes.count)]
    let path = "/v1/job/\(shape.key.id)"
    let state = simulation.leaderState
    let allocation = state?.allocations(of: shape.key).filter { !$0.isTerminal }.randomElement(
      using: &simulation.random)
    switch simulation.random.below(12) {
    case 0: send("DELETE", "\(path)?purge=\(chance(0.5))")
    case 1 where !shape.type.runsEverywhere:
      // Often just below what JSON allows, which leaves no room for the layers of a snapshot.
      let depth = chance(0.5) ? 58 + simulation.random.below(5) : simulation.random.below(24)
      let meta = String(repeating: #"{"a": "#, count: depth) + "{}" + String(repeating: "}", count: depth)
      send(
        "PUT", path + "/scale",
        #"{"Target": {"Group": "g"}, "Count": \#(simulation.random.below(4)), "Meta": \#(meta)}"#)
    case 2:
      send("PUT", path + "/revert", #"{"JobID": "\#(shape.key.id)", "JobVersion": \#(simulation.random.below(3))}"#)
    case 3:
      guard let id = state?.latestDeployment(of: shape.key)?.id else { return }
      send(
        "PUT", "/v1/deployment/\(chance(0.8) ? "promote" : "fail")/\(id)", #"{"DeploymentID": "\#(id)", "All": true}"#)
    case 4: if let id = allocation?.id { send("PUT", "/v1/allocation/\(id)/stop") }
    case 5:
      guard let id = allocation?.id else { return }
      ledger.allowRestart(of: id)
      send("PUT", "/v1/client/allocation/\(id)/restart", #"{"AllTasks": \#(chance(0.5))}"#)
    case 6 where chance(0.3): send("PUT", "/v1/system/gc")
    case 7...8 where shape.isParameterized:
      dispatched.insert(shape.key)
      send("PUT", path + "/dispatch", "{}")
    case 9 where shape.isPeriodic && !shape.isParameterized: send("PUT", path + "/periodic/force")
    default: register(shape)
    }
  }

  private func register(_ shape: JobShape) {
    revision += 1
    send("PUT", "/v1/jobs", shape.version(revision, &simulation.random)) { [simulation] response in
      guard let response, response.status == 400 else { return }
      simulation.checker.violation("\(shape.key.id) is refused: \(String(decoding: response.body, as: UTF8.self))")
    }
  }

  // MARK: Two writes at once

  /// Two writes at the same moment must give the result of one after the other. The race ends for good when an outcome
  /// is unknown.
  private func race() {
    guard isOn else { return }
    guard let state = simulation.leaderState else { return simulation.after(.seconds(1)) { [self] in race() } }
    let path = "/v1/job/\(Self.contested.id)"
    let job = state.job(Self.contested)
    let counts = job?.specification.groups.map { 1 - $0.count } ?? []
    let isScaling = job != nil && chance(0.5)
    var statuses: [Int?] = []
    for number in 0..<2 {
      revision += 1
      let body =
        isScaling
        ? #"{"Target": {"Group": "g\#(number)"}, "Count": \#(counts[number])}"#
        : contestedJob(replacing: job?.jobModifyIndex ?? 0)
      send("PUT", isScaling ? path + "/scale" : path, body) { [self] response in
        let isConflict = String(decoding: response?.body ?? [], as: UTF8.self).contains("Enforcing job modify index")
        statuses.append(isConflict ? 409 : response?.status)
        guard statuses.count == 2, statuses.allSatisfy({ $0 == 200 || $0 == 409 }) else { return }
        simulation.after(simulation.random.interval(.seconds(1), .seconds(10))) { [self] in
          if statuses == [200, 200] { checkBoth(scaledTo: isScaling ? counts : nil) }
          race()
        }
      }
    }
  }

  private func checkBoth(scaledTo counts: [Int]?) {
    guard let counts else { return simulation.checker.violation("two writes with the same check-index succeed") }
    guard let found = simulation.leaderState?.job(Self.contested)?.specification.groups.map(\.count), found != counts
    else { return }
    simulation.checker.violation("scaling to \(counts) was acknowledged, but the counts are \(found)")
  }

  private func contestedJob(replacing index: UInt64) -> String {
    let groups = (0..<2).map {
      """
      {"Name": "g\($0)", "Count": 0, \(JobShape.rescheduling), "Update": {"MaxParallel": 0},
        "Tasks": [\(JobShape.task(.main))]}
      """
    }
    return """
      {"EnforceIndex": true, "JobModifyIndex": \(index), "Job": {"ID": "\(Self.contested.id)",
        "Meta": {"revision": "\(revision)"}, "TaskGroups": [\(groups.joined(separator: ", "))]}}
      """
  }

  private func chance(_ probability: Double) -> Bool { simulation.random.chance(probability) }
}

extension Simulation {
  /// The state of a leader that all servers know and that has applied all that is committed.
  var leaderState: StateStore? {
    guard let server = agreedLeader(of: "global")?.server, server.region.isEstablished,
      server.appliedIndex >= server.region.raft.commitIndex
    else { return nil }
    return server.state
  }
}
