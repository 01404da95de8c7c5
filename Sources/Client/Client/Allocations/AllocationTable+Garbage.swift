import Base
import Crypto
import History
import Workload

/// The operator's limits on allocations, and the garbage collection settings.
public struct AllocationRules: Hashable, Sendable {
  /// `max_kill_timeout`: caps every `kill_timeout`.
  public var killTimeoutMax = Interval.seconds(30) {
    didSet { releaseKillTimeoutMax = killTimeoutMax }
  }
  /// The cap for a group with `ReleaseRules`, whose `stop_grace_period` holds unless the operator has set a cap.
  private(set) var releaseKillTimeoutMax = Interval.hours(1)
  /// The opposite of `disable_remote_exec`; false refuses `nomad alloc exec`.
  public var allowsExec = true
  /// Whether the ports of bridge and CNI networks answer at all addresses of the host, and not only at their own.
  public var publishesPortsEverywhere = true
  /// Whether the ports of the host network `public` also answer at the host's IPv6 addresses.
  public var publishesOverIPv6 = false
  /// How long an allocation serves at least after it has left the catalog, so that other nodes can follow.
  public var shutdownDelayMin = Interval.zero
  /// For each driver, the agent's environment variables that its tasks neither inherit nor can interpolate.
  public var withheldVariables: [String: Set<String>] = [:]
  /// The most health checks of one job that may run at the same time on this node.
  public var runningChecksMax = 256
  /// Whether services with `provider = "nomad"` are deregistered while their checks fail.
  public var withdrawsFailingServices = false
  /// What the operator allows templates to do.
  public var templates = TemplateRules()
  /// The agent's `consul` block.
  public var consul = ConsulSettings()
  /// The agent's `vault` block.
  public var vault = VaultSettings()
  /// Encrypts the secrets in allocation records. If the key is missing or has changed, a restarted agent fetches the
  /// secrets again.
  public var secretsKey: AESGCM?
  /// `gc_interval`: the time between two garbage collections.
  public var gcInterval = Interval.minutes(1)
  /// Above this many allocations, live ones included, the oldest terminal ones are collected.
  public var gcCount = 50
  /// `gc_disk_usage_threshold`: ended allocations are removed while more of the disk is used, from 0 to 100.
  public var gcDiskPercent = 80.0
  /// `gc_inode_usage_threshold`: the same for inodes.
  public var gcInodePercent = 70.0
  public var keptLogs = KeptLogLimits()

  public init() {}
}

/// The limits of the logs that outlive the directories of their allocations.
public struct KeptLogLimits: Hashable, Sendable {
  /// `log_retention`: counted from the removal of the directory.
  public var retention = Period.retention
  /// `log_retention_size`: for all of them together.
  public var bytesMax = 2_000_000_000

  public init() {}
}

extension ClientMachine {
  /// The allocations whose logs are still in their own directories, in no order.
  public var loggedAllocations: [LoggedAllocation] {
    core.allocations.machines.values.map { LoggedAllocation($0.allocation, job: $0.job) }
  }
}

extension AllocationTable {
  /// Nil unless the allocation is here, or was until it was collected.
  func namespace(of id: AllocationID) -> String? {
    machines[id]?.allocation.jobKey.namespace ?? collected[id]?.namespace
  }

  /// The minimum time to keep an ended allocation, so that users can still read its logs.
  static let retentionMin = Interval.minutes(1)

  /// Allocations eligible for garbage collection, oldest first.
  func garbage(at now: Moment) -> [(end: WallTime, id: AllocationID)] {
    // An allocation is kept while a replacement may take over its ephemeral disk, while the servers have not confirmed
    // its restored record, and while that record is being synced to disk.
    let stillNeeded = Set(
      machines.values.filter { $0.disk.phase != .done && !$0.hasEnded }.flatMap { diskSources(for: $0) }
    ).union(restored.unconfirmed).union(machines.keys.filter(isSyncingRecord))
    let ended: [(end: WallTime, id: AllocationID)] = machines.values
      .filter { $0.hasEnded && !unreported.contains($0.id) && !stillNeeded.contains($0.id) }
      .map { (end: $0.tasks.map(\.state.finishedAt.wall).max() ?? $0.allocation.createTime, id: $0.id) }
    return ended.filter { !awaitsMigration(of: $0.id, endedAt: $0.end, at: now) }
      .sorted { ($0.end, $0.id) < ($1.end, $1.id) }
  }

  mutating func collect(_ id: AllocationID) -> [Output] {
    guard let machine = machines.removeValue(forKey: id) else { return [] }
    // The entry in `collected` keeps the allocation from being fetched again. `finished` is persisted, and keeps it
    // from running again after the servers are restored from a snapshot.
    collected[id] = (machine.allocation.allocModifyIndex, machine.allocation.jobKey.namespace)
    finished.add(machine)
    return Self.removal(of: machine)
  }

  static func removal(of machine: AllocationMachine) -> [Output] {
    let logs = TaskHook.keepLogs(LoggedAllocation(machine.allocation, job: machine.job))
    return [
      .task(.hook(TaskID(allocation: machine.id, task: ""), logs)), .task(.removeDirectory(machine.id)),
      .store(machine.id, nil),
    ]
  }

  mutating func collectGarbage(at now: Moment) -> [Output] {
    let rules = host.rules
    if collectsAt == nil, machines.values.contains(where: \.hasEnded) { collectsAt = now.instant + rules.gcInterval }
    guard isDiskFull || now.instant >= collectsAt ?? .distantFuture else { return [] }
    let retention = min(Self.retentionMin, rules.gcInterval)
    let collectable = garbage(at: now).filter { $0.end + retention <= now.wall || $0.end.isAhead(of: now.wall) }
      .filter { machines[$0.id]?.keepsDiskForReplacement(endedAt: $0.end, at: now.wall) != true }.map(\.id)
    let excess = max(isDiskFull ? 1 : 0, machines.count - rules.gcCount)
    var outputs: [Output] = []
    for id in collectable.prefix(excess) { outputs += collect(id) }
    if !isDiskFull, let next = collectable.dropFirst(excess).first {
      // Measures disk usage, and the answer sets `isDiskFull`. The hook concerns no task, but needs some `TaskID`.
      outputs.append(.task(.hook(TaskID(allocation: next, task: ""), .measureDisk)))
    }
    // Disk usage takes a moment to reflect a removal.
    collectsAt =
      machines.values.contains(where: \.hasEnded) ? now.instant + (isDiskFull ? .seconds(2) : rules.gcInterval) : nil
    isDiskFull = false
    return outputs
  }
}
