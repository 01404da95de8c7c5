import ACL
import Base
import RPC
import State
import Wire

/// Reads of the replicated state, with Nomad's blocking queries.
extension ServerCore {
  /// Checks a read against our own state, and prepares its answer.
  mutating func prepare(_ row: ReadRow, _ request: Request) throws -> PreparedRead {
    let authorized = try authorize(request)
    guard replica.state.unsupportedTables.isDisjoint(with: row.unsupportedTables) else {
      throw RequestError.unsupported
    }
    return try row.prepare(authorized, self)
  }

  /// Answers the read, or parks it as a blocking query until its data changes.
  mutating func answer(_ reading: PreparedRead, _ request: borrowing Request, _ effects: inout Effects) throws {
    rememberClient(request)
    if let topic = reading.topic(blocking: request.options) { return block(request, on: topic, &effects) }
    try send(reading, for: request, &effects)
  }

  private mutating func send(_ reading: PreparedRead, for request: borrowing Request, _ effects: inout Effects) throws {
    let caller = request.caller
    var meta = queryMeta
    meta.index = reading.index
    // Allocations whose workload identities are not signed yet go to the keyring, which signs them and replies.
    guard reading.unsignedAllocations.isEmpty else {
      return try keyringRequests.deliveries.add(
        UnsignedReply(allocations: reading.unsignedAllocations, meta: meta, caller: caller))
    }
    guard let reply = try reading.shortReply(meta, filter: request.options.filter) else {
      let requester = LongList.Requester.call(caller, takesPieces: try request.body.field(ChunkedList.flag, or: false))
      let list = LongList(requester: requester, host: host(of: caller), meta: meta, content: reading.content)
      return try longLists.append(list, isTrusted: isTrusted(list.host))
    }
    respond(caller, &effects, encoded: reply)
  }

  private mutating func block(_ request: borrowing Request, on topic: WatchTopic, _ effects: inout Effects) {
    let oldDeadline = request.wasBlocked ? request.until : nil
    // Computed among the arguments of the call below, this would have the compiler copy the whole core.
    let start = now.instant
    let until = oldDeadline ?? start + Self.blockingTime(request.options, &effects.random)
    let kept = retainRequest(request, until: until)
    if requests.hasCapacity(for: kept) {
      let waiter = requests.makeWaiter()
      if replica.watches.watch(topic, waiter) { return requests.block(waiter, kept) }
    }
    // The limit on blocking queries is reached. Answer after a pause, so that the caller does not poll in a tight loop.
    let pause = effects.random.interval(.seconds(1), .seconds(2))
    if !requests.delay(kept, until: min(kept.until, now.instant + pause)) {
      fail(request.caller, "too many blocking queries", &effects)
    }
  }

  private static func blockingTime(_ options: QueryOptions, _ random: inout RandomSource) -> Interval {
    let asked = options.maxQueryTime
    let limit = asked > .zero ? min(asked, defaultMaxQueryTime) : defaultMaxQueryTime
    return limit + random.interval(.zero, limit / Self.blockingJitterDivisor)
  }

  /// A blocking query timed out: reply with the current state.
  mutating func answerNow(_ kept: RequestTable.RetainedRequest, _ effects: inout Effects) {
    guard case .anyReplica(let row) = kept.method.row else { return }
    var request = Request(kept.caller, kept.method, kept.name, kept.body.bytes)
    do {
      var reader = MessagePackReader(kept.body.bytes)
      request.options = try QueryOptions(&reader)
      if !request.options.allowStale, region.raft.role == .leader, !isConfirmedLeader(since: nil) {
        return fail(kept.caller, noLeaderText, &effects)
      }
      let reading = try prepare(row, request)
      try send(reading, for: request, &effects)
    } catch {
      fail(kept.caller, RequestError(error).text, &effects)
    }
  }
}

extension PreparedRead {
  /// Builds the reply on the event loop; nil if it needs a worker thread. Even a few records can be large, and a filter
  /// also reads those that it leaves out.
  fileprivate func shortReply(_ meta: QueryMeta, filter: String) throws -> [UInt8]? {
    guard !isLong() else { return nil }
    guard case .rows(let select) = content else { return try content.reply(meta) }
    // A short filter without a regular expression costs about as much as reading the records.
    guard filter.utf8.count <= 256, !filter.contains("matches") else { return nil }
    return try select().reply(meta, limit: LongList.replyBytes)
  }

  /// What a query with these options has to wait for; nil if it is answered at once.
  func topic(blocking options: QueryOptions) -> WatchTopic? {
    blocks ?? (options.minQueryIndex > 0 && index <= options.minQueryIndex) ? topic : nil
  }
}
