import Base
import RPC
import State
import Wire

/// Reads of the replicated state, with Nomad's blocking queries.
extension ServerCore {
  /// Answers from our own state, or waits until what was asked for has changed.
  mutating func answer(_ endpoint: ReadEndpoint, _ request: borrowing Request, _ effects: inout Effects) {
    do throws(RequestError) {
      let minimum = request.options.minimumQueryIndex
      if minimum > 0, let watch = try watch(of: endpoint, request), watch.index <= minimum {
        rememberClient(request)
        return block(request, on: watch.topic, &effects)
      }
      try sendReply(to: endpoint, request, &effects)
      rememberClient(request)
    } catch {
      fail(request.caller, error.text, &effects)
    }
  }

  private mutating func sendReply(
    to endpoint: ReadEndpoint, _ request: borrowing Request, _ effects: inout Effects
  ) throws(RequestError) {
    if let list = try longList(for: endpoint, request) { return begin(list, &effects) }
    let reply = try reply(to: endpoint, request)
    respond(request.caller, &effects) { $0.append(contentsOf: reply) }
  }

  private mutating func block(_ request: borrowing Request, on topic: WatchTopic, _ effects: inout Effects) {
    let earlier = request.wasBlocked ? request.until : nil
    let kept = keep(request, until: earlier ?? now.instant + Self.blockingTime(request.options, &effects.random))
    if requests.hasRoom(for: kept) {
      let waiter = requests.makeWaiter()
      if replica.watches.watch(topic, waiter) { return requests.block(waiter, kept) }
    }
    let pause = effects.random.interval(.seconds(1), .seconds(2))
    if !requests.delay(kept, until: min(kept.until, now.instant + pause)) {
      fail(request.caller, "too many blocking queries", &effects)
    }
  }

  private static func blockingTime(_ options: QueryOptions, _ random: inout RandomSource) -> Interval {
    let asked = options.maximumQueryTime
    let limit = asked > .zero ? min(asked, blockingDefault) : blockingDefault
    return limit + random.interval(.zero, limit / 16)
  }

  /// A blocking query timed out: reply with the current state.
  mutating func answerNow(_ kept: RequestTable.Kept, _ effects: inout Effects) {
    guard case .anyReplica(let endpoint) = kept.method.row.answerer else { return }
    var request = Request(kept.caller, kept.method, kept.name, kept.body.bytes)
    do throws(RequestError) {
      var reader = MessagePackReader(kept.body.bytes)
      do throws(WireError) { request.options = try QueryOptions(&reader) } catch { throw .undecodable(error) }
      if !request.options.allowStale, region.raft.role == .leader, !isConfirmedLeader(since: nil) {
        return fail(kept.caller, noLeaderText, &effects)
      }
      try sendReply(to: endpoint, request, &effects)
    } catch {
      fail(kept.caller, error.text, &effects)
    }
  }
}

extension StateStore {
  /// Index at which the topic last changed. Reads about work have indexes of their own.
  func index(of topic: WatchTopic) -> UInt64 {
    switch topic {
    case .nodes: nodesIndex
    case .node(let id): index(ofNode: id)
    case .allocations(let id): index(ofAllocationsOf: id)
    case .catalog(let table): index(ofCatalog: table)
    case .access(let table): index(ofAccess: table)
    case .scheduler: scheduler?.modifyIndex ?? 0
    case .autopilot: autopilot?.modifyIndex ?? 0
    case .allocation, .allocationList, .job, .jobs, .evaluation, .evaluations, .deployment, .deployments: lastIndex
    }
  }
}
