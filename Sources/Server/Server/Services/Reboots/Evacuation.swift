import Base
import Scheduler
import State
import Wire
import Workload

/// Sorts the instances on a node into those that can move and those that must sit out its reboot.
///
/// A drain would also stop those that have nowhere to go, and so cost them their disks and their place. Here they stay
/// assigned to the node, whose agent stops them at the shutdown and starts them after the boot.
struct Evacuation {
  struct Group {
    let instances: [Allocation]
    var movable: [Allocation] = []
    /// Why the others stay.
    var reason = ""

    var first: Allocation { instances[0] }
  }

  private(set) var groups: [Group] = []

  init(of node: NodeID, _ snapshot: PlannerSnapshot) {
    var trial = MoveTrial(snapshot, without: node.record)
    let live = snapshot.state.allocations(on: node).filter { !$0.isTerminal }.sorted {
      ($0.name, $0.id) < ($1.name, $1.id)
    }
    let byGroup = Dictionary(grouping: live) { [$0.jobKey.namespace, $0.jobKey.id, $0.groupName] }
    for (_, instances) in byGroup.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
      var group = Group(instances: instances)
      guard let job = snapshot.job(group.first.jobKey), !job.isStopped else { continue }
      if job.type.runsEverywhere {
        group.reason = "it is a system job"
      } else if let tie = group.first.group?.tieToHost {
        group.reason = "\(tie) is on this host"
      } else if !group.first.runsToEnd {
        for instance in instances {
          // During a release the successor may run either version, so both must fit.
          var other = trial
          if let own = instance.job, own.version != job.version,
            case .unplaced(let reason) = other.move(instance, of: own)
          {
            group.reason = reason
            continue
          }
          let outcome = trial.move(instance, of: job)
          if case .unplaced(let reason) = outcome { group.reason = reason } else { group.movable.append(instance) }
        }
      }
      groups.append(group)
    }
  }
}

extension Evacuation.Group {
  /// The instances that the group's `migrate` block lets move at once.
  var nextBatch: ArraySlice<Allocation> {
    // An instance that does not serve costs nothing, and its successor may.
    (movable.filter { !$0.isServing } + movable.filter(\.isServing)).prefix(batchSize)
  }

  private var batchSize: Int { max(1, first.group?.migrate?.maxParallel ?? 1) }

  /// What the reboot does to the group.
  func sentence(timeout: Interval, _ state: StateStore) -> String {
    let label = first.label
    if first.runsToEnd {
      return "\(label) gets \(GoDuration.text(timeout)) to finish, or else starts again after the boot."
    }
    let elsewhere = state.allocations(of: first.jobKey).count {
      $0.groupName == first.groupName && $0.nodeID != first.nodeID && $0.isServing
    }
    let mirror = MirrorSet.all(in: state).first { set in
      set.isProtected(in: state) && VolumeUsers(of: set.volumes, in: state).all.contains { $0.id == first.id }
    }
    if let second = mirror?.second.flatMap(state.node) {
      return "\(label) switches to its mirror on \(second.name), and pauses for some seconds."
    }
    let staying = instances.count - movable.count
    guard staying == 0 else {
      let extent = elsewhere + movable.count > 0 ? " here, and goes on elsewhere" : ""
      return "\(label) pauses\(extent): \(reason)."
    }
    if elsewhere == 0, instances.count(where: \.isServing) <= batchSize {
      return "\(label) moves, and is down until it has started on another host."
    }
    let group = first.group
    let hasServices = group.map { !$0.services.isEmpty || $0.tasks.contains { !$0.services.isEmpty } } ?? false
    let waits = (group?.shutdownDelay ?? .zero) > .zero || group?.tasks.contains { $0.shutdownDelay > .zero } == true
    let risk = hasServices && !waits ? " Without a shutdown_delay, a proxy may lose a few requests." : ""
    return "\(label) moves, \(batchSize) at a time, and keeps serving.\(risk)"
  }
}

extension Allocation {
  /// The job's ID, with the group and the namespace where they are needed to tell it from others.
  var label: String { jobKey.label + ((job?.groups.count ?? 1) > 1 ? " (group \(groupName))" : "") }

  /// Batch work, or a step of a release.
  var runsToEnd: Bool { job?.type.runsToCompletion == true || isStep }

  /// It has been told to move or to stop, and its tasks have not ended yet.
  var isOnItsWayOut: Bool { !clientStatus.hasEnded && (desiredStatus != .run || transition.migrates == true) }

  /// It serves, or is starting and has not been found unhealthy.
  var isExpectedToServe: Bool {
    !isTerminal && !isOnItsWayOut && health?.isCanary != true && health?.isHealthy != false
      && (health?.isHealthy == nil || (clientStatus == .running && !failsChecks))
  }

  var isServing: Bool {
    let isJudgedByHand = deploymentID != nil && group?.update?.healthCheck == "manual"
    return isExpectedToServe && clientStatus == .running && !failsChecks
      && (health?.isHealthy == true || isJudgedByHand)
  }
}

extension JobKey {
  var label: String { namespace == "default" ? id : "\(id)@\(namespace)" }
}

extension Evacuation {
  /// The instances to replace at once when the host shuts down. The others wait for its boot, or for its heartbeat to
  /// expire: a disk or a CSI volume could not leave in time, and a `disconnect` block has its own rules.
  var replaceableAtShutdown: [Allocation] {
    groups.flatMap(\.movable).filter { instance in
      guard let group = instance.group, instance.transition.migrates != true else { return false }
      return !group.disk.isSticky && group.disconnect == nil && !group.volumes.values.contains { $0.type == "csi" }
    }
  }

  /// Has the scheduler replace the allocations, as it does those that a drain has marked.
  static func migrate(
    _ allocations: [Allocation], _ trigger: String, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    var transition = DesiredTransition()
    transition.migrates = true
    let (state, now) = (core.replica.state, core.now.wall)
    let jobs = Set(allocations.map(\.jobKey)).sorted().compactMap { state.job($0) }
    let evaluations = jobs.map { EvaluationTriggers.evaluation(of: $0, trigger, at: now, using: &effects.random) }
    core.writeInternal(
      .allocationTransition, TransitionUpdate(allocations.map { ($0.id, transition) }, evaluations), &effects)
    core.recordChange(to: jobs.map { .job($0.key) })
  }
}
