import Base
import RPC
import Raft
import Region
import Scheduler
import State
import Wire
import Workload

/// Allocation updates from clients, and user operations on single allocations.
enum AllocationService {
  /// `Node.UpdateAlloc`. Unknown allocations are skipped: clients retry their report until it is accepted.
  static func report(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws
  {
    let caller = request.caller
    let message = try ClientReport(decoding: request.body)
    guard !message.allocations.isEmpty else { throw RequestError.refused("must update at least one allocation") }
    // Even a tiny report makes the leader decode the stored allocation, so duplicates would multiply the work.
    guard Set(message.allocations.map(\.id)).count == message.allocations.count else {
      throw RequestError.invalid("an allocation is reported twice in one request")
    }
    let subjects = message.allocations.map { PendingWrites.Subject.report($0.id) }
    if core.deferIfWritePending(request, until: subjects, &effects) { return }
    let now = core.now.wall
    var reports: [Allocation] = []
    var evaluations: [JobKey: Evaluation] = [:]
    var endedButRunning: [AllocationID] = []
    for var report in message.allocations {
      try report.limitTaskCount()
      guard let old = core.replica.state.allocation(report.id), !report.isSuperseded(by: old) else { continue }
      // A terminal client status is final, because it has revoked the identities of the tasks. A node that comes back
      // reports its lost allocations as running until it has stopped them.
      if old.clientStatus.hasEnded, !report.clientStatus.hasEnded {
        if old.desiredStatus == .run { endedButRunning.append(old.id) }
        continue
      }
      // The heartbeat must come first, or the scheduler would mark the allocation as unknown again.
      if old.clientStatus == .unknown, let node = old.nodeID.map({ NodeID($0) }),
        core.replica.state.status(ofNode: node) == Node.disconnected
      {
        return core.fail(
          caller, "node \(node) is not allowed to update allocs while in status disconnected", &effects)
      }
      try report.checkReport()
      if report.isInterruptedWork(of: old) {
        report.clientStatus = .lost
        report.clientDescription = "Stopped unfinished after its node was down"
      }
      report.modifyTime = now
      reports.append(report)
      var new = old
      new.applyClientUpdate(report: report, at: core.replica.state.lastIndex &+ 1)
      let job = core.replica.state.job(old.jobKey)
      guard evaluations[old.jobKey] == nil, let owner = job ?? old.job,
        let trigger = EvaluationTriggers.trigger(of: new, replacing: old, jobExists: job != nil)
      else { continue }
      evaluations[old.jobKey] = EvaluationTriggers.evaluation(of: owner, trigger, at: now, using: &effects.random)
    }
    forceRefetch(of: endedButRunning, &core, &effects)
    guard !reports.isEmpty else {
      let index = core.replica.state.lastIndex
      return core.respond(caller, &effects) { WriteMeta(index: index).pack(into: &$0) }
    }
    let accepted = ClientReport(reports, evaluations.sorted { $0.key < $1.key }.map(\.value))
    let type = MessageType.allocationClientUpdate
    let data = core.workEntry(type, accepted)
    core.propose(data, .writeMeta, caller, &effects)
    core.recordChange(to: subjects)
    core.recordChange(to: reports.filter { $0.clientStatus.hasEnded }.map { .ending($0.id) })
  }

  /// Makes a client refetch terminal allocations that it still runs, so that it stops them. The client may have
  /// restarted them after a backup was restored, while its report of their terminal status was still in flight.
  private static func forceRefetch(of ended: [AllocationID], _ core: inout ServerCore, _ effects: inout Effects) {
    guard let first = ended.first else { return }
    effects.log.logRateLimited(
      .warn, "nomad", "a node reports an allocation as running after its end; the node is told to stop it",
      ["alloc_id": "\(first)"], at: core.now.instant)
    // An empty transition only raises the allocation's modify index, which is what the client watches.
    core.writeInternal(.allocationTransition, TransitionUpdate(ended.map { ($0, DesiredTransition()) }, []), &effects)
  }

  /// Clients before 1.10 ask for Vault and Consul tokens. They would retry a failed call forever; this reply fails the
  /// task instead.
  static func refuseToken(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) {
    var error = EncodedFields("Err", "nomadd servers cannot derive Vault or Consul tokens")
    error.append("Recoverable", false)
    core.respond(request.caller, &effects) { EncodedFields("Error", error).pack(into: &$0) }
  }

  /// `Alloc.Stop`: stops the allocation and reschedules it.
  static func stop(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws {
    let caller = request.caller
    let wanted = try request.decoded(as: AllocationStopRequest.self)
    guard let id = AllocationID(wanted.id), let allocation = core.replica.state.allocation(id) else {
      return core.fail(caller, RPCErrorText.coded(404, "allocation not found"), &effects)
    }
    guard let job = core.replica.state.job(allocation.jobKey) ?? allocation.job else {
      return core.fail(caller, RPCErrorText.coded(404, "job not found"), &effects)
    }
    let evaluation = EvaluationTriggers.evaluation(
      of: job, Trigger.allocationStop, at: core.now.wall, using: &effects.random)
    var transition = DesiredTransition()
    transition.migrates = true
    if wanted.skipsShutdownDelay { transition.skipsShutdownDelay = true }
    if wanted.reschedules { transition.reschedules = true }
    core.write(
      .allocationTransition, TransitionUpdate([(id, transition)], [evaluation]), AllocationStopReply(evaluation.id),
      caller, &effects)
    core.recordChange(to: [.job(job.key)])
  }
}
