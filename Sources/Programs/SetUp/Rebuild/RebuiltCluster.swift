import APIClient
import Base
import Configuration
import Daemon
import Descriptors
import Glibc
import HTTP
import Reactor
import State
import Workload

/// The steps of a rebuild that go through the local agent's API. Each can be repeated.
struct RebuiltCluster {
  private let client: APIClient

  /// How long a restarted agent may take to lead, and to register its node.
  private static let startTimeout = Interval.seconds(120)
  /// A task that crashes at its start runs for a moment too.
  private static let steadyTime = Interval.seconds(5)

  init(_ given: AgentConfiguration, token: String) throws {
    client = try given.localClient(token: token)
  }

  /// Waits for the agent and its leader.
  @discardableResult
  func ask(_ path: String, in namespace: String = "*", method: String = "GET", _ body: JSONValue? = nil) throws
    -> JSONValue
  {
    let end = Loop.monotonicNow() + Self.startTimeout
    while true {
      do throws(ClientError) {
        let reply = try client.send(
          method, "/v1/" + path, [("namespace", namespace)], body: body.map { Array($0.text().utf8) })
        return reply.body.isEmpty ? .null : try client.json(reply)
      } catch {
        guard error.status == nil || error.status == 429 || error.code == .noLeader, Loop.monotonicNow() < end else {
          throw StartFailure(sentence: error.text)
        }
      }
      usleep(300_000)
    }
  }

  func purgeLostNodes() throws {
    let lost = try ask("nodes").list(of: NodeView.self).filter { $0.status != Node.ready }
    for node in lost { try ask("node/\(node.id)/purge", in: "default", method: "POST") }
    if !lost.isEmpty { printNote("This cluster goes on without its former nodes (\(lost.count)).") }
  }

  // MARK: Jobs

  /// The jobs that run or are going to, whole.
  func liveJobs() throws -> [JobView] {
    try ask("jobs").list(of: JobView.self).filter { !$0.stop && ($0.status != "dead" || $0.isLongRunning) }
      .map { try ask($0.path, in: $0.namespace).as(JobView.self) }
  }

  func stop(_ job: JobView, because reason: String) throws {
    try ask(job.path, in: job.namespace, method: "DELETE")
    printNote("The job \(job.label) stays stopped, because \(reason).")
  }

  /// Also stops the runs of a periodic or parameterized job.
  func stop(jobsNamed names: [String]) throws {
    for name in names {
      let jobs = try ask("jobs").list(of: JobView.self).filter { job in
        [job.id, job.parentID].contains { !$0.isEmpty && [$0, job.namespace + "/" + $0].contains(name) }
      }
      guard !jobs.isEmpty else {
        throw StartFailure(sentence: "there is no job \(name.quoted) to skip; see `nomad status -namespace '*'`")
      }
      for job in jobs where !job.stop { try stop(job, because: "of --skip") }
    }
  }

  /// Returns a line for each service or system job of which a group has no working instance after this time.
  func awaitJobs(of saved: StateStore, within limit: Interval) throws -> [String] {
    func hadFailed(_ job: JobView) -> Bool {
      let all = saved.allocations(of: JobKey(namespace: job.namespace, id: job.id))
      return all.allSatisfy(\.isTerminal) && all.contains { $0.clientStatus == .failed && $0.desiredStatus == .run }
    }
    for job in try liveJobs() where job.isLongRunning && hadFailed(job) {
      printNote("The job \(job.label) had failed before the backup, and is not awaited.")
    }
    var jobs = try liveJobs().filter { $0.isLongRunning && !hadFailed($0) }
    if !jobs.isEmpty { printNote("Waiting for \(jobs.map(\.label).joined(separator: ", ")).") }
    let end = Loop.monotonicNow() + limit
    while true {
      let nodes = try nodeIDs()
      let working = try ask("allocations").list(of: AllocationView.self).filter { Self.works($0, on: nodes) }
      let counts = Dictionary(working.map { ([$0.namespace, $0.jobID, $0.taskGroup], 1) }, uniquingKeysWith: +)
      let short = jobs.flatMap { job in
        job.taskGroups.map { (job: job, group: $0, count: counts[[job.namespace, job.id, $0.name]] ?? 0) }
      }.filter { $0.count < $0.group.count ?? 1 }
      if short.contains(where: { $0.count == 0 }), Loop.monotonicNow() < end {
        sleep(1)
        // The operator may stop a job that cannot come back.
        jobs = try liveJobs().filter { $0.isLongRunning && !hadFailed($0) }
        continue
      }
      for (job, group, count) in short where count > 0 {
        printNote("So far \(job.label) has \(count) of \(group.count ?? 1) instances of \(group.name.quoted).")
      }
      let diagnostics = try ask("overview").as(OverviewView.self).diagnostics ?? []
      return short.filter { $0.count == 0 }.map { job, group, _ in
        let found = diagnostics.first { $0.namespace == job.namespace && $0.json.text("JobID") == job.id }
        return "job \(job.label): its group \(group.name.quoted) does not run. \(found?.cause ?? "")".trimmed()
      }
    }
  }

  private static func works(_ allocation: AllocationView, on nodes: Set<String>) -> Bool {
    if allocation.clientDescription == Allocation.doneDescription { return true }
    let tasks = (allocation.taskStates.json.object?.members ?? []).map { $0.value.as(TaskStateView.self) }
    let latestStart = Loop.wallNow().unixNanoseconds - steadyTime.nanoseconds
    return nodes.contains(allocation.nodeID) && allocation.clientStatus == "running" && allocation.failingChecks.isEmpty
      && tasks.allSatisfy { task in
        task.state == "running"
          ? task.startedAt?.nanoseconds ?? 0 < latestStart : task.state == "dead" || task.restarts == 0
      }
  }

  private func nodeIDs() throws -> Set<String> { Set(try ask("nodes").list(of: NodeView.self).map(\.id)) }

  // MARK: Volumes

  /// Restores the volumes of the lost nodes to this host, and returns a line for each that has not come back.
  func restoreVolumes(from repository: BackupRepository) throws -> [String] {
    let node = try awaitOwnNode()
    var credentials = JSONObject()
    for (name, value) in repository.credentials { credentials[name] = .string(value) }
    // The storage may have another address or other keys than when the state was saved.
    let settings: JSONValue = [
      "Location": .string(repository.location), "Password": .string(repository.password),
      "Credentials": .object(credentials), "StateID": .string(repository.stateID),
    ]
    try ask("volumes/backups", in: "default", method: "PUT", settings)
    // The leader compares its records with the repository, and an interrupted command may have left a restore running.
    while try backups().activities.contains(where: { !$0.hasEnded }) { usleep(300_000) }
    let nodes = try nodeIDs()
    var tried: Set<String> = []
    var losses: [String] = []
    while let history = try backups().volumes.first(where: {
      ["dynamic", "static"].contains($0.kind) && !nodes.contains($0.volume.nodeID) && !tried.contains($0.volume.id)
    }) {
      tried.insert(history.volume.id)
      do { try restore(history, to: node) } catch {
        losses.append("volume \(history.volume.name) (\(history.volume.id.prefix(8))): \(error)")
      }
    }
    return losses
  }

  private func backups() throws -> VolumeBackupsView { try ask("volumes/backups").as(VolumeBackupsView.self) }

  private func awaitOwnNode() throws -> String {
    var id: String?
    let isReady = try waitUntil(within: Self.startTimeout) {
      id = try ask("agent/self").as(AgentView.self).stats.client?.nodeID
      return try ask("nodes").list(of: NodeView.self).contains { $0.id == id && $0.status == Node.ready }
    }
    guard isReady, let id else {
      throw StartFailure(sentence: "this host's node is not ready; see `journalctl -u nomadd`, and repeat this command")
    }
    return id
  }

  private func restore(_ history: VolumeHistoryView, to node: String) throws {
    let volume = history.volume
    guard let snapshot = history.snapshots.first else {
      throw SpoolError("it has no backup; to start empty, run 'nomad volume delete -force', and create it again")
    }
    printNote("Restoring the volume \(volume.name) to \(WallTime(unixNanoseconds: snapshot.timeNanos).inWholeSeconds).")
    let change: JSONValue = ["Action": "restore", "VolumeID": .string(volume.id), "NodeID": .string(node)]
    let id = try ask("volumes/changes", in: volume.namespace, method: "PUT", change).text("ID")
    while let activity = try backups().activities.first(where: { $0.id == id }) {
      guard activity.failure.isEmpty else { throw SpoolError(activity.failure) }
      if activity.hasEnded { return }
      usleep(300_000)
    }
    throw SpoolError("the server has restarted meanwhile")
  }
}

extension JobView {
  var label: String { (namespace == "default" ? id : namespace + "/" + id).withoutControls() }
  fileprivate var path: String { "job/" + id.percentEncoded() }
  fileprivate var isLongRunning: Bool { type == "service" || type == "system" }
}
