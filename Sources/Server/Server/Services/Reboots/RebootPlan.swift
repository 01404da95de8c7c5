import Base
import Scheduler
import State
import Wire
import Workload

/// Decides whether a request to reboot is accepted, and which hosts it covers. It changes nothing.
struct RebootPlan: Sendable {
  private(set) var run: RebootRun
  /// Whether `run` is the stored one, which the request follows or resumes.
  let continues: Bool
  /// What is left out, and what the whole cluster will notice.
  private(set) var notes: [String] = []

  /// For this long after a run, repeating its command reboots nothing.
  static let memory = Interval.hours(1)

  /// `last` is the stored run. Throws the reason for a refusal.
  init(
    _ request: RebootRequest, after last: RebootRun?, _ servers: RebootServers, _ state: StateStore, newID: String,
    at now: WallTime
  ) throws {
    guard request.isForAll == request.nodeID.isEmpty else { throw RequestError.invalid("name one host, or all") }
    guard request.timeout >= .zero, request.timeout <= .hours(24) else {
      throw RequestError.invalid("the timeout must be between 0 and 24h")
    }
    continues = last?.isOpen == true
    run = last.flatMap { $0.isOpen ? $0 : nil } ?? RebootRun()
    if request.timeout > .zero { run.timeout = request.timeout }
    if continues {
      try resume(request)
      return
    }
    if let other = servers.all.first(where: { !$0.knowsReboots }) {
      throw RequestError.invalid("the server \(other.name) runs Nomad; reboots need nomadd on every server")
    }
    run.id = newID
    run.isForAll = request.isForAll
    run.earlier = last?.earlier.filter { now < $0.endedAt + Self.memory } ?? []
    var nodes: [Node] = []
    state.forEachNode { if request.isForAll || "\($0.id)" == request.nodeID { nodes.append($0) } }
    guard !nodes.isEmpty else { throw RequestError.invalid("there is no such host") }
    func rank(_ node: Node) -> Int { servers.on(node).contains(where: \.isLeader) ? 1 : 0 }
    for node in nodes.sorted(by: { (rank($0), $0.name, $0.id) < (rank($1), $1.name, $1.id) }) {
      try add(node, request, servers)
    }
    guard request.isForAll else { return }
    let covered = Set(nodes.flatMap(servers.on).map(\.name))
    for server in servers.all where !covered.contains(server.name) {
      notes.append(
        "\(server.name) is left out: it is only a server, whose agent may not reboot its host. Afterwards, run "
          + "'nomad operator restart-check -wait 5m && systemctl reboot' there.")
    }
  }

  private mutating func resume(_ request: RebootRequest) throws {
    guard request.isForAll == run.isForAll, request.isForAll || request.nodeID == run.hosts.first?.id else {
      throw RequestError.coded(
        409, "'nomad node reboot \(run.target)' has not ended; repeat it, or run 'nomad node reboot -cancel'")
    }
    guard run.status == .stopped else { return }
    run.status = .running
    run.text = "Going on."
    // A host that has not gone down may have got new work since.
    if let turn = run.turn, run.hosts[turn].phase == .rebooting { run.hosts[turn].phase = .moving }
  }

  private mutating func add(_ node: Node, _ request: RebootRequest, _ servers: RebootServers) throws {
    if !request.repeats, run.earlier.contains(where: { $0.id == "\(node.id)" && $0.bootID != node.bootID }) {
      return notes.append("\(node.name) is left out: it was rebooted within the last hour. -again reboots it anyway.")
    }
    if let reason = Self.inability(of: node) { throw RequestError.invalid("\(node.name) \(reason)") }
    if let reason = servers.obstacle(toRebooting: node) { throw RequestError.invalid(reason) }
    if servers.voterCount == 1, servers.on(node).contains(where: \.isVoter) {
      notes.append("\(node.name) is the only server, so the API and all scheduling pause until it is back.")
    }
    run.hosts.append(RebootRun.Host(id: "\(node.id)", name: node.name))
  }

  /// Why the node cannot be rebooted, as the rest of a sentence that begins with its name.
  static func inability(of node: Node) -> String? {
    guard node.status == Node.ready else {
      return "is \(node.status); bring it back, or reboot the other hosts by name"
    }
    if node.isDraining { return "is being drained; wait for the end of that, or stop it" }
    let cannot = "cannot reboot itself, because "
    switch node.attribute(RebootAbility.attribute).flatMap(RebootAbility.init(rawValue:)) {
    case .able: return node.bootID.isEmpty ? cannot + "its agent cannot read the boot ID" : nil
    case .notRoot: return cannot + "its agent does not run as root"
    case .noService: return cannot + "its agent is not a service of systemd"
    case nil: return cannot + "it runs Nomad's client"
    }
  }
}

/// The reply to a dry run.
struct RebootForecast: Record, Sendable {
  struct Host: Record, Sendable {
    var name = ""
    /// A sentence for each group on the host.
    var effects: [String] = []

    mutating func declare(_ field: inout Fields) {
      field("Name", &name)
      field("Effects", &effects, .neverNil)
    }
  }

  var continues = false
  var hosts: [Host] = []
  var notes: [String] = []

  mutating func declare(_ field: inout Fields) {
    field("Continues", &continues)
    field("Hosts", &hosts, .neverNil)
    field("Notes", &notes, .neverNil)
  }
}

extension RebootForecast {
  /// Each host is judged by where the instances are now. It places all of them on trial, so call it off the loop.
  init(_ plan: RebootPlan, _ snapshot: PlannerSnapshot) {
    continues = plan.continues
    notes = plan.notes
    for host in plan.run.hosts where host.phase != .done {
      guard let id = try? NodeID(host.id) else { continue }
      let effects = Evacuation(of: id, snapshot).groups.map { $0.sentence(timeout: plan.run.timeout, snapshot.state) }
      hosts.append(Host(name: host.name, effects: effects))
    }
  }
}
