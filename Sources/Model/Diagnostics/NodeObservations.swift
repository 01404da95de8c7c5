import Base
import Wire
import Workload

/// A summary of a node's record, from which a caller can tell without a scan whether the node may have a diagnostic.
public struct NodeSymptoms: Sendable {
  /// The node's name, which need not be unique.
  public let name: String
  /// If false, the node has a diagnostic only when an allocation needs one of `unhealthyDrivers`.
  public let hasProblem: Bool
  /// The names of the drivers that the node reports as unhealthy.
  public let unhealthyDrivers: [String]
  /// The expiries that the node has announced, in the text form of `Expiry`.
  public let expiries: String?
  /// The node's subnet in the private network; empty for none.
  public let subnet: String
  /// The subnets of other nodes, without which a scan cannot judge this one's network.
  public let troubledPeers: [String]

  /// Decodes the node's drivers and events. When `NodeObservations` gains a diagnostic, add its condition here.
  public init(_ node: Node) {
    name = node.name
    subnet = node.attribute(PrivateNetwork.Attribute.subnet) ?? ""
    troubledPeers = NetworkObservations.troubledPeers(of: node)
    hasProblem =
      node.status != Node.ready || node.eligibility == Node.ineligible || node.isDraining
      || node.unresponsiveSince != nil
      || node.attribute(Pressure.attribute) != nil
      || node.attribute(PrivateNetwork.Attribute.fault) != nil || !troubledPeers.isEmpty
    unhealthyDrivers = Array(node.unhealthyDrivers.names)
    expiries = node.attribute(Expiry.attribute)
  }
}

/// The data that a scan has gathered about one node.
struct NodeObservations {
  let node: Node
  private(set) var row = Overview.NodeRow()
  /// Allocations that were lost with the node, or whose state is unknown.
  private var lostOrUnknownCount = 0
  /// Empty unless the node is ready, since its last report may be stale otherwise.
  let unhealthyDrivers: NameMap<DriverReport>
  let hasTroubledPeers: Bool
  /// By unhealthy driver: the jobs that need it here, and whether one of them has not been replaced elsewhere.
  private var driverUsers: NameMap<(jobs: Set<String>, isUrgent: Bool)> = [:]

  /// Beyond this number, diagnostics of one kind are merged into one.
  private static let unmergedMax = 5

  init(_ outline: NodeOutline) {
    node = outline.node
    hasTroubledPeers = !NetworkObservations.troubledPeers(of: node).isEmpty
    unhealthyDrivers = node.status == Node.ready ? node.unhealthyDrivers : [:]
    row.id = node.idAsRegistered
    row.name = node.name
    row.address = outline.address
    row.version = outline.version
    row.nomaddVersion = outline.nomaddVersion
    row.datacenter = node.datacenter
    row.pool = node.nodePool.isEmpty ? "default" : node.nodePool
    row.status = node.status
    row.isDraining = outline.isDraining
    row.isEligible = node.eligibility != Node.ineligible
    row.index = node.modifyIndex
    // A node whose resources cannot be decoded gets no allocations either, so its capacity is shown as zero.
    guard let capacity = try? node.capacity.decoded() else { return }
    if let cores = node.attribute("cpu.numcores").flatMap({ Int64($0) }), cores > 0 {
      row.coreMHz = capacity.cpu / cores
    }
    let reserve = (try? node.reservation.decoded()) ?? NodeReservation()
    row.total = Overview.Amounts(cpu: capacity.cpu, memoryMB: capacity.memoryMB, diskMB: capacity.diskMB)
      .subtracting(Overview.Amounts(cpu: reserve.cpu, memoryMB: reserve.memoryMB, diskMB: reserve.diskMB))
  }

  mutating func add(_ allocation: Allocation) {
    row.index = max(row.index, allocation.modifyIndex)
    let status = allocation.clientStatus
    if status == .unknown || (status == .lost && allocation.modifyIndex >= node.modifyIndex) { lostOrUnknownCount += 1 }
    guard !allocation.isTerminal else { return }
    // A node that misses the leader's pings is reported only if it has a live allocation, so the first sets the flag.
    if row.allocations == 0 { row.isUnresponsive = node.unresponsiveSince != nil }
    row.allocations += 1
    row.reserved.add(allocation.claim)
  }

  var isSchedulable: Bool { row.status == Node.ready && row.isEligible && !row.isDraining }

  /// Records which of the unhealthy drivers the allocation needs, or needed until it failed. `job` is the name to
  /// display.
  mutating func recordDrivers(of allocation: Allocation, job: String) {
    guard !allocation.isTerminal || allocation.clientStatus == .failed else { return }
    let isUrgent = allocation.desiredStatus == .run && allocation.nextAllocation == nil
    for task in allocation.group?.tasks ?? [] {
      // A driver that is not even detected may have been removed on purpose, so it counts only if it is still needed.
      guard let driver = unhealthyDrivers[task.driver], isUrgent || driver.isDetected else { continue }
      var users = driverUsers[task.driver] ?? ([], false)
      users.jobs.insert(job)
      users.isUrgent = users.isUrgent || isUrgent
      driverUsers[task.driver] = users
    }
  }

  /// The diagnostics on all nodes of a region, which are sorted by name.
  static func diagnostics(on nodes: [NodeObservations], merging: Bool = true) -> [Diagnostic] {
    guard !nodes.isEmpty else {
      var diagnostic = Diagnostic(.noNodes, .warning, "Cluster", "There is no host yet, so no job can run.")
      diagnostic.remedy =
        "Add --client to a server's command, or run 'nomadd init --client' where 'nomadd init' has set it up. For "
        + "another host, 'nomadd join-token client' prints the command."
      return [diagnostic]
    }
    // A reinstalled host leaves its old node record behind, which is not worth reporting.
    let ready = Set(nodes.filter { $0.row.status == Node.ready }.map { [$0.row.name, $0.row.address] })
    var all = nodes.filter { $0.row.status != Node.down || !ready.contains([$0.row.name, $0.row.address]) }
      .flatMap { [$0.diagnostic].compactMap(\.self) + $0.hostDiagnostics }
    all += NetworkObservations(nodes.map(\.node)).diagnostics
    let kinds: [(Diagnostic.Kind, String)] = [
      (.nodeDown, nodes.contains(where: \.row.isUnresponsive) ? "are down or do not answer" : "are down"),
      (.nodeDraining, "are draining"), (.nodeIneligible, "take no new work"),
      (.nodeAwaited, "have not found the restored cluster"), (.driverUnhealthy, "have an unhealthy driver"),
      (.diskFull, "have little or no disk left"), (.memoryFull, "have little memory left"),
      (.networkBroken, "have a problem in the private network"),
    ]
    return kinds.flatMap { kind, predicate in
      let ofKind = all.filter { $0.kind == kind }
      guard merging, ofKind.count > unmergedMax else { return ofKind }
      let severity = ofKind.map(\.severity).min { $0.rank < $1.rank } ?? .warning
      var diagnostic = Diagnostic(kind, severity, "Hosts", "\(ofKind.count) of \(nodes.count) hosts \(predicate).")
      diagnostic.cause = "They are \(listed(ofKind.map(\.subject)))."
      diagnostic.since = ofKind.map(\.since).min() ?? 0
      if kind == .nodeAwaited {
        diagnostic.remedy = "Run 'nomadd join' on each, with a token from 'nomadd join-token client'."
      } else if kind == .nodeDown {
        diagnostic.remedy = "Look for a common cause: the network, power, or a change to their agents."
      } else if [.driverUnhealthy, .diskFull, .memoryFull, .networkBroken].contains(kind) {
        diagnostic.remedy = ofKind[0].remedy
      }
      diagnostic.actions = [Diagnostic.Action(.node, "Hosts", "nomad node status")]
      return [diagnostic]
    }
  }

  /// The driver, disk and memory diagnostics of a node that is ready.
  private var hostDiagnostics: [Diagnostic] {
    guard row.status == Node.ready else { return [] }
    var pressure = node.attribute(Pressure.attribute).map(Pressure.init)?.diagnostics(on: row.name) ?? []
    for index in pressure.indices where pressure[index].kind == .diskFull && !node.formerCopies.isEmpty {
      let megabytes: Int64 = node.formerCopies.compactMap(\.bytes).reduce(0, +) >> 20
      pressure[index].remedy +=
        " Former copies of volumes take \(megabytes) MB; 'nomad volume copies -delete' erases them."
    }
    return ([driverDiagnostic].compactMap(\.self) + pressure).map { original in
      var diagnostic = original
      diagnostic.nodeID = row.id
      diagnostic.actions = [Diagnostic.Action(.node, "Host", "nomad node status -verbose \(row.id.shortID)")]
      return diagnostic
    }
  }

  /// One diagnostic for all unhealthy drivers that jobs need, since `docker` and `podman` may share a container engine.
  private var driverDiagnostic: Diagnostic? {
    guard let first = driverUsers.names.first, let driver = unhealthyDrivers[first] else { return nil }
    let jobs = Set(driverUsers.values.flatMap(\.jobs)).sorted()
    let subject = driverUsers.count == 1 ? "driver \(first) is" : "drivers \(listed(driverUsers.names)) are"
    let severity: Diagnostic.Severity = driverUsers.values.contains(where: \.isUrgent) ? .error : .warning
    var diagnostic = Diagnostic(.driverUnhealthy, severity, row.name, "The \(subject) not healthy.")
    diagnostic.cause = sentences(driver.description.asSentence, "No task of \(listed(jobs)) can start there.")
    diagnostic.remedy = Self.remedy(forDriver: first, on: node)
    diagnostic.since = driver.updatedAt.isZero ? 0 : driver.updatedAt.wall.unixMilliseconds
    return diagnostic
  }

  static func remedy(forDriver name: String, on node: Node? = nil) -> String {
    if let fault = node.flatMap(NetworkFault.init(of:)), fault.disablesDrivers {
      return fault.wording.remedy.asSentence
    }
    return switch name {
    case "docker": "Start the container engine on that host, as with 'systemctl start docker'."
    case "podman": "Start the container engine on that host, as with 'systemctl start podman.socket'."
    default: "Look at the agent's log on that host."
    }
  }

  private var isDrained: Bool {
    !row.isEligible && row.allocations == 0 && (try? node.lastDrain.decoded())?.status == "complete"
  }

  private var isMissingAfterRestore: Bool {
    row.status == Node.initializing
      && (try? node.events.decoded())?.contains { $0.message == NodeEvent.awaitedAfterRestore } == true
  }

  private var diagnostic: Diagnostic? {
    let id = row.id.shortID
    let restartAdvice =
      "Check that the host at \(row.address) is on, that its agent runs, and that it reaches a server."
    var diagnostic: Diagnostic
    if row.status == Node.down || row.status == Node.disconnected {
      let isDown = row.status == Node.down
      // A node that was drained first was most likely switched off on purpose.
      let severity: Diagnostic.Severity = lostOrUnknownCount > 0 ? .error : isDrained ? .notice : .warning
      diagnostic = Diagnostic(.nodeDown, severity, row.name, isDown ? "The host is down." : "The host is disconnected.")
      let instancesWere = "\(counted(lostOrUnknownCount, "instance")) \(lostOrUnknownCount == 1 ? "was" : "were")"
      diagnostic.cause = sentences(
        "Its agent has stopped sending heartbeats.",
        lostOrUnknownCount == 0
          ? "" : isDown ? "\(instancesWere) lost with it." : "\(instancesWere) on it, and may still be running.")
      diagnostic.remedy = restartAdvice + " If it is gone for good, run 'nomad node remove \(row.name.forShell)'."
      diagnostic.since = Interval.seconds(max(0, node.statusUpdatedAt)).nanoseconds / 1_000_000
    } else if row.isUnresponsive {
      // The kind is `nodeDown` already, so that the alert is not reported as resolved when the node goes down.
      diagnostic = Diagnostic(.nodeDown, .warning, row.name, "The host does not answer.")
      diagnostic.cause =
        "\(counted(row.allocations, "instance")) on it may be out of reach. It counts as down when its heartbeat "
        + "expires."
      diagnostic.remedy = restartAdvice
      diagnostic.since = node.unresponsiveSince?.unixMilliseconds ?? 0
    } else if isMissingAfterRestore {
      diagnostic = Diagnostic(.nodeAwaited, .warning, row.name, "The host has not found the restored cluster.")
      diagnostic.cause = "It gets no new work, and its instances count as lost if it stays away."
      diagnostic.remedy =
        "Run 'nomadd join' on the host at \(row.address), with a token from 'nomadd join-token client'. If the "
        + "host is gone, drain it with -force."
    } else if row.isDraining {
      diagnostic = Diagnostic(.nodeDraining, .notice, row.name, "The host is draining.")
      diagnostic.cause = "\(counted(row.allocations, "instance")) \(row.allocations == 1 ? "is" : "are") still on it."
      diagnostic.remedy =
        "Wait for the instances to migrate, or stop the drain. If the rest of its group is unhealthy, an instance "
        + "stays until the deadline and is then stopped anyway."
      if let drain = try? node.drainStrategy.decoded() {
        diagnostic.since = drain.startedAt.isZero ? 0 : drain.startedAt.wall.unixMilliseconds
        diagnostic.setNextEvent("Deadline", at: drain.forceDeadline.isZero ? nil : drain.forceDeadline.wall)
      }
      diagnostic.actions = [Diagnostic.Action(.stopDrain, "Stop drain", "nomad node drain -disable \(id)")]
    } else if !row.isEligible {
      diagnostic = Diagnostic(.nodeIneligible, .notice, row.name, "The host takes no new work.")
      diagnostic.cause = isDrained ? "It has been drained." : "It is marked as ineligible."
      diagnostic.remedy = "Make it eligible when it is ready for work again."
      diagnostic.actions = [Diagnostic.Action(.enable, "Make eligible", "nomad node eligibility -enable \(id)")]
    } else {
      return nil
    }
    diagnostic.nodeID = row.id
    diagnostic.actions.append(Diagnostic.Action(.node, "Host", "nomad node status \(id)"))
    return diagnostic
  }
}
