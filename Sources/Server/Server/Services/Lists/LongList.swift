import Base
import RPC
import State
import Wire

/// A reply made from thousands of records, or from large ones. It is built off the loop, from a copy of the state.
public struct LongList: Sendable {
  /// Shorter lists take a few milliseconds at most.
  static let length = 1000
  /// The same for reading this many bytes of jobs.
  static let jobBytes = 512 << 10
  fileprivate static let maximumWaiting = 256

  typealias Reader = @Sendable () throws(RequestError) -> [UInt8]

  let caller: CallerID
  let read: Reader

  public func carryOut() -> Result<[UInt8], RequestError> { Result(catching: read) }
}

/// One at a time, so that lists leave threads and memory for the planner and for snapshots.
extension ServerCore {
  /// Nil if the reply takes little time to make.
  func longList(for endpoint: ReadEndpoint, _ request: borrowing Request) throws(RequestError) -> LongList? {
    let state = replica.state
    guard state.foreignTables.isDisjoint(with: endpoint.foreignTables) else { return nil }
    let read: LongList.Reader
    switch endpoint {
    case .work(let kind) where WorkReads.isLong(kind, request, state):
      let (reads, meta) = (try WorkReads(kind, request, state), queryMeta)
      read = { () throws(RequestError) -> [UInt8] in
        var out: [UInt8] = []
        try reads.pack(meta, into: &out)
        return out
      }
    case .catalog(let kind) where kind.readsAllWork && state.hasMuchWork: read = try reader(catalog: kind, request)
    case .overview(let kind) where kind == .poolNodes ? state.nodeCount > LongList.length : state.hasMuchWork:
      read = try Overviews.reader(kind, request, state, queryMeta)
    case .nodes where !request.options.filter.isEmpty && state.nodeCount > LongList.length:
      read = try Overviews.reader(.poolNodes, request, state, queryMeta)
    default: return nil
    }
    return LongList(caller: request.caller, read: read)
  }

  mutating func begin(_ list: LongList, _ effects: inout Effects) {
    let host = host(of: list.caller)
    let fromHost = isTrusted(host) ? 0 : longLists.count { self.host(of: $0.caller) == host }
    guard longLists.count < LongList.maximumWaiting, fromHost < LongList.maximumWaiting / 4 else {
      return fail(list.caller, RPCErrorText.coded(429, "too many large list requests; try again"), &effects)
    }
    longLists.append(list)
    if longLists.count == 1 { events.append(.list(list)) }
  }

  mutating func listed(_ result: Result<[UInt8], RequestError>, _ effects: inout Effects) {
    let caller = longLists.removeFirst().caller
    if let next = longLists.first { events.append(.list(next)) }
    switch (result, caller) {
    case (.failure(let error), _): fail(caller, error.text, &effects)
    case (.success(let bytes), .local(let id)): events.append(.answered(id, .success(bytes)))
    case (.success(let bytes), .remote) where bytes.count > configuration.rpc.maximumMessageBytes - 1024:
      fail(caller, "the list is too long to pass between agents: ask the leader, or use per_page or a filter", &effects)
    case (.success(let bytes), .remote): respond(caller, &effects) { $0.append(contentsOf: bytes) }
    }
  }
}

extension StateStore {
  /// Whether it takes long to look into every job or allocation. O(`LongList.length`).
  var hasMuchWork: Bool {
    let counts = workCounts
    if max(counts.jobs, counts.allocations, counts.evaluations) > LongList.length { return true }
    var bytes = 0
    forEachJob { bytes += $0.byteCount }
    return bytes > LongList.jobBytes
  }
}
