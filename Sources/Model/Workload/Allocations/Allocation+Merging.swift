import Base
import Wire

// Merges updates into stored allocations. Must match Nomad, so that all servers have the same state.

extension Allocation {
  /// The record after a plan has written it. `old` is the stored record, or nil for a new allocation.
  public func planned(over old: Allocation?, job planJob: Job?, at index: UInt64) -> Allocation {
    var new = self
    new.addResourceSum()
    new.modifyIndex = index
    new.allocModifyIndex = index
    if new.job == nil, !new.isTerminal { new.job = planJob }
    guard let old else {
      new.createIndex = index
      return new
    }
    new.createIndex = old.createIndex
    // The field is in copy-on-write storage, so assigning even an equal value could copy it.
    if new.nextAllocation != old.nextAllocation { new.nextAllocation = old.nextAllocation }
    new.states = old.states
    new.failingChecks = old.failingChecks
    if new.job == nil { new.job = old.job }
    // The client owns the status, unless it is disconnected.
    if new.clientStatus != .lost, new.clientStatus != .unknown {
      new.clientStatus = old.clientStatus
      new.clientDescription = old.clientDescription
    }
    // It ended while the plan that moves it to another deployment was on its way, so its client will not report again.
    if new.deploymentID != old.deploymentID { new.deriveHealthFromEnd(at: index) }
    return new
  }

  /// Applies a stop from a plan.
  public mutating func stop(
    _ status: DesiredStatus, _ description: String, clientStatus: ClientStatus? = nil,
    followUp: EvaluationID? = nil, modifyTime: WallTime, at index: UInt64
  ) {
    desiredStatus = status
    desiredDescription = description
    if let clientStatus { self.clientStatus = clientStatus }
    if let followUp { followUpEvaluation = followUp }
    self.modifyTime = modifyTime
    modifyIndex = index
    allocModifyIndex = index
  }

  /// Applies a client update. `allocModifyIndex` is unchanged, so the client is not notified of its own update.
  public mutating func applyClientUpdate(report: Allocation, at index: UInt64) {
    clientStatus = report.clientStatus
    clientDescription = report.clientDescription
    states = report.states
    network = report.network
    failingChecks = report.failingChecks
    modifyTime = report.modifyTime
    modifyIndex = index
    defer { deriveHealthFromEnd(at: index) }
    guard let reported = report.health, let isHealthy = reported.isHealthy, isHealthy != health?.isHealthy else {
      return
    }
    setHealth(isHealthy, timestamp: reported.timestamp, at: index)
  }

  /// No deadline watches a step, so its end must decide its health even if no client reports that.
  private mutating func deriveHealthFromEnd(at index: UInt64) {
    guard health?.isHealthy == nil, isDone || (clientStatus == .failed && isStep) else { return }
    setHealth(isDone, timestamp: GoTime(modifyTime), at: index)
  }

  /// Records the allocation's deployment health and the log index of the change. The canary flag is preserved.
  public mutating func setHealth(_ isHealthy: Bool, timestamp: GoTime, at index: UInt64) {
    var health = health ?? AllocationHealth()
    health.isHealthy = isHealthy
    health.timestamp = timestamp
    health.modifyIndex = index
    self.health = health
  }
}

extension Deployment {
  /// Updates the counts for one allocation. Every server does this on each write.
  public mutating func accountFor(_ new: Allocation, replacing old: Allocation?, at index: UInt64) {
    guard new.deploymentID == id, var group = groups[new.groupName] else { return }
    defer {
      if hasHeldGroups {
        // An allocation already runs while its main tasks wait for a prestart task.
        let states = new.taskStates()
        let isPending = new.group?.tasks.contains { $0.lifecycle == nil && states[$0.name]?.state == .pending } ?? false
        let isReady = new.isReady && group.desiredTotal == 1 && group.desiredCanaries == 0
        let reached: GroupOrder.Condition? =
          isReady ? .healthy : new.clientStatus == .running && !isPending ? .started : nil
        releaseDependants(of: new.groupName, reached: reached, at: new.modifyTime, index: index)
      }
    }
    let wasInDeployment = old?.deploymentID == id
    if !wasInDeployment {
      group.placed += 1
      if new.health?.isCanary == true { group.placedCanaries.append(new.id) }
      if group.progressDeadline > .zero, group.requireProgressBy.isZero {
        group.requireProgressBy = GoTime(new.modifyTime + group.progressDeadline)
      }
    }
    let before = wasInDeployment ? old?.health?.isHealthy : nil
    let after = new.health?.isHealthy
    if before != after {
      group.healthy += (after == true ? 1 : 0) - (before == true ? 1 : 0)
      group.unhealthy += (after == false ? 1 : 0) - (before == false ? 1 : 0)
      if after == true, group.progressDeadline > .zero, let time = new.health?.timestamp.wall {
        let next = time + group.progressDeadline
        if next > group.requireProgressBy.wall || group.requireProgressBy.isZero {
          group.requireProgressBy = GoTime(next)
        }
      }
    }
    guard group != groups[new.groupName] else { return }
    groups[new.groupName] = group
    modifyIndex = index
  }

  /// Promotes the canaries of the named groups, or of all groups if `names` is nil.
  public mutating func promote(_ names: [String]?, at time: WallTime, index: UInt64) {
    for name in groups.names where names?.contains(name) ?? true {
      guard var group = groups[name] else { continue }
      group.isPromoted = true
      if group.progressDeadline > .zero { group.requireProgressBy = GoTime(time + group.progressDeadline) }
      groups[name] = group
      releaseDependants(of: name, reached: nil, at: time, index: index)
    }
    if status == .running { statusDescription = runningDescription }
    modifyTime = time
    modifyIndex = index
  }
}

extension WallTime {
  /// Saturates instead of overflowing.
  public static func + (time: WallTime, interval: Interval) -> WallTime {
    WallTime(unixNanoseconds: (Interval(nanoseconds: time.unixNanoseconds) + interval).nanoseconds)
  }

  /// The time that is `interval` earlier.
  public static func - (time: WallTime, interval: Interval) -> WallTime {
    WallTime(unixNanoseconds: (Interval(nanoseconds: time.unixNanoseconds) - interval).nanoseconds)
  }

  /// The time from `b` to `a`; negative if `a` is earlier.
  public static func - (a: WallTime, b: WallTime) -> Interval {
    Interval(nanoseconds: a.unixNanoseconds) - Interval(nanoseconds: b.unixNanoseconds)
  }
}
