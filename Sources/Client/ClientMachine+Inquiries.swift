import Base
import RPC
import Wire
import Workload

/// A blocking query about other allocations, on behalf of a local one that is waiting for them.
struct Inquiry: Sendable {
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
  /// Calls in flight; further inquiries wait for their turn.
  static let maximumCalls = 512
}

extension AllocationMachine {
  fileprivate var inquiry: Inquiry.Subject? {
    if case .locating(let node) = disk { return .node(node) }
    if disk == .awaitingEnd { return allocation.previousAllocation.map { .allocation($0) } }
    return turn.isWaiting ? .siblings(job.specification.key) : nil
  }
}

extension ClientMachine {
  mutating func updateInquiries(at now: Instant, effects: inout Effects) {
    // One allocation asks for all that have the same question about their siblings.
    var (wanted, jobs) = ([AllocationID: Inquiry.Subject](), Set<JobKey>())
    let asking = keeper.machines.compactMap { id, machine in machine.inquiry.map { (id: id, subject: $0) } }
    for (id, subject) in asking.sorted(by: { $0.id < $1.id }) {
      if case .siblings(let job) = subject, !jobs.insert(job).inserted { continue }
      wanted[id] = subject
    }
    for id in inquiries.keys.sorted() where inquiries[id]?.subject != wanted[id] {
      if let call = inquiries.removeValue(forKey: id)?.call { rpc.cancel(call, at: now, effects: &effects) }
    }
    for (id, subject) in wanted where inquiries[id] == nil { inquiries[id] = Inquiry(subject: subject, nextAt: now) }
    for id in inquiries.keys.sorted() where inquiries[id]?.nextAt ?? .distantFuture <= now {
      startInquiry(for: id, at: now, effects: &effects)
    }
  }

  private mutating func startInquiry(for id: AllocationID, at now: Instant, effects: inout Effects) {
    inquiries[id]?.nextAt = now + .seconds(1)
    guard var inquiry = inquiries[id], let address = servers.first,
      inquiries.count <= Inquiry.maximumCalls
        || inquiries.values.count(where: { $0.call != nil }) < Inquiry.maximumCalls
    else { return }
    var options = QueryOptions(region: configuration.region, allowStale: false)
    options.authToken = token
    options.minimumQueryIndex = inquiry.index
    options.maximumQueryTime = Inquiry.wait
    let (method, field, value): (RPCMethod, String, String)
    switch inquiry.subject {
    case .allocation(let other): (method, field, value) = (.allocationGetAllocation, "AllocID", "\(other)")
    case .node(let node): (method, field, value) = (.nodeGetNode, "NodeID", node)
    case .siblings(let job):
      (method, field, value) = (.jobAllocations, "JobID", job.id)
      // A node's token may not read jobs, but without ACLs an anonymous request may.
      (options.namespace, options.authToken) = (job.namespace, "")
    }
    inquiry.nextAt = nil
    let deadline = now + Inquiry.wait + ClientTiming.callTimeout
    inquiry.call = rpc.call(method, to: address, deadline: deadline, at: now, effects: &effects) { bytes in
      bytes.packMapHeader(options.fieldCount + 1)
      bytes.pack(field)
      bytes.pack(value)
      options.encodeFields(into: &bytes)
    }
    inquiries[id] = inquiry
  }

  mutating func finishInquiry(for id: AllocationID, _ answer: Answer, at now: Instant, effects: inout Effects) {
    guard var inquiry = inquiries[id] else { return }
    inquiry.call = nil
    var failure = answer.errorText
    let asking = keeper.machines.filter { $0.value.inquiry == inquiry.subject }.keys.sorted()
    if case .reply(let bytes) = answer {
      do throws(WireError) {
        let reply = try InquiryReply(bytes.bytes)
        inquiry.index = max(1, reply.meta.index)
        let (token, now) = (poll.migrateTokens["\(id)"].string, moment(at: now))
        if case .siblings = inquiry.subject {
          let siblings = reply.allocations.map(RestartTurn.Sibling.init)
          for id in asking { keeper.change(id) { $0.handle(siblings: siblings, at: now) } }
        } else {
          keeper.change(id) { $0.handle(reply, about: inquiry.subject, token: token, at: now) }
        }
      } catch {
        failure = "cannot decode answer: \(error)"
      }
    }
    if failure.isEmpty {
      inquiry.backoff.reset()
      inquiry.nextAt = now + Inquiry.spacing
    } else {
      inquiry.nextAt = now + inquiry.backoff.next(using: &effects.random)
      effects.log.logSparingly(
        .warn, Self.logModule, "error querying other allocations", ["alloc_id": "\(id)", "error": failure], at: now)
      // Servers with ACLs never reveal the queue, so only the template's splay applies.
      for id in asking where failure.contains(Self.permissionDenied) {
        keeper.change(id) { if case .waiting(let task, _, _) = $0.turn { $0.turn = .granted(task: task) } }
      }
    }
    inquiries[id] = inquiry
    renderAt = now
  }

  mutating func endInquiries(at now: Instant, effects: inout Effects) {
    for call in inquiries.keys.sorted().compactMap({ inquiries[$0]?.call }) {
      rpc.cancel(call, at: now, effects: &effects)
    }
    inquiries = [:]
  }
}

private struct InquiryReply {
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
  fileprivate mutating func handle(_ reply: InquiryReply, about subject: Inquiry.Subject, token: String, at now: Moment)
  {
    guard subject == inquiry else { return }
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
