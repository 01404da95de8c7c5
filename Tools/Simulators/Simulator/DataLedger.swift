import Base
import Client
import Server
import State
import Wire
import Workload

/// Lets the tasks of `DataScenario` write to its volume, and checks the disks against what users were told.
final class DataLedger {
  /// The latest state that any server has applied.
  private(set) var state: StateStore?
  /// The nodes that a push has named as the holders of an image, by its name. An entry lasts while the image is needed.
  var images: [String: (files: [String], holders: [String])] = [:]
  /// Whether hosts reach each other in spite of a cut.
  var hasPublicWay = false
  /// A user has overridden the servers' caution, and so takes the blame for two writers or a broken migration.
  var hasForced = false
  private let clients: [VirtualAgent]
  private unowned let simulation: Simulation
  /// How many writes tasks have acknowledged, by `VolumeContent.origin`.
  private var acknowledged: [String: Int] = [:]
  /// The origins that the volume has had, the current one last.
  private var origins: [String] = []
  /// When the record last named each node.
  private var lastHome: [String: Instant] = [:]
  /// The allocations that were on a node while it was not ready, which a restore takes to mean lost.
  private var abandoned: Set<AllocationID> = []
  /// The nodes that a probe may rightly have missed: they were off, or had just come back to the servers.
  private var excused: Set<String> = []
  /// The nodes that have acknowledged a write after their copy was replaced, of which no user has been told yet.
  private var unreported: Set<String> = []
  private var stoppedWriters: Set<AllocationID> = []

  var volume: HostVolumeConfig? { state?.hostVolumes.map(\.config).first { $0.name == "data" } }
  var isHomeDown: Bool { (try? NodeID(volume?.nodeID ?? "")).flatMap { state?.status(ofNode: $0) } == Node.down }
  /// The job's other volumes. Its task writes to all at once, so they must always equal `volume`.
  var companions: [HostVolumeConfig] { state?.hostVolumes.map(\.config).filter { $0.name != "data" } ?? [] }
  /// The ID of the node that had the volume before the present one.
  var formerHome: String? { lastHome.map { ($1, $0) }.sorted(by: <).dropLast().last?.1 }

  init(_ clients: [VirtualAgent], in simulation: Simulation) {
    self.clients = clients
    self.simulation = simulation
    for client in clients {
      client.volumes?.willRename = { [unowned self, unowned client] in
        require(client.writers.isEmpty, "\(client.plan.name) renames the volume under a running task")
      }
    }
  }

  func observe(_ newer: StateStore) {
    state = newer
    newer.forEachNode { if $0.status != Node.ready { abandoned.formUnion(newer.allocations(on: $0.id).map(\.id)) } }
    checkTurns(newer)
    check()
  }

  /// Only a move or a restore asks for the writer to be migrated.
  private func checkTurns(_ state: StateStore) {
    let all = state.allocations(of: JobKey(id: "db"))
    for writer in all where writer.transition.migrates == true && stoppedWriters.insert(writer.id).inserted {
      let steps = all.filter {
        $0.isStep && $0.clientStatus == .running && !$0.isTerminal && !abandoned.contains($0.id)
      }
      require(steps.isEmpty || hasForced || abandoned.contains(writer.id), "the database is stopped under a migration")
    }
  }

  /// The servers must keep their note of a copy with such writes until it has the path that users are shown.
  private func checkReports(of volume: HostVolumeConfig) {
    guard !unreported.isEmpty, let state else { return }
    let copies = volume.abandonedCopies(in: state)
    // Who brings the volume back to that node is shown its former copy there.
    unreported.subtract([volume.nodeID] + copies.filter { !$0.path.isEmpty }.map(\.nodeID))
    require(unreported.isSubset(of: copies.map(\.nodeID)), "writes to a replaced copy have vanished in silence")
  }

  /// Checks the disks, and then has every running task write once.
  func check() {
    for (name, image) in images.sorted(by: { $0.key < $1.key }) {
      for client in clients where image.holders.contains(client.nodeID) {
        require(client.blobs?.files.isSuperset(of: image.files) == true, "\(client.plan.name) lacks a blob of \(name)")
      }
    }
    guard let volume, let home = clients.first(where: { $0.nodeID == volume.nodeID }) else { return }
    let name = home.plan.name
    guard let content = home.volumes?.homes[volume.id] else {
      return simulation.checker.violation("the volume's record names \(name), which does not have its data")
    }
    for other in companions {
      require(other.nodeID == volume.nodeID, "the job's volumes are on two nodes")
      require(home.volumes?.homes[other.id] == content, "the job's volumes on \(name) are of different instants")
    }
    let expected = acknowledged[content.origin, default: 0]
    require(content.writes == expected, "\(name) has \(content.writes) of \(expected) acknowledged writes")
    if origins.last != content.origin {
      require(!origins.contains(content.origin), "\(name) has brought back the data from before a restore")
      origins.append(content.origin)
    }
    lastHome[volume.nodeID] = simulation.now
    require(home.writers.count <= 1, "the volume has \(home.writers.count) writers on \(name)")
    for client in clients {
      let isReady = state?.status(ofNode: (try? NodeID(client.nodeID)) ?? NodeID(high: 0, low: 0)) == Node.ready
      let hasGivenUp = client.writers.contains { abandoned.contains($0.allocation) }
      if client.isWithoutPower || (isReady && hasGivenUp) { excused.insert(client.nodeID) }
      if client === home, isReady, !hasGivenUp, !client.writers.isEmpty { excused.remove(client.nodeID) }
    }
    for other in clients where other !== home {
      guard let copy = other.volumes?.homes[volume.id], !other.writers.isEmpty else { continue }
      // Nobody can stop the tasks of a lost node. Who restores the volume elsewhere gives up what they write.
      let isGivenUp = copy.origin != content.origin && other.writers.allSatisfy { abandoned.contains($0.allocation) }
      require(isGivenUp, "\(other.plan.name) writes to the volume, which is on \(name)")
      require(
        !hasPublicWay || hasForced || excused.contains(other.nodeID),
        "the volume was restored on \(name) while \(other.plan.name) answered and wrote")
      for one in [volume] + companions { other.volumes?.writtenAt[one.id] = simulation.moment(other).wall }
      unreported.insert(other.nodeID)
    }
    checkReports(of: volume)
    guard !home.writers.isEmpty else { return }
    for one in [volume] + companions { home.volumes?.homes[one.id]?.writes += 1 }
    acknowledged[content.origin] = expected + 1
  }

  /// A move or a restore that was asked for at `start` is reported as successful.
  func succeeded(_ activity: VolumeActivity, since start: Instant) {
    check()
    let action = activity.change.action
    require(lastHome[activity.change.nodeID, default: .start] >= start, "a successful \(action) has missed its node")
    require(action != .restore || origins.contains(activity.id), "a successful restore has not replaced the data")
  }

  private func require(_ condition: Bool, _ violation: @autoclosure () -> String) {
    if !condition { simulation.checker.violation(violation()) }
  }
}

extension VirtualAgent {
  /// Its tasks that write to the volumes of `DataScenario`.
  var writers: Set<TaskID> { tasks.filter { $0.task == TaskRole.main.rawValue } }
}
