import Base
import RPC
import State
import Wire

/// A list with thousands of records. It is built off the loop, from a copy of the state.
public struct LongList: Sendable {
  /// Shorter lists take a few milliseconds at most.
  static let length = 1000
  fileprivate static let maximumWaiting = 256

  let caller: Caller
  let reads: WorkReads
  let meta: QueryMeta

  public func carryOut() -> Result<[UInt8], RequestError> {
    Result { () throws(RequestError) in
      var out: [UInt8] = []
      try reads.pack(meta, into: &out)
      return out
    }
  }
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
