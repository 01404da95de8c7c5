import Base
import Wire
import Workload

/// Recent events, derived from the current state. Nothing is recorded for this, so it is the same on every server and
/// after a restart.
struct RecentActivity {
  typealias Entry = Overview.Activity

  /// Finds the allocation that another one replaces.
  let allocation: (AllocationID) -> Allocation?

  func entries(jobs: [JobObservations], nodes: [NodeObservations]) -> [Entry] {
    let limit = Overview.activityMax
    // Only the most recently changed jobs and nodes are described.
    let all =
      jobs.sorted { $0.index > $1.index }.prefix(limit).flatMap(entries)
      + nodes.sorted { $0.node.modifyIndex > $1.node.modifyIndex }.prefix(limit).flatMap(entries)
    return Array(all.filter { $0.at > 0 }.sorted { $0.at > $1.at }.prefix(limit))
  }

  private func entries(of observed: JobObservations) -> [Entry] {
    let job = observed.job
    var found: [Entry] = []
    if job.parentID.isEmpty {
      let version = observed.version > 0 ? "was updated to version \(observed.version)" : "was submitted"
      found.append(Entry(job.key.id, job.isStopped ? "was stopped" : version, at: job.submitTime))
    }
    for deployment in observed.deployments where deployment.status == .successful || deployment.status == .failed {
      let hasFailed = deployment.status == .failed
      let text = "\(hasFailed ? "failed to deploy" : "finished deploying") version \(deployment.jobVersion)"
      found.append(Entry(job.key.id, text, at: deployment.modifyTime, hasFailed ? .error : nil))
    }
    for alloc in observed.recentAllocations {
      let group = observed.groups.count > 1 ? "." + alloc.groupName : ""
      let isOneOfMany = observed.groups.first { $0.name == alloc.groupName }?.count ?? 1 > 1
      let name =
        (job.parentID.isEmpty ? job.key.id : job.parentID) + group + (isOneOfMany ? "[\(alloc.index ?? 0)]" : "")
      for var entry in [outcome(of: alloc, name, job.type), arrival(of: alloc, name)].compactMap({ $0 }) {
        entry.allocationID = "\(alloc.id)"
        entry.nodeID = alloc.nodeID?.description ?? ""
        found.append(entry)
      }
    }
    for position in found.indices {
      found[position].namespace = job.key.namespace
      found[position].jobID = job.key.id
    }
    return found
  }

  private func arrival(of new: Allocation, _ name: String) -> Entry {
    guard let old = new.previousAllocation.flatMap(allocation) else {
      return Entry(name, "was placed on \(new.nodeName)", at: new.createTime)
    }
    let reason =
      if old.clientStatus == .failed {
        "it had failed"
      } else if old.clientStatus == .lost || old.clientStatus == .unknown {
        "its node went down"
      } else if old.preemptedBy != nil {
        "it was preempted by a higher-priority job"
      } else if old.job?.version != new.job?.version {
        "version \(new.job?.version ?? 0)"
      } else {
        old.transition.migrates == true ? "it was drained or stopped" : "it was stopped"
      }
    let move =
      old.nodeID == new.nodeID ? "was replaced on \(new.nodeName)" : "moved from \(old.nodeName) to \(new.nodeName)"
    return Entry(name, "\(move): \(reason)", at: new.createTime)
  }

  private func outcome(of alloc: Allocation, _ name: String, _ type: JobType) -> Entry? {
    if alloc.clientStatus == .lost {
      return Entry(name, "was lost with \(alloc.nodeName)", at: alloc.modifyTime, .warning)
    }
    if let taskProblem = TaskProblem.last(in: alloc) {
      return Entry(
        name, "\(taskProblem.predicate(isOngoing: false)) on \(alloc.nodeName)", at: taskProblem.lastAt, .error)
    }
    guard alloc.clientStatus == .complete, alloc.nextAllocation == nil else { return nil }
    let hasFinished = alloc.isDone || (type.runsToCompletion && alloc.desiredStatus == .run)
    return Entry(name, "\(hasFinished ? "finished" : "stopped") on \(alloc.nodeName)", at: alloc.modifyTime)
  }

  private static let nodeEvents: [String: String] = [
    NodeEvent.registered: "joined", NodeEvent.reregistered: "came back", NodeEvent.reregisteredByHeartbeat: "came back",
    NodeEvent.heartbeatMissed: "went down", NodeEvent.markedEligible: "was made eligible",
    NodeEvent.markedIneligible: "was made ineligible", NodeEvent.drainSet: "began to drain",
    NodeEvent.drainDisabled: "stopped draining", NodeEvent.drainComplete: "finished draining",
    NodeEvent.stoppedAnswering: "stopped answering", NodeEvent.answersAgain: "answers again",
  ]

  private func entries(of observed: NodeObservations) -> [Entry] {
    ((try? observed.node.events.decoded()) ?? []).compactMap { event in
      guard let text = Self.nodeEvents[event.message], !event.time.isZero else { return nil }
      var entry = Entry(observed.row.name, text, at: event.time.wall)
      entry.nodeID = observed.row.id
      entry.severity = event.message == NodeEvent.heartbeatMissed ? .warning : nil
      return entry
    }
  }
}
