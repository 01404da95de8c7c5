import Base
import RPC
import Region
import State
import Wire

/// A reply that is one list, whose elements are made only when they are sent.
struct Rows: Sendable {
  /// The reply's field.
  let field: ReplyField
  let count: Int
  /// The token of the next page; empty on the last.
  var next = ""
  /// Appends the element at a position, on any thread.
  let pack: @Sendable (Int, inout [UInt8]) -> Void

  /// The whole reply; nil if it has more than about `limit` bytes.
  func reply(_ meta: QueryMeta, limit: Int = .max) -> [UInt8]? {
    var meta = meta
    var reply = [UInt8]()
    meta.nextToken = next
    let others = EncodedFields(of: meta)
    reply.packMapHeader(others.count + 1)
    reply.pack(field.name)
    reply.packArrayHeader(count)
    reply.reserveCapacity(min(count, LongList.length) * 400 + 128)
    guard pack(from: 0, into: &reply, until: limit) == count else { return nil }
    reply += others.bytes
    return reply
  }

  /// Appends elements until `out` has this many bytes. Returns the position of the next.
  func pack(from start: Int, into out: inout [UInt8], until bytes: Int) -> Int {
    var position = start
    while position < count, out.count < bytes {
      pack(position, &out)
      position += 1
    }
    return position
  }
}

extension Rows {
  init<Record: Sendable, Item: WireValue & SendableMetatype>(
    _ field: ReplyField, each records: [Record], _ item: @escaping @Sendable (Record) -> Item
  ) {
    self.init(field: field, count: records.count) { item(records[$0]).pack(into: &$1) }
  }
}

/// The header of a list that is too long for one message and is therefore sent in chunks.
///
/// A nomadd agent says in its request that it accepts chunks. The server's own agent then gets
/// `ServerEvent.answeredInChunks`. A remote agent gets `listNeedsStream`, and repeats the request as a streaming RPC.
/// The first `StreamChunk` is this record, and the others contain whole elements.
public struct ChunkedList: Record, Sendable {
  /// The number of elements, which lets the receiver detect a truncated list.
  public var count: Int64 = 0
  /// The index and leader contact of the whole list.
  public var meta = QueryMeta()

  static let flag: StaticString = "NomaddTakesPieces"

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Count", &count)
    field.embed(&meta)
  }

  /// Returns the request with the flag that accepts a chunked list.
  public static func allowing(_ request: [UInt8]) -> [UInt8] {
    guard var fields = try? EncodedFields(decoding: request.bytes) else { return request }
    fields.append(flag, true)
    return fields.packed
  }
}

/// A read of thousands of records, or of large ones. It runs on a worker thread, from a copy of the state.
struct LongList: Sendable {
  enum Requester: Sendable {
    /// An ordinary RPC. `takesPieces` says that the caller accepts a chunked reply.
    case call(CallerID, takesPieces: Bool)
    case stream(StreamTaskID)
  }

  enum Answer: Sendable {
    case whole([UInt8])
    case pieces(Rows)
  }

  /// The number of records above which a list counts as long. Shorter lists take a few milliseconds at most.
  static let length = 1000
  /// Reading up to this many bytes of jobs also takes a few milliseconds at most.
  static let jobBytes = 512 << 10
  /// The size of a reply above which a list counts as long, however few its records are.
  static let replyBytes = 1 << 20
  /// A longer reply is chunked if the caller accepts chunks.
  private static let unchunkedBytesMax = 128 << 10

  let requester: Requester
  let host: IPAddress
  let meta: QueryMeta
  let content: PreparedRead.Content

  /// `messageBytes` is the most that another agent can be sent at once.
  fileprivate func read(messageBytes: Int) throws -> Answer {
    let tooLong = RequestError.refused(
      "the list is too long to pass between agents: ask the leader, or use per_page or a filter")
    var limit = Int.max
    if case .call(.remote, _) = requester { limit = messageBytes }
    guard case .rows(let select) = content else {
      let reply = try content.reply(meta)
      guard reply.count <= limit else { throw tooLong }
      return .whole(reply)
    }
    let rows = try select()
    guard case .call(_, let takesPieces) = requester else { return .pieces(rows) }
    if takesPieces, rows.count > Self.length { return .pieces(rows) }
    if takesPieces { return rows.reply(meta, limit: Self.unchunkedBytesMax).map(Answer.whole) ?? .pieces(rows) }
    guard let reply = rows.reply(meta, limit: limit), reply.count <= limit else { throw tooLong }
    return .whole(reply)
  }
}

/// The long reads that wait for a thread. Addresses take turns.
struct LongLists {
  /// The most reads that run at once. With two, one slow filter does not block all others; more would take the
  /// threads of short replies.
  fileprivate static let runningCountMax = 2
  /// One write may wake thousands of blocking queries.
  private static let waitingCountMax = 16_384
  /// The most reads that one untrusted address may have waiting.
  private static let perAddressMax = 64

  private var queue = FairQueue<IPAddress, LongList>(capacity: .max)
  /// Lists that need a stream but have hit the stream limit, by address. They do not block other reads.
  fileprivate var postponed: [(host: IPAddress, lists: [LongList])] = []
  private var waiting = PerAddressCounter()
  fileprivate var running = 0
  /// The queued local calls whose callers still wait.
  var localCalls: Set<LocalCallID> = []

  mutating func append(_ list: LongList, isTrusted: Bool) throws(RequestError) {
    guard waiting.total < Self.waitingCountMax, isTrusted || waiting[list.host] < Self.perAddressMax,
      queue.append(list, bytes: 1, to: list.host)
    else { throw .tooManyLists }
    count(list)
  }

  fileprivate mutating func postpone(_ list: LongList) {
    let hostIndex = postponed.firstIndex { $0.host == list.host } ?? postponed.count
    if hostIndex == postponed.count { postponed.append((list.host, [])) }
    postponed[hostIndex].lists.append(list)
    count(list)
  }

  private mutating func count(_ list: LongList) {
    waiting.add(1, to: list.host)
    if case .call(.local(let id), _) = list.requester { localCalls.insert(id) }
  }

  /// Removes the next list to run: from the address at this index of `postponed`, or from the queue if the index is
  /// nil.
  fileprivate mutating func next(_ hostIndex: Int?) -> LongList? {
    if let hostIndex {
      var address = postponed.remove(at: hostIndex)
      let list = address.lists.removeFirst()
      if !address.lists.isEmpty { postponed.append(address) }
      waiting.add(-1, to: list.host)
      return list
    }
    guard !queue.isEmpty, let list = queue.popFirst() else { return nil }
    waiting.add(-1, to: list.host)
    return list
  }
}

extension RequestError {
  static let tooManyLists = RequestError.coded(429, "too many large list requests; try again")
}

extension StreamService {
  /// The position of the first address that is below its limit of list streams.
  fileprivate func firstBelowStreamLimit(
    of waiting: [(host: IPAddress, lists: [LongList])], _ core: ServerCore
  )
    -> Int?
  {
    for hostIndex in waiting.indices {
      if canStreamList(from: waiting[hostIndex].host, core) { return hostIndex }
    }
    return nil
  }
}

extension ServerMachine {
  /// Starts waiting reads, up to the concurrency limit.
  mutating func startBackgroundReads() {
    while core.longLists.running < LongLists.runningCountMax {
      let hostIndex = streams.firstBelowStreamLimit(of: core.longLists.postponed, core)
      guard let list = core.longLists.next(hostIndex) else { return }
      let isWanted =
        switch list.requester {
        case .call(.local(let id), _): core.longLists.localCalls.remove(id) != nil
        case .call(.remote(let id, _), _): core.rpc.isWaiting(id)
        case .stream(let id): streams.tasks[id] != nil
        }
      guard isWanted else { continue }
      core.longLists.running += 1
      // 1 KiB of the message is left for the RPC header.
      core.offLoop("list", in: .replies) { [limit = core.configuration.rpc.messageBytesMax - 1024] in
        Result { try list.read(messageBytes: limit) }
      } then: { server, result, effects in
        server.longListFinished(list, result, &effects)
      }
    }
  }

  private mutating func longListFinished(
    _ list: LongList, _ result: Result<LongList.Answer, any Error>, _ effects: inout Effects
  ) {
    core.longLists.running -= 1
    do {
      switch (try result.get(), list.requester) {
      case (.whole(let bytes), .call(let caller, _)): core.respond(caller, &effects, encoded: bytes)
      case (.whole, .stream): throw RequestError.refused("this method has no list to stream")
      case (.pieces, .call(.remote, _)): throw RequestError.refused(RPCErrorCode.listNeedsStream.rawValue)
      case (.pieces, _) where !streams.canStreamList(from: list.host, core): core.longLists.postpone(list)
      case (.pieces(let rows), .call(.local(let call), _)):
        let local = LocalStreamID(number: call.number, host: call.host)
        let id = streams.insert(StreamTask(.local(local), .unrecognized, from: core.origin(ofLocal: call.host)))
        core.activity.calls.answered(.local(call), at: core.now.instant)
        core.events.append(.answeredInChunks(call, local))
        streams.send(rows, list.meta, to: id, &core, &effects)
      case (.pieces(let rows), .stream(let id)): streams.send(rows, list.meta, to: id, &core, &effects)
      }
    } catch {
      switch list.requester {
      case .call(let caller, _): core.fail(caller, RequestError(error).text, &effects)
      case .stream(let id): streams.failStream(id, RequestError(error), &core, &effects)
      }
    }
  }
}

extension StateStore {
  /// Whether scanning all jobs, allocations, evaluations or nodes is too slow for the event loop. O(`LongList.length`).
  var isSlowToScan: Bool {
    let counts = workCounts
    if max(counts.jobs, counts.allocations, counts.evaluations, nodeCount) > LongList.length { return true }
    var bytes = 0
    forEachJob { bytes += $0.byteCount }
    return bytes > LongList.jobBytes
  }
}
