import Base
import State
import Wire
import Workload

/// Gives many allocations of a job the same transition. Each entry covers a part of them and follows when the one
/// before it is applied, so that no server's turn grows with the job. Other changes to the job wait meanwhile.
struct DesiredTransitionWriter: Sendable {
  let job: JobKey
  var transition = DesiredTransition()
  /// The allocations that have not been processed yet.
  var rest: ArraySlice<AllocationID> = []
  let isWanted: @Sendable (Allocation) -> Bool

  /// Writes the next entry. The last one has the `evaluations`, and leads to `answer`.
  func write(
    last evaluations: [Evaluation], answer: ProposalAnswer, for caller: CallerID, _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    let part = rest.prefix(core.configuration.allocationsPerWrite)
    let marks = part.filter { core.replica.state.allocation($0).map(isWanted) == true }.map { ($0, transition) }
    let next = Self(job: job, transition: transition, rest: rest.dropFirst(part.count), isWanted: isWanted)
    let more = ProposalAnswer.then { server, _, effects in
      next.write(last: evaluations, answer: answer, for: caller, &server.core, &effects)
    }
    let data = core.workEntry(.allocationTransition, TransitionUpdate(marks, next.rest.isEmpty ? evaluations : []))
    core.propose(data, next.rest.isEmpty ? answer : more, caller, &effects)
    core.recordChange(to: [.job(job)])
  }
}
