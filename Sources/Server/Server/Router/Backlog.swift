import Base
import Region

/// Requests that arrived after the event loop's turn had spent its budget. They are served in later turns.
struct Backlog {
  /// Where a request comes from.
  enum Stage {
    case new, held, woken, timedOut
  }

  /// Reads have their own lane: a follower forwards everybody's requests, and heartbeats must pass a flood of lists.
  private struct Lane: Hashable {
    let network: IPAddress
    let isWrite: Bool
  }

  var budget = TurnBudget.unlimited
  private var queue = FairQueue<Lane, (RequestTable.RetainedRequest, Stage)>(capacity: 128 << 20)
  /// The queued local calls whose callers still wait.
  var localCalls: Set<LocalCallID> = []

  var isEmpty: Bool { queue.isEmpty }

  /// Whether a new request may be served at once, without being copied.
  mutating func admits() -> Bool { queue.isEmpty && budget.admits() }

  /// False if there is no room.
  mutating func append(_ request: RequestTable.RetainedRequest, _ stage: Stage) -> Bool {
    queue.append(
      (request, stage), bytes: request.weight << 10 + request.name.utf8.count,
      to: Lane(network: request.host.network, isWrite: request.method.row.isWrite))
  }

  mutating func next() -> (RequestTable.RetainedRequest, Stage)? {
    !queue.isEmpty && budget.admits() ? queue.popFirst() : nil
  }
}
