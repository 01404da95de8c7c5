import Base
import Raft
import Region
import State
import Wire
import Workload

/// A drain or eligibility change whose caller is waiting for the resulting evaluations.
struct AppliedNodeChange {
  let node: NodeID
  let caller: CallerID
  let response: NodeChangeResponse
}

extension PlanningService {
  /// The evaluations of each change get an entry of their own, and its caller is answered when they can be read.
  mutating func answerNodeChanges(
    taking toWrite: inout [Evaluation], _ core: inout ServerCore, _ effects: inout Effects
  ) {
    for change in nodeChanges {
      func isCaused(_ evaluation: Evaluation) -> Bool {
        evaluation.nodeID == change.node.record && evaluation.status == .pending
      }
      let caused = toWrite.filter(isCaused)
      toWrite.removeAll(where: isCaused)
      let before = core.region.raft.lastLogIndex
      EvaluationBroker.write(caused, &core, &effects)
      let index = core.region.raft.lastLogIndex
      guard index > before else {
        core.respond(change.caller, &effects) { change.response.pack(into: &$0) }
        continue
      }
      let reply = EncodedFields { field in
        field.derived("EvalCreateIndex", index.value)
        field.derived("EvalIDs", caused.map(\.id))
        field.derived("NodeModifyIndex", change.response.nodeModifyIndex)
      }
      core.requests.proposals[index] = RequestTable.Proposal(caller: change.caller, answer: .fields(reply))
    }
    nodeChanges = []
  }
}
