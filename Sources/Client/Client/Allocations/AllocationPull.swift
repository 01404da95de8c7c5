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
  var batches = BatchSplitter(maximumCount: 256)
  var failure: FetchFailure?

  static let timeout = Interval.seconds(60)
  /// Each allocation carries its whole job. nomadd's servers end an answer after this much, and the rest follow in the
  /// next request.
  static let maximumBytes = 4 << 20
  /// An allocation whose answer cannot be read this often fails.
  static let attemptsMax = 3
}

extension ClientMachine {
  mutating func startPull(at now: Instant, effects: inout Effects) {
    pull.nextAt = nil
    guard pull.call == nil, status.isRegistered, let address = servers.first else { return }
    let ids = pull.batches.next(of: allocationTable.missing.ids)
    guard let index = ids.compactMap({ allocationTable.listed[$0] }).max() else {
      pull = AllocationPull()
      return announceStatus(at: now)
    }
    var query = QueryOptions(region: configuration.region, allowStale: true)
    query.authToken = token
    // A lagging server blocks until it has them.
    query.minimumQueryIndex = index - 1
    query.maximumQueryTime = .seconds(30)
    pull.address = address
    pull.ids = ids
    pull.call = rpc.call(
      .allocationGetAllocations, to: address, deadline: now + AllocationPull.timeout, at: now, effects: &effects
    ) { bytes in
      bytes.packMapHeader(2 + query.fieldCount)
      bytes.pack("AllocIDs")
      bytes.pack(ids.map { "\($0)" })
      bytes.pack("MaxBytes")
      bytes.pack(signed: Int64(AllocationPull.maximumBytes))
      query.encodeFields(into: &bytes)
    }
  }

  mutating func finishPull(_ answer: Answer, at now: Instant, effects: inout Effects) {
    pull.call = nil
    defer { announceStatus(at: now) }
    guard case .reply(let bytes) = answer else { return failPull(answer, at: now, effects: &effects) }
    let isIntact = (try? take(allocations: bytes.bytes, at: now, effects: &effects)) ?? false
    settle(at: now, effects: &effects)
    let missing = Set(allocationTable.missing.ids)
    let fetched = pull.ids.filter { !missing.contains($0) }
    if fetched.isEmpty, !isIntact { return failPull(.failure(.malformed, pull.address), at: now, effects: &effects) }
    pull.failure = nil
    if missing.isEmpty {
      pull = AllocationPull()
    } else if fetched.isEmpty {
      // Allocations that were deleted in the meantime drop off the list shortly.
      splitPull(at: now, effects: &effects)
    } else {
      pull.batches.succeeded(fetched, fitting: AllocationPull.maximumBytes * fetched.count / bytes.count)
      pull.backoff.reset()
      pull.nextAt = now
    }
  }

  /// False if an allocation in the reply cannot be decoded.
  private mutating func take(
    allocations reply: RawSpan, at now: Instant, effects: inout Effects
  ) throws(WireError) -> Bool {
    var isIntact = true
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
          allocationTable.take(try Allocation(&one), at: moment(at: now), &effects)
        } catch {
          isIntact = false
          effects.log.log(.error, Self.logModule, "cannot decode an allocation", ["error": "\(error)"])
        }
      }
    }
    return isIntact
  }

  private mutating func failPull(_ answer: Answer, at now: Instant, effects: inout Effects) {
    effects.log.log(
      .warn, Self.logModule, "error querying updated allocations",
      ["error": answer.errorText, "server": pull.address?.description ?? "", "allocations": "\(pull.ids.count)"])
    let isUnreadable = answer == .failure(.malformed, pull.address)
    if !isUnreadable {
      pull.failure = prolong(pull.failure, by: answer, from: pull.address, at: now, effects: &effects)
    }
    guard !answer.isOutage else { return pull.nextAt = now + pull.backoff.next(using: &effects.random) }
    splitPull(at: now, effects: &effects)
    guard isUnreadable, pull.ids.count == 1, pull.batches.failures(of: pull.ids[0]) >= AllocationPull.attemptsMax
    else { return }
    let limit = configuration.rpc.maximumMessageBytes >> 20
    allocationTable.refuse(pull.ids[0], "the client cannot decode it, or it is larger than \(limit) MiB", &effects)
    settle(at: now, effects: &effects)
  }

  /// Smaller requests follow at once; only one allocation that fails alone waits.
  private mutating func splitPull(at now: Instant, effects: inout Effects) {
    pull.batches.failed(pull.ids)
    let hasOthers = allocationTable.missing.ids.contains { pull.batches.failures(of: $0) == 0 }
    pull.nextAt = now + (hasOthers ? ClientTiming.retryMin : pull.backoff.next(using: &effects.random))
  }

  /// Heartbeats go to another server now.
  mutating func resumePull(at now: Instant, effects: inout Effects) {
    guard allocationTable.hasServerAnswered, !poll.asksLeader, pull.call == nil || pull.address != servers.first else {
      return
    }
    cancelPull(at: now, effects: &effects)
    pull.nextAt = now
  }

  mutating func cancelPull(at now: Instant, effects: inout Effects) {
    if let call = pull.call { rpc.cancel(call, at: now, effects: &effects) }
    (pull.call, pull.nextAt) = (nil, nil)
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
