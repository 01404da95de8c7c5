import Base
import Diagnostics
import History
import Region
import Scheduler
import State
import Wire
import Workload

/// `Job.Deregister`: stops or purges a job.
///
/// A purge deletes all of the job's allocations, which would stall every server. So a large job is stopped first, and
/// its allocations are deleted in batches. If the leader fails midway, the job is left stopped.
struct JobRemoval: Sendable {
  let key: JobKey
  var request: JobDeregisterRequest
  let author: JobAuthor

  /// Whether this is a purge so large that other large purges have to wait for it.
  func isLargePurge(in state: borrowing StateStore) -> Bool {
    request.purges && state.hasMoreAllocations(than: 16, of: key)
  }

  /// Writes the next entry. The caller is answered after the last one.
  func proceed(for caller: CallerID, _ core: inout ServerCore, _ effects: inout Effects) {
    guard let job = core.replica.state.job(key) else {
      return core.respond(JobDeregistrationReply(), index: 0, to: caller, &effects)
    }
    let limit = core.configuration.allocationsPerWrite
    let isLarge = core.replica.state.hasMoreAllocations(than: limit, of: key)
    if isLarge, request.skipsShutdownDelay { return markAllocations(for: caller, &core, &effects) }
    let isLastEntry = !request.purges || !isLarge
    let next = ProposalAnswer.then { server, _, effects in proceed(for: caller, &server.core, &effects) }
    // Other changes to the job wait until the last entry is applied.
    defer { core.recordChange(to: isLargePurge(in: core.replica.state) ? [.job(key), .purge] : [.job(key)]) }
    if !isLastEntry, job.isStopped {
      // The log entry that deletes evaluations is also the one that deletes allocations.
      let deletion = WorkDeletion(evaluations: [], allocations: core.replica.state.allocationIDs(of: key, limit: limit))
      let data = core.workEntry(.evaluationDelete, deletion)
      return core.propose(data, next, caller, &effects)
    }
    let evaluation = job.isParent ? nil : evaluation(of: job, at: core.now.wall, using: &effects.random)
    var message = JobDeregistration(key, purges: request.purges && isLastEntry, evaluation)
    message.skipsShutdownDelay = request.skipsShutdownDelay
    message.submitTime = core.now.wall
    message.author = author
    if isLastEntry { endRuns(purging: message.purges, &core, &effects) }
    if message.purges, job.definition.isCompose { releaseImages(&core, &effects) }
    let data = core.workEntry(.jobDeregister, message)
    let reply: JobDeregistrationReply = JobDeregistrationReply(evaluation?.id)
    guard message.purges, job.parentID.isEmpty else {
      return core.propose(data, isLastEntry ? .reply(reply) : next, caller, &effects)
    }
    let told: ProposalAnswer = .then { server, entry, effects in
      let text: String = job.isStopped ? "was removed" : "was stopped and removed"
      TimelineService.tell(TimelineEntry(text, of: key, by: author.name, at: server.core.now.wall), &server.core)
      server.core.respond(reply, index: entry.index, to: caller, &effects)
    }
    core.propose(data, told, caller, &effects)
  }

  /// The runs of its schedules end with the job. Those of a periodic job go on, as in Nomad.
  private func endRuns(purging: Bool, _ core: inout ServerCore, _ effects: inout Effects) {
    for run in core.replica.state.children(of: key) where run.scheduledGroup != nil {
      guard purging || run.status != JobStatus.dead.rawValue else { continue }
      let ending: Evaluation = evaluation(of: run, at: core.now.wall, using: &effects.random)
      core.writeInternal(.jobDeregister, JobDeregistration(run.key, purges: purging, ending), &effects)
      core.recordChange(to: [.job(run.key)])
    }
  }

  /// Tells the nodes that the application needs no image any more. One that misses this keeps them until its disk runs
  /// short.
  private func releaseImages(_ core: inout ServerCore, _ effects: inout Effects) {
    var keepers: [NodeID] = []
    core.replica.state.forEachNode { if $0.attribute(KeptImage.attribute) != nil { keepers.append($0.id) } }
    var fetch: ImageFetch = ImageFetch()
    fetch.job = key
    for node in keepers { NodeCall.fetchImages.send(fetch, to: node, &core, &effects) { _, _, _ in } }
  }

  /// Marks the allocations in batches to skip their shutdown delay. The entry that stops the job would otherwise update
  /// all of them at once.
  private func markAllocations(for caller: CallerID, _ core: inout ServerCore, _ effects: inout Effects) {
    var writer = DesiredTransitionWriter(job: key) { !$0.clientStatus.hasEnded }
    var rest = self
    writer.transition.skipsShutdownDelay = true
    rest.request.skipsShutdownDelay = false
    writer.rest = core.replica.state.allocationIDs(of: key, limit: .max)[...]
    let next = ProposalAnswer.then { [rest] server, _, effects in rest.proceed(for: caller, &server.core, &effects) }
    writer.write(last: [], answer: next, for: caller, &core, &effects)
  }

  private func evaluation(of job: Job, at now: WallTime, using random: inout RandomSource) -> Evaluation {
    var evaluation = EvaluationTriggers.evaluation(of: job, Trigger.jobDeregister, at: now, using: &random)
    // The service scheduler can stop the allocations of any type of job.
    evaluation.type = .service
    if request.evaluationPriority > 0 { evaluation.priority = Int(clamping: request.evaluationPriority) }
    return evaluation
  }
}
