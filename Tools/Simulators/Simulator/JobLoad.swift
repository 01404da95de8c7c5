import Base
import Client
import HTTP
import State
import Workload

/// An operator who keeps running, changing, stopping and purging jobs through the HTTP API of any server, and remembers
/// what was acknowledged.
final class JobLoad {
  private enum Kind: CaseIterable {
    case service, rolling, onePerNode, system
  }

  private struct Record {
    let key: JobKey
    let kind: Kind
    /// The revision that must be in the state; nil if the job must not run.
    var revision: Int?
    /// A change had no definite response and may be applied at any time, so the job is left alone.
    var isUncertain = false
  }

  private static let jobsMax = 8
  private unowned let simulation: Simulation
  private var records: [Record] = []
  private var isOn = false
  private var revision = 0

  init(_ simulation: Simulation) { self.simulation = simulation }

  func begin() {
    isOn = true
    change()
  }

  func end() { isOn = false }

  /// The servers have been rolled back, and their current state is authoritative.
  func forgetChanges() {
    let state = simulation.agreedLeader(of: "global")?.server?.state
    for number in records.indices {
      records[number].revision = Self.revision(of: state?.job(records[number].key))
    }
  }

  private static func revision(of job: Job?) -> Int? {
    job?.isStopped == false ? job?.meta["revision"].flatMap { Int($0) } : nil
  }

  private func change() {
    guard isOn else { return }
    simulation.after(simulation.random.interval(.zero, .seconds(4))) { [self] in change() }
    if records.count(where: { !$0.isUncertain }) < 2, records.count < Self.jobsMax {
      let kind = Kind.allCases[simulation.random.below(Kind.allCases.count)]
      records.append(Record(key: JobKey(id: "\(kind)-\(records.count)"), kind: kind))
    }
    guard let number = records.indices.filter({ !records[$0].isUncertain }).randomElement(using: &simulation.random),
      let server = simulation.servers(of: "global").randomElement(using: &simulation.random)
    else { return }
    revision += 1
    let wanted = simulation.random.chance(0.8) ? revision : nil
    let path = "/v1/job/\(records[number].key.id)"
    let request =
      wanted == nil
      ? simulation.request(server, "DELETE", "\(path)?purge=\(simulation.random.chance(0.5))")
      : simulation.request(server, "PUT", path, text(of: records[number]))
    records[number].isUncertain = true
    let wasPeer = isPeer(server)
    simulation.after(.milliseconds(500)) { [self] in
      guard let request, let response = server.responses[request] else { return }
      if response.status == 400 || (response.status == 403 && wasPeer && isPeer(server)) {
        simulation.checker.violation(String(decoding: response.body, as: UTF8.self))
      }
      guard response.status == 200 else { return }
      records[number].revision = wanted
      records[number].isUncertain = false
      simulation.statistics.jobChanges += 1
    }
  }

  /// A server that was removed, or whose clone has taken its place, is correctly refused.
  private func isPeer(_ agent: VirtualAgent) -> Bool {
    simulation.servers(of: "global").allSatisfy {
      $0.server?.region.raft.configuration.server(address: "\(agent.plan.rpcAddress)") != nil
    }
  }

  private func text(of record: Record) -> String {
    """
    {"Job": {"ID": "\(record.key.id)", "Type": "\(record.kind == .system ? "system" : "service")",
      "Meta": {"revision": "\(revision)"},
      "Constraints": [\(record.kind == .onePerNode ? #"{"Operand": "distinct_hosts"}"# : "")],
      "TaskGroups": [{"Name": "g", "Count": \(record.kind == .system ? 1 : 1 + simulation.random.below(3)),
        "Update": {"MaxParallel": \(record.kind == .rolling ? 1 : 0), "MinHealthyTime": 500000000},
        "Tasks": [{"Name": "t", "Driver": "raw_exec", "Config": {"command": "x"},
          "Resources": {"CPU": 10, "MemoryMB": 16}}]}]}}
    """
  }

  /// Nil when every acknowledged change is in the state, every job has the allocations that it should have, and the
  /// clients run exactly those.
  func defect(clients: [VirtualAgent]) -> String? {
    guard let state = simulation.agreedLeader(of: "global")?.server?.state else { return "no leader" }
    var expected: Set<AllocationID> = []
    for record in records {
      let live = state.allocations(of: record.key).filter { !$0.isTerminal }
      if let defect = Self.defect(of: record, live, state, nodes: clients.count) { return "\(record.key.id) \(defect)" }
      expected.formUnion(live.map(\.id))
    }
    let running = clients.flatMap { $0.tasks.map(\.allocation) }.sorted()
    return running == expected.sorted() ? nil : "clients run \(running) instead of \(expected.sorted())"
  }

  private static func defect(of record: Record, _ live: [Allocation], _ state: StateStore, nodes: Int) -> String? {
    let job = state.job(record.key).flatMap { $0.isStopped ? nil : $0 }
    let revision = revision(of: job)
    if !record.isUncertain, revision != record.revision {
      return "has revision \(revision ?? 0), but \(record.revision ?? 0) was acknowledged"
    }
    if let one = live.first(where: { $0.clientStatus != .running }) { return "has \(one.id) \(one.clientStatus)" }
    guard let job, let count = job.groups.first?.count else { return live.isEmpty ? nil : "is stopped but runs" }
    if record.kind != .system, Set(live.map(\.name)).count < live.count { return "runs one name twice" }
    // A deployment fails when a clock jumps past its deadline, and then it places nothing.
    if let deployment = state.latestDeployment(of: record.key), deployment.jobVersion == job.version,
      deployment.status == .failed
    {
      return nil
    }
    let wanted =
      switch record.kind {
      case .service, .rolling: nodes > 0 ? count : 0
      case .onePerNode: min(count, nodes)
      case .system: nodes
      }
    let versions = live.map { $0.job?.version ?? 0 }
    return versions == Array(repeating: job.version, count: wanted)
      ? nil : "runs versions \(versions) instead of \(wanted) of version \(job.version)"
  }
}
