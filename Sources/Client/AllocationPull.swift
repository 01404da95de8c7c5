import Base
import RPC
import Wire
import Workload

/// The request for allocations that are new or have changed.
struct AllocationPull: Sendable {
  var call: CallID?
  var address: SocketAddress?
  /// The allocations in the pending request.
  var ids: [AllocationID] = []
  /// When the next one starts, if anything is missing by then.
  var nextAt: Instant?
  var backoff = Backoff(minimum: .seconds(1), maximum: .seconds(30))

  static let timeout = Interval.seconds(60)
  /// Each allocation carries its whole job. The rest follow in the next request.
  static let maximumCount = 256
}

extension ClientMachine {
  mutating func startPull(at now: Instant, effects: inout Effects) {
    pull.nextAt = nil
    let missing = keeper.missing
    guard pull.call == nil, !missing.ids.isEmpty, status.isRegistered, let address = poll.address ?? servers.first
    else { return }
    var query = QueryOptions(region: configuration.region, allowStale: true)
    query.authToken = token
    // A lagging server blocks until it has them.
    query.minimumQueryIndex = missing.index - 1
    query.maximumQueryTime = .seconds(30)
    let ids = missing.ids.prefix(AllocationPull.maximumCount)
    pull.address = address
    pull.ids = Array(ids)
    pull.call = rpc.call(
      .allocationGetAllocations, to: address, deadline: now + AllocationPull.timeout, at: now, effects: &effects
    ) { bytes in
      bytes.packMapHeader(1 + query.fieldCount)
      bytes.pack("AllocIDs")
      bytes.pack(ids.map { "\($0)" })
      query.encodeFields(into: &bytes)
    }
  }

  mutating func finishPull(_ answer: Answer, at now: Instant, effects: inout Effects) {
    pull.call = nil
    guard case .reply(let bytes) = answer else {
      return failPull(answer.errorText, at: now, effects: &effects)
    }
    let before = keeper.missing.ids
    do throws(WireError) { try take(allocations: bytes.bytes, at: now, effects: &effects) } catch {
      failPull("cannot decode answer: \(error)", at: now, effects: &effects)
    }
    settle(at: now, effects: &effects)
    let missing = keeper.missing.ids
    guard !missing.isEmpty, pull.nextAt == nil else { return }
    // Allocations that were deleted in the meantime drop off the list shortly.
    if missing == before {
      pull.nextAt = now + pull.backoff.next(using: &effects.random)
    } else {
      pull.backoff.reset()
      pull.nextAt = now
    }
  }

  private mutating func take(allocations reply: RawSpan, at now: Instant, effects: inout Effects) throws(WireError) {
    var reader = MessagePackReader(reply)
    for _ in 0..<(try reader.readMapHeader()) {
      guard try reader.readRaw().equals("Allocs") else {
        try reader.skip()
        continue
      }
      for _ in 0..<(try reader.readArrayHeader()) {
        // One that cannot be decoded must not keep the others from running.
        var one = MessagePackReader(try reader.skip())
        do throws(WireError) {
          keeper.take(try Allocation(&one), at: moment(at: now), &effects)
        } catch {
          effects.log.log(.error, Self.logModule, "cannot decode an allocation", ["error": "\(error)"])
        }
      }
    }
  }

  private mutating func failPull(_ error: String, at now: Instant, effects: inout Effects) {
    pull.nextAt = now + pull.backoff.next(using: &effects.random)
    effects.log.log(.warn, Self.logModule, "error querying updated allocations", ["error": error])
  }

  mutating func endPull(at now: Instant, effects: inout Effects) {
    if let call = pull.call { rpc.cancel(call, at: now, effects: &effects) }
    pull = AllocationPull()
  }

  /// What tasks can see of this machine.
  var taskHost: TaskHost {
    let node = configuration.node
    var host = TaskHost()
    host.nodeID = persisted.nodeID
    host.nodeName = node.name
    host.nodeClass = node.nodeClass
    host.nodePool = node.nodePool.isEmpty ? "default" : node.nodePool
    host.datacenter = node.datacenter
    host.region = configuration.region
    host.attributes = NameMap(node.attributes.map { (name: $0.name, value: $0.value) })
    host.meta = meta
    host.volumes = node.volumes
    host.rules = configuration.rules
    host.allocationsDirectory = configuration.allocationsDirectory
    host.environment = configuration.environment
    return host
  }
}
