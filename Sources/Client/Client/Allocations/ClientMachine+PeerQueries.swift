import Base
import RPC
import Wire
import Workload

/// A blocking query about other allocations, on behalf of a local one that is waiting for them.
struct PeerQuery: Sendable {
  enum Subject: Hashable {
    case allocation(AllocationID)
    case node(String)
    case siblings(JobKey)
  }

  let subject: Subject
  var call: CallID?
  var index: UInt64 = 0
  /// Nil while a call is in flight.
  var nextAt: Instant?
  var backoff = Backoff(minimum: .seconds(1), maximum: .seconds(15))

  /// Short, because the meaning of an answer also depends on the current time.
  static let wait = Interval.seconds(5)
  static let spacing = Interval.milliseconds(250)
  /// Calls in flight; further peerQueries wait for their turn.
  static let maximumCalls = 512
}

extension AllocationMachine {
  fileprivate var query: PeerQuery.Subject? {
    if case .locating(let node) = disk { return .node(node) }
    if disk == .awaitingEnd { return allocation.previousAllocation.map { .allocation($0) } }
    return turn.isWaiting ? .siblings(job.specification.key) : nil
  }
}

extension ClientMachine {
  mutating func updatePeerQueries(at now: Instant, effects: inout Effects) {
    // One allocation asks for all that have the same question about their siblings.
    var (wanted, jobs) = ([AllocationID: PeerQuery.Subject](), Set<JobKey>())
    let asking = allocationTable.machines.compactMap { id, machine in machine.query.map { (id: id, subject: $0) } }
    for (id, subject) in asking.sorted(by: { $0.id < $1.id }) {
      if case .siblings(let job) = subject, !jobs.insert(job).inserted { continue }
      wanted[id] = subject
    }
    for id in peerQueries.keys.sorted() where peerQueries[id]?.subject != wanted[id] {
      if let call = peerQueries.removeValue(forKey: id)?.call { rpc.cancel(call, at: now, effects: &effects) }
    }
    for (id, subject) in wanted where peerQueries[id] == nil {
      peerQueries[id] = PeerQuery(subject: subject, nextAt: now)
    }
    for id in peerQueries.keys.sorted() where peerQueries[id]?.nextAt ?? .distantFuture <= now {
      startPeerQuery(for: id, at: now, effects: &effects)
    }
  }

  private mutating func startPeerQuery(for id: AllocationID, at now: Instant, effects: inout Effects) {
    peerQueries[id]?.nextAt = now + .seconds(1)
    guard var query = peerQueries[id], let address = servers.first,
      peerQueries.count <= PeerQuery.maximumCalls
        || peerQueries.values.count(where: { $0.call != nil }) < PeerQuery.maximumCalls
    else { return }
    var options = QueryOptions(region: configuration.region, allowStale: false)
    options.authToken = token
    options.minimumQueryIndex = query.index
    options.maximumQueryTime = PeerQuery.wait
    let (method, field, value): (RPCMethod, String, String)
    switch query.subject {
    case .allocation(let other): (method, field, value) = (.allocationGetAllocation, "AllocID", "\(other)")
    case .node(let node): (method, field, value) = (.nodeGetNode, "NodeID", node)
    case .siblings(let job):
      (method, field, value) = (.jobAllocations, "JobID", job.id)
      // A node's token may not read jobs, but without ACLs an anonymous request may.
      (options.namespace, options.authToken) = (job.namespace, "")
    }
    query.nextAt = nil
    let deadline = now + PeerQuery.wait + ClientTiming.callTimeout
    query.call = rpc.call(method, to: address, deadline: deadline, at: now, effects: &effects) { bytes in
      bytes.packMapHeader(options.fieldCount + 1)
      bytes.pack(field)
      bytes.pack(value)
      options.encodeFields(into: &bytes)
    }
    peerQueries[id] = query
  }

  mutating func finishPeerQuery(for id: AllocationID, _ answer: Answer, at now: Instant, effects: inout Effects) {
    guard var query = peerQueries[id] else { return }
    query.call = nil
    var failure = answer.errorText
    let asking = allocationTable.machines.filter { $0.value.query == query.subject }.keys.sorted()
    if case .reply(let bytes) = answer {
      do throws(WireError) {
        let reply = try PeerQueryReply(bytes.bytes)
        query.index = max(1, reply.meta.index)
        let (token, now) = (poll.migrateTokens["\(id)"].string, moment(at: now))
        if case .siblings = query.subject {
          let siblings = reply.allocations.map(RestartTurn.Sibling.init)
          for id in asking { allocationTable.change(id) { $0.handle(siblings: siblings, at: now) } }
        } else {
          allocationTable.change(id) { $0.handle(reply, about: query.subject, token: token, at: now) }
        }
      } catch {
        failure = "cannot decode answer: \(error)"
      }
    }
    if failure.isEmpty {
      query.backoff.reset()
      query.nextAt = now + PeerQuery.spacing
    } else {
      query.nextAt = now + query.backoff.next(using: &effects.random)
      effects.log.logSparingly(
        .warn, Self.logModule, "error querying other allocations", ["alloc_id": "\(id)", "error": failure], at: now)
      // Servers with ACLs never reveal the queue, so only the template's splay applies.
      for id in asking where failure.contains(Self.permissionDenied) {
        allocationTable.change(id) { if case .waiting(let task, _, _) = $0.turn { $0.turn = .granted(task: task) } }
      }
    }
    peerQueries[id] = query
    renderAt = now
  }

  mutating func endPeerQueries(at now: Instant, effects: inout Effects) {
    for call in peerQueries.keys.sorted().compactMap({ peerQueries[$0]?.call }) {
      rpc.cancel(call, at: now, effects: &effects)
    }
    peerQueries = [:]
  }
}

private struct PeerQueryReply {
  var meta = QueryMeta()
  var allocations: [Allocation] = []
  var httpAddress = ""

  init(_ bytes: RawSpan) throws(WireError) {
    var reader = MessagePackReader(bytes)
    for _ in 0..<(try reader.readMapHeader()) {
      let key = try reader.readRaw()
      if try meta.decode(field: key, from: &reader) { continue }
      if try reader.readNil() { continue }
      switch key {
      case "Alloc": allocations = [try Allocation(&reader)]
      case "Allocations": for _ in 0..<(try reader.readArrayHeader()) { allocations.append(try Allocation(&reader)) }
      case "Node": httpAddress = try DriverValue(member: "HTTPAddr", of: try reader.skip()).string
      default: try reader.skip()
      }
    }
  }
}

extension AllocationMachine {
  fileprivate mutating func handle(
    _ reply: PeerQueryReply, about subject: PeerQuery.Subject, token: String, at now: Moment
  ) {
    guard subject == query else { return }
    switch subject {
    case .siblings: break
    case .allocation:
      guard let previous = reply.allocations.first, let node = previous.nodeID else {
        return finishDisk(failure: "the previous allocation no longer exists", at: now)
      }
      if previous.clientStatus == .lost || previous.clientStatus == .unknown {
        finishDisk(failure: "the node of the previous allocation is down", at: now)
      } else if previous.clientStatus.hasEnded {
        disk = .locating(node: "\(node)")
      }
    case .node:
      guard !reply.httpAddress.isEmpty, let previous = allocation.previousAllocation else {
        return finishDisk(failure: "the node of the previous allocation no longer exists", at: now)
      }
      disk = .located(url: "http://\(reply.httpAddress)/v1/client/allocation/\(previous)/snapshot", token: token)
    }
  }
}
