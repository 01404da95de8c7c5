import ACL
import ACLRecords
import Audit
import Base
import RPC
import Region
import State
import Wire
import Workload

/// A request that has arrived at the RPC port.
enum AuditKey: Hashable, Sendable {
  case request(RequestID)
  case stream(StreamHandle)
}

/// The audit log's entries for the RPC port. The agent records the requests of its own HTTP API itself.
///
/// Every server that a write passes through records it. Forwarded requests are not exempt, because a caller could set
/// the `Forwarded` flag to avoid the audit log.
extension ServerCore {
  /// The largest unauthenticated request that is parsed to find its object, because parsing runs on the event loop.
  private static let describedBytesMax = 512 << 10

  mutating func beginAudit(of request: borrowing Request) {
    guard case .remote(let id, let session) = request.caller,
      request.method == .unrecognized ? RPCMethod.isAudited(unrecognized: request.name) : request.method.isAudited
    else { return }
    let entry = auditEntry(request.method, named: request.name, request.body, from: origin(of: session))
    // Every client removes the services of its tasks when they stop. Only an attempt on another node's services is
    // audited.
    if request.method == .serviceRegistrationDeleteByID, entry.actor.kind == .node,
      request.body.byteCount <= Self.describedBytesMax, let options = try? QueryOptions(decoding: request.body),
      (try? authorize(request.method, options, request.body, from: origin(of: session))) != nil
    {
      return
    }
    audits.begin(entry, for: .request(id), at: now.instant)
  }

  mutating func beginAudit(of stream: StreamTask) {
    guard case .remote(let handle) = stream.caller, stream.method.isAudited else { return }
    let request = stream.request
    let entry = auditEntry(stream.method, named: stream.method.name, request.bytes, from: stream.origin)
    audits.begin(entry, for: .stream(handle), at: now.instant)
  }

  private mutating func auditEntry(_ method: RPCMethod, named name: String, _ body: RawSpan, from origin: Origin)
    -> AuditEntry
  {
    // A request whose options cannot be read is refused, and has no token.
    let options = (try? Self.auditedOptions(in: body)) ?? QueryOptions()
    var entry = AuditEntry(
      action: name, method: method, token: options.authToken, from: origin.host, over: .rpc, at: now.wall)
    entry.isForwarded = options.forwarded && isServerOfAnyRegion(origin)
    entry.actor = actor(presenting: entry.token)
    if entry.actor.isIdentified || body.byteCount <= Self.describedBytesMax {
      entry.describe(request: body, ownRegion: configuration.region.name)
    }
    nameJob(in: &entry)
    return entry
  }

  /// Reads only what an entry needs, since the request may yet be refused for the size of its other options.
  private static func auditedOptions(in body: RawSpan) throws(WireError) -> QueryOptions {
    var options = QueryOptions()
    var token = 0..<0
    var reader = MessagePackReader(body)
    for _ in 0..<(try reader.readMapHeader()) {
      let key = try reader.readRaw()
      if try reader.readNil() { continue }
      switch key {
      case "AuthToken":
        let length = try reader.readRaw().byteCount
        token = reader.offset - length..<reader.offset
      case "Forwarded": options.forwarded = try reader.readBool()
      default: try reader.skip()
      }
    }
    options.authToken = body.extracting(token.prefix(describedBytesMax)).text()
    return options
  }

  private func isServerOfAnyRegion(_ origin: Origin) -> Bool {
    if origin.certificate == .unchecked { return region.directory.hasServer(at: origin.host) }
    guard let session = origin.session else { return false }
    return rpc.certificate(of: session)?.identity.region(as: .server) != nil
  }

  fileprivate mutating func actor(presenting token: String) -> AuditActor {
    guard let caller = try? caller(presenting: token, from: origin(ofLocal: .loopback)) else {
      return AuditActor(.unknown)
    }
    return actor(caller)
  }

  private func actor(_ caller: Caller) -> AuditActor {
    guard case .token(let accessor) = caller.identity else { return AuditActor(caller.identity, tokenName: "") }
    return AuditActor(caller.identity, tokenName: replica.state.access.tokens[accessor]?.name ?? "")
  }

  /// The author that a job version records for this caller.
  func author(_ caller: Caller) -> JobAuthor {
    let actor = actor(caller)
    return switch actor.kind {
    case .token: JobAuthor(name: actor.name, accessorID: actor.accessorID)
    case .task, .node: JobAuthor(name: "\(actor.kind.rawValue) \(actor.name)")
    case .anonymous, .unknown: JobAuthor(name: "anonymous")
    case .unchecked: JobAuthor()
    }
  }

  /// Adds the job to the entry, because the audit log long outlives the allocation or deployment that the entry names.
  fileprivate func nameJob(in entry: inout AuditEntry) {
    let allocation = entry.object["allocation"]?.string.flatMap { AllocationID($0) }
    let deployment = entry.object["deployment"]?.string.flatMap { DeploymentID($0) }
    guard
      let job = allocation.flatMap(replica.state.allocation)?.jobKey
        ?? deployment.flatMap(replica.state.deployment)?.jobKey
    else { return }
    entry.setObjectField("namespace", job.namespace)
    entry.setObjectField("job", job.id)
  }
}

extension ServerMachine {
  /// Removes and returns the audit entries of finished writes at the RPC port. With `isStopping`, the entries of
  /// unanswered writes are returned too.
  public mutating func takeAuditEntries(isStopping: Bool = false) -> [AuditEntry] {
    if isStopping { core.audits.expire(at: nil) }
    return core.audits.takeFinished()
  }

  /// Fills in the token's owner and the object's job from this server's state.
  public mutating func complete(_ entry: inout AuditEntry, at now: Moment) {
    core.advance(to: now)
    if entry.actor.kind == .unknown { entry.actor = core.actor(presenting: entry.token) }
    core.nameJob(in: &entry)
  }
}
