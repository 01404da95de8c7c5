import Base
import RPC
import Region
import Wire

/// Serves `Eval.Dequeue` to the scheduler workers of Nomad followers. The leader schedules everything itself, so each
/// call waits for its timeout and gets no evaluation (docs/internals/protocol/rpc.md).
struct EvaluationService: Service {
  private var waiting: [(caller: CallerID, until: Instant)] = []

  var waitingCount: Int { waiting.count }
  func deadline(_ core: ServerCore) -> Instant? { waiting.map(\.until).min() }

  private struct DequeueRequest: Record {
    var timeout = Interval.milliseconds(500)

    mutating func declare(_ field: inout Fields) { field("Timeout", &timeout) }
  }

  mutating func dequeue(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    let timeout = try request.decoded(as: DequeueRequest.self).timeout
    waiting.append((request.caller, core.now.instant + min(max(timeout, .milliseconds(100)), .seconds(60))))
  }

  /// The peer that sent this request is gone.
  mutating func forget(_ id: RequestID) {
    if !waiting.isEmpty { waiting.removeAll { if case .remote(id, _) = $0.caller { true } else { false } } }
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    let now = core.now.instant
    let due = waiting.filter { $0.until <= now }
    waiting.removeAll { $0.until <= now }
    for worker in due { core.respond(worker.caller, &effects) { Self.packEmptyReply(into: &$0) } }
  }

  private static func packEmptyReply(into out: inout [UInt8]) {
    EncodedFields { field in
      field.derived(ReplyField.eval.name, Untyped())
      field.derived("Token", "")
      field.derived("WaitIndex", 0)
    }.pack(with: QueryMeta(), into: &out)
  }
}
