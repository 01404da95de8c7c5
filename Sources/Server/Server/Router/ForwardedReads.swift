import ACL
import Base
import RPC
import Region
import Wire

/// Limits the reads that are forwarded to other servers. Each occupies a stream of the multiplexed connection, for
/// minutes if it is a blocking query, and some streams must stay free for heartbeats and other callers.
struct ForwardedReads {
  private static let streamsMax = RPCConfiguration.callsPerSession
  private static let perAddressMin = 64

  private var calls: [CallActivity.Key: (id: CallID, sequence: UInt64)] = [:]
  private var lastSequence: UInt64 = 0
  private var addressCounts = PerAddressCounter()

  /// Any read is accepted while half of the streams are free. After that, each address is limited to its share, and the
  /// last sixteenth is reserved for nodes' own reads and for writes.
  func hasCapacity(for relay: Relay) -> Bool {
    if addressCounts.total < Self.streamsMax / 2 { return true }
    // A client's templates may have used up its share, and it must still get its allocations.
    if relay.method.permission == .node { return addressCounts.total < Self.streamsMax / 32 * 31 }
    return addressCounts.total < Self.streamsMax / 16 * 15
      && addressCounts[relay.host] < addressCounts.share(of: Self.streamsMax / 2, atLeast: Self.perAddressMin)
  }

  subscript(caller: CallActivity.Key) -> CallID? { calls[caller]?.id }

  var oldestFirst: [CallID] { calls.values.sorted { first, second in first.sequence < second.sequence }.map(\.id) }

  mutating func add(_ relay: Relay, as call: CallID) {
    lastSequence += 1
    calls[.init(relay.caller)] = (call, lastSequence)
    addressCounts.add(1, to: relay.host)
  }

  mutating func remove(_ relay: Relay) {
    if calls.removeValue(forKey: .init(relay.caller)) != nil { addressCounts.add(-1, to: relay.host) }
  }
}

extension ServerCore {
  /// Cancels the forwarded read of a caller. Requests that may change something are left to finish.
  mutating func cancelForwardedRead(of caller: CallActivity.Key, _ effects: inout Effects) {
    guard let call = forwardedReads[caller], case .relay(let relay)? = calls[call],
      case .anyReplica = relay.method.row
    else { return }
    calls[call] = nil
    release(relay)
    rpc.cancel(call, at: now.instant, effects: &effects)
  }

  /// Cancels the reads that wait for a former leader, and returns them to be routed again. A host that has lost power
  /// closes no connection, so they would otherwise fail only at their timeout. Blocking queries are left alone, because
  /// starting their wait again could exceed the caller's deadline.
  mutating func takeReadsOfFormerLeaders(_ effects: inout Effects) -> [RequestTable.RetainedRequest] {
    guard let leader = parsedLeader?.address else { return [] }
    var reads: [RequestTable.RetainedRequest] = []
    for call in forwardedReads.oldestFirst {
      guard case .relay(let relay)? = calls[call], case .anyReplica = relay.method.row, !relay.isBlocking,
        relay.region.isEmpty, relay.tried.last != leader
      else { continue }
      cancelForwardedRead(of: .init(relay.caller), &effects)
      reads.append(relay.retained(until: now.instant + Self.rpcHoldTimeout))
    }
    return reads
  }

  /// Ends the other requests that wait for a former leader, unless it answers a ping: one that is alive may still
  /// know the outcome of a write.
  mutating func probeFormerLeaders(_ effects: inout Effects) {
    guard let leader = parsedLeader?.address else { return }
    var former: Set<SocketAddress> = []
    for case .relay(let relay) in calls.values where relay.region.isEmpty { former.formUnion(relay.tried.suffix(1)) }
    for address in former.sorted(by: { "\($0)" < "\($1)" }) where address != leader {
      call(.statusPing, to: address, within: .seconds(2), QueryOptions().packed, &effects) { server, answer, effects in
        if case .none = answer { server.core.rpc.disconnect(from: address, effects: &effects) }
      }
    }
  }

  mutating func release(_ relay: Relay) {
    requests.release(relay)
    forwardedReads.remove(relay)
  }
}
