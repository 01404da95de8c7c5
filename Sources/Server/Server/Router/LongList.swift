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

  let caller: CallerID
  let read: @Sendable () throws -> [UInt8]

  /// Makes the reply, on any thread.
  public func carryOut() -> Result<[UInt8], RequestError> { Result(catching: read).mapError { RequestError($0) } }
}

/// One at a time, so that lists leave threads and memory for the planner and for snapshots.
extension ServerCore {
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
