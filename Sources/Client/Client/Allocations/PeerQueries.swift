import Base
import RPC
import Wire
import Workload

/// What a local allocation has to know about other allocations before it can go on.
enum PeerSubject: Hashable {
  /// Whether the previous allocation has ended, so that its ephemeral disk can be fetched.
  case allocation(AllocationID)
  /// The HTTP address of the node that has that disk.
  case node(String)
  /// The token for that disk, after a transfer has failed.
  case migrateToken
  /// The job's other allocations, which take turns to restart after a template has changed, show a new one where
  /// it must listen, and stop before one that they need.
  case siblings(JobKey)
}

extension AllocationMachine {
  var peerSubject: PeerSubject? {
    if case .locating(let node) = disk.phase { return .node(node) }
    if disk.phase == .renewingToken { return .migrateToken }
    if disk.phase == .awaitingEnd { return allocation.previousAllocation.map { .allocation($0) } }
    let awaitsDependants = ending?.dependants != nil && !hasEnded
    return restartTurn.isWaiting || services.readiness.wantsSiblings || awaitsDependants
      ? .siblings(job.specification.key) : nil
  }
}

/// Blocking queries about other allocations, on behalf of local ones that are waiting for them.
struct PeerQueries: Sendable {
  private var entries: [AllocationID: (subject: PeerSubject, query: BlockingQuery)] = [:]

  /// The blocking query's wait time. It is short because the meaning of a response also depends on the current time.
  private static let wait = Interval.seconds(5)
  private static let spacing = Interval.milliseconds(250)
  /// Calls in flight; further queries wait for their turn.
  static let callsMax = 512

  var deadline: Instant? { entries.values.reduce(nil) { earliest($0, $1.query.nextAt) } }

  mutating func update(_ core: inout ClientCore, _ effects: inout Effects) {
    // Allocations of the same job share one query for their siblings.
    var wanted = [AllocationID: PeerSubject]()
    var jobs = Set<JobKey>()
    let waiters = core.allocations.machines.compactMap { id, machine in
      machine.peerSubject.map { (id: id, subject: $0) }
    }
    for (id, subject) in waiters.sorted(by: { $0.id < $1.id }) {
      if case .siblings(let job) = subject, !jobs.insert(job).inserted { continue }
      wanted[id] = subject
    }
    for id in entries.keys.sorted() where entries[id]?.subject != wanted[id] {
      core.cancel(entries.removeValue(forKey: id)?.query.call, &effects)
    }
    for (id, subject) in wanted where entries[id] == nil {
      let backoff = Backoff(minimum: .seconds(1), maximum: .seconds(15))
      let pause = subject == .migrateToken ? AllocationDisk.lookupPause : .zero
      entries[id] = (subject, BlockingQuery(backoff: backoff, nextAt: core.now + pause))
    }
    var freeCalls = Self.callsMax - entries.values.count { $0.query.call != nil }
    for id in entries.keys.sorted() where entries[id]?.query.isDue(at: core.now) == true {
      if freeCalls > 0 { start(id, &core, &effects) } else { entries[id]?.query.nextAt = core.now + .seconds(1) }
      freeCalls -= 1
    }
  }

  private mutating func start(_ id: AllocationID, _ core: inout ClientCore, _ effects: inout Effects) {
    guard let subject = entries[id]?.subject else { return }
    var options = core.queryOptions()
    let method: RPCMethod
    let request: EncodedFields
    switch subject {
    case .allocation(let other):
      method = .allocationGetAllocation
      request = EncodedFields("AllocID", "\(other)")
    case .node(let node):
      method = .nodeGetNode
      request = EncodedFields("NodeID", node)
    case .migrateToken:
      method = .nodeGetClientAllocations
      request = EncodedFields(of: NodeRequest(core.persisted.nodeID, secretID: core.persisted.secretID))
    case .siblings(let job):
      method = .jobAllocations
      request = EncodedFields("JobID", job.id)
      // Nomad's servers do not let a node's token read jobs, but without ACLs an anonymous request may.
      options.namespace = job.namespace
      options.authToken = core.configuration.acl.isEnabled ? core.token : ""
    }
    entries[id]?.query.sendQuery(method.name, options, wait: Self.wait, for: .peerQuery(id), &core, &effects) {
      options, bytes in
      request.pack(with: options, into: &bytes)
    }
  }

  /// `migrateToken` lets the allocation fetch the disk of the previous one.
  mutating func finish(
    _ id: AllocationID, _ answer: Answer, migrateToken: String, _ core: inout ClientCore, _ effects: inout Effects
  ) {
    guard let subject = entries[id]?.subject else { return }
    let waiters = core.allocations.machines.filter { $0.value.peerSubject == subject }.keys.sorted()
    let now = core.clock
    core.allocations.advancesAt = now.instant
    var failure = answer.errorText
    if case .reply(let bytes) = answer {
      do throws(WireError) {
        let reply = try PeerQueryReply(decoding: bytes.bytes)
        entries[id]?.query.answered(index: reply.meta.index, nextAt: now.instant + Self.spacing)
        if case .siblings = subject {
          let siblings = reply.allocations.map(RestartTurn.Sibling.init)
          for id in waiters {
            core.allocations.change(id) {
              $0.handle(siblings: siblings, at: now)
              $0.ending?.dependants?.take(siblings: reply.allocations, at: now.instant)
              $0.services.readiness.take(siblings: reply.allocations, of: $0.allocation)
            }
          }
        } else {
          let needsHTTPS = core.configuration.node.isTLSEnabled && core.configuration.rpc.tls?.isUpgrading != true
          core.allocations.change(id) { machine in
            machine.handle(reply, about: subject, token: migrateToken, needsHTTPS: needsHTTPS, at: now)
          }
        }
        return
      } catch {
        failure = "cannot decode answer: \(error)"
      }
    }
    entries[id]?.query.failed(at: now.instant, using: &effects.random)
    effects.log.logRateLimited(
      .warn, ClientCore.logModule, "error querying other allocations", ["alloc_id": "\(id)", "error": failure],
      at: now.instant)
    // With ACLs, Nomad's servers do not let a node list a job's allocations. The allocations then cannot take turns,
    // and each restarts after its template's `splay`.
    for id in waiters where RPCErrorCode(parsing: failure) == .permissionDenied {
      core.allocations.change(id) {
        if case .waiting(let task, _, _) = $0.restartTurn { $0.restartTurn = .granted(task: task) }
        $0.services.readiness.take(siblings: [], of: $0.allocation)
      }
    }
  }

  mutating func stop(_ core: inout ClientCore, _ effects: inout Effects) {
    for id in entries.keys.sorted() { core.cancel(entries[id]?.query.call, &effects) }
    entries = [:]
  }
}

struct PeerQueryReply: Record {
  var meta = QueryMeta()
  var allocations: [Allocation] = []
  var httpAddress = ""
  var servesHTTPS = false
  var attributes: NameMap<String> = [:]
  var migrateTokens: NameMap<String> = [:]

  mutating func declare(_ field: inout Fields) {
    field.converted(ReplyField.alloc.name, allocations.first) { if let one = $0 { allocations = [one] } }
    field(ReplyField.allocations.name, &allocations)
    field.embed(&meta)
    field("MigrateTokens", &migrateTokens)
    field.group(ReplyField.node.name) { field in
      field("Attributes", &attributes)
      field("HTTPAddr", &httpAddress)
      field("TLSEnabled", &servesHTTPS)
    }
  }

  /// Why no disk is fetched from the node in this reply; nil if one may be.
  func diskRefusal(needsHTTPS: Bool) -> String? {
    // The other node chooses its own address, which must not add a path, a query or a login to the URL.
    guard httpAddress.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || ".-_:[]%".contains($0)) }) else {
      return "the address of the previous allocation's node is not host:port"
    }
    return servesHTTPS || !needsHTTPS ? nil : "the previous allocation's node does not use HTTPS; set tls.http there"
  }
}

extension AllocationMachine {
  mutating func handle(
    _ reply: PeerQueryReply, about subject: PeerSubject, token: String, needsHTTPS: Bool, at now: Moment
  ) {
    guard subject == peerSubject else { return }
    switch subject {
    case .siblings: break
    case .migrateToken:
      disk.renewedToken = reply.migrateTokens["\(id)"]
      disk.phase = .awaitingEnd
    case .allocation:
      guard let previous = reply.allocations.first, let node = previous.nodeID else {
        return finishDisk(failure: "the previous allocation no longer exists", at: now)
      }
      if previous.clientStatus == .lost || previous.clientStatus == .unknown {
        finishDisk(failure: "the node of the previous allocation is down", at: now)
      } else if previous.clientStatus.hasEnded, !previous.isStillStopping(at: now.wall) {
        disk.phase = .locating(node: "\(node)")
      }
    case .node:
      guard !reply.httpAddress.isEmpty, let previous = allocation.previousAllocation else {
        return finishDisk(failure: "the node of the previous allocation no longer exists", at: now)
      }
      if let refusal = reply.diskRefusal(needsHTTPS: needsHTTPS) { return finishDisk(failure: refusal, at: now) }
      let origin = (reply.servesHTTPS ? "https://" : "http://") + reply.httpAddress
      let source = DiskSource(
        url: "\(origin)/v1/client/allocation/\(previous)/snapshot", token: disk.renewedToken ?? token,
        nodeKey: reply.attributes[NodeKey.attribute] ?? "")
      if source == disk.triedSource { retryDisk(at: now) } else { disk.phase = .located(source) }
    }
  }
}
