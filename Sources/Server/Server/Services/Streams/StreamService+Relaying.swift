import ACL
import Audit
import Base
import RPC
import State
import Wire

/// Accepts, serves and forwards streaming RPCs, with backpressure.
extension StreamService {
  // MARK: For the I/O layer

  /// Opens a streaming RPC for the I/O layer. `request` is one encoded value and `input` everything that the caller
  /// sends after it. Answered by `.streamBytes` and one `.streamEnded`.
  mutating func open(
    _ id: LocalStreamID, _ method: RPCMethod, request: [UInt8], input: [UInt8] = [], _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    let stream = StreamTask(.local(id), method, from: core.origin(ofLocal: id.host))
    if let refusal = refusal(of: stream, core.configuration.rpc.streams) {
      return core.events.append(.streamEnded(id, RPCErrorText.coded(429, refusal)))
    }
    let task = insert(stream)
    tasks[task]?.request = request
    tasks[task]?.input = input
    tasks[task]?.hasCallerEnded = true
    route(task, until: nil, &core, &effects)
  }

  /// Closes a stream at the I/O layer's request; no event follows.
  mutating func close(_ id: LocalStreamID, _ core: inout ServerCore, _ effects: inout Effects) {
    if let task = self.task(ofCaller: id) { drop(task, &core, &effects) }
  }

  /// More input from the I/O layer.
  mutating func send(_ id: LocalStreamID, _ bytes: [UInt8], _ core: inout ServerCore, _ effects: inout Effects) {
    guard let task = self.task(ofCaller: id) else { return }
    guard tasks[task]?.stage == .relaying else {
      tasks[task]?.input.append(contentsOf: bytes)
      return collect(task, &core, &effects)
    }
    tasks[task]?.toNext.append(bytes)
    pump(task, &core, &effects)
  }

  /// The bytes of `send` that the next hop or the disk has not accepted yet. `Int.max` while another thread works on
  /// the stream, so that the sender waits.
  func unsentInput(of id: LocalStreamID) -> Int {
    task(ofCaller: id).flatMap { tasks[$0] }.map { $0.isBusy ? .max : $0.input.count + $0.toNext.count } ?? 0
  }

  /// Pauses or resumes delivery to the I/O layer. Received bytes are buffered, and the sender waits for its window.
  mutating func pause(_ id: LocalStreamID, _ isPaused: Bool, _ core: inout ServerCore, _ effects: inout Effects) {
    guard let task = self.task(ofCaller: id) else { return }
    tasks[task]?.isPaused = isPaused
    if !isPaused { pump(task, &core, &effects) }
  }

  // MARK: Events

  mutating func handle(
    _ event: RPCEvent, in batch: borrowing RPCEventBatch, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    switch event {
    case .streamingRequest(let handle, let session, let method, let name):
      acceptStream(handle, from: core.origin(of: session), method, batch.bytes(name).text(), &core, &effects)
    case .streamingAnswer(let handle, let error):
      guard let task = self.task(ofNext: handle) else { return }
      let text = batch.bytes(error).text()
      if text.isEmpty {
        beginRelay(task, &core, &effects)
      } else {
        failStream(task, 500, "rpc error: " + text, &core, &effects)
      }
    case .streamBytes(let handle, let range):
      let bytes = batch.bytes(range)
      if let task = self.task(ofCaller: handle) {
        receiveFromCaller(task, bytes, &core, &effects)
      } else if let task = self.task(ofNext: handle) {
        if !passOn(bytes, task, &core, &effects) { tasks[task]?.toCaller.append(bytes) }
        tasks[task]?.toCaller.uncreditedBytes += bytes.byteCount
        pump(task, &core, &effects)
      }
    case .streamFinished(let handle):
      if let task = self.task(ofCaller: handle) {
        callerFinished(task, &core, &effects)
      } else if let task = self.task(ofNext: handle) {
        tasks[task]?.toCaller.isEnded = true
        pump(task, &core, &effects)
      }
    case .streamDrained(let handle):
      if let task = self.task(ofCaller: handle) ?? self.task(ofNext: handle) { pump(task, &core, &effects) }
    case .streamEnded(let handle):
      if let task = self.task(ofCaller: handle) {
        drop(task, &core, &effects)
      } else if let task = self.task(ofNext: handle) {
        nextEnded(task, &core, &effects)
      }
    case .request, .requestAbandoned, .response, .responsePart, .sessionStarted, .sessionEnded, .raftConnection,
      .joinConnection:
      break
    }
  }

  private mutating func acceptStream(
    _ handle: StreamHandle, from origin: Origin, _ method: RPCMethod, _ name: String, _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    let refusal = Self.handler(of: method) == nil ? "Unknown rpc method: \"\(name)\"" : nil
    var task = StreamTask(.remote(handle), method, from: origin)
    task.closeBy = core.now.instant + StreamService.requestTimeout
    if let refusal = refusal ?? self.refusal(of: task, core.configuration.rpc.streams) {
      return core.rpc.rejectStream(handle, error: refusal, at: core.now.instant, effects: &effects)
    }
    insert(task)
    core.rpc.acceptStream(handle, at: core.now.instant, effects: &effects)
  }

  private mutating func receiveFromCaller(
    _ id: StreamTaskID, _ bytes: RawSpan, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard let stage = tasks[id]?.stage else { return }
    switch stage {
    case .request:
      tasks[id]?.input.append(contentsOf: bytes)
      grantWindow(id, bytes.byteCount, &core, &effects)
      takeRequest(id, &core, &effects)
    case .held, .locatingClient, .opening:
      // These bytes are not credited to the sender's window, so the window bounds the buffer.
      tasks[id]?.input.append(contentsOf: bytes)
      tasks[id]?.toNext.uncreditedBytes += bytes.byteCount
    case .relaying:
      tasks[id]?.toNext.append(bytes)
      tasks[id]?.toNext.uncreditedBytes += bytes.byteCount
      pump(id, &core, &effects)
    case .collecting:
      tasks[id]?.input.append(contentsOf: bytes)
      tasks[id]?.toNext.uncreditedBytes += bytes.byteCount
      collect(id, &core, &effects)
    case .queued, .working, .sending, .monitoring, .ending: grantWindow(id, bytes.byteCount, &core, &effects)
    }
  }

  private mutating func takeRequest(_ id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects) {
    guard let input = tasks[id]?.input, var scanner = tasks[id]?.requestScanner else { return }
    do throws(WireError) {
      guard try scanner.advance(over: input.bytes, limit: StreamService.requestBytesMax) else {
        tasks[id]?.requestScanner = scanner
        return
      }
    } catch {
      return drop(id, &core, &effects)
    }
    tasks[id]?.closeBy = nil
    tasks[id]?.request = Array(input[..<scanner.offset])
    tasks[id]?.input = Array(input[scanner.offset...])
    if core.configuration.isAudited, let task = tasks[id] { core.beginAudit(of: task) }
    route(id, until: nil, &core, &effects)
  }

  private mutating func callerFinished(_ id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects) {
    guard let task = tasks[id] else { return }
    tasks[id]?.hasCallerEnded = true
    switch task.stage {
    case .request: drop(id, &core, &effects)
    case .relaying:
      tasks[id]?.toNext.isEnded = true
      pump(id, &core, &effects)
    case .collecting: collect(id, &core, &effects)
    case .monitoring: finishStream(id, &core, &effects)
    case .held, .locatingClient, .opening, .queued, .working, .sending, .ending: break
    }
  }

  /// Handles the end of the stream to the next hop.
  private mutating func nextEnded(_ id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects) {
    let wasOpening = tasks[id]?.stage == .opening
    forgetNext(of: id)
    if wasOpening { return failStream(id, 500, "rpc error: failed to get conn: EOF", &core, &effects) }
    if tasks[id]?.toCaller.isEnded == true { return finishStream(id, &core, &effects) }
    abortRelay(id, "rpc error: the connection to the next agent was lost", &core, &effects)
  }

  /// Aborts a stream that is being relayed, so that it does not look complete. An error cannot be put into the middle
  /// of what another agent sends.
  private mutating func abortRelay(
    _ id: StreamTaskID, _ text: String, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    if case .local(let local)? = tasks[id]?.caller { core.events.append(.streamEnded(local, text)) }
    drop(id, &core, &effects)
  }

  // MARK: Routing

  /// Checks a stream whose request is known, and passes it to its handler or to another region.
  mutating func route(_ id: StreamTaskID, until: Instant?, _ core: inout ServerCore, _ effects: inout Effects) {
    guard let task = tasks[id], let handler = Self.handler(of: task.method) else { return }
    do {
      try core.admitSource(of: task.method, task.request.bytes, from: task.origin, &effects)
      var reader = MessagePackReader(task.request.bytes)
      let options = try QueryOptions(&reader)
      let status: Int64 = task.isSnapshot ? 500 : 400
      if options.region.isEmpty { return failStream(id, status, "missing target RPC", &core, &effects) }
      try core.admit(task.method, options, task.request.bytes, from: task.origin)
      guard options.region == core.configuration.region.name else {
        let servers = core.region.directory.current(inRegion: options.region)
        if servers.isEmpty { return failStream(id, status, core.noPathText(to: options.region), &core, &effects) }
        return relay(id, to: servers[effects.random.below(servers.count)].address, &core, &effects)
      }
      // A token that is unknown here may be newer than our state, so let the leader check it. Streams addressed to one
      // agent stay here, since the leader may pass them back.
      if case .leader(let address) = core.route, !Self.streamsOfOneAgent.contains(task.method), !options.forwarded,
        (try? core.caller(presenting: options.authToken, from: task.origin)) == nil
      {
        return relay(id, to: address, &core, &effects)
      }
      let request = try core.authorize(stream: id, task, options, until: until)
      if core.configuration.acl.isEnabled {
        let asked = Caller.Target(namespace: options.namespace)
        let target = core.target(task.method.permission.object, of: task.request.bytes, asked) ?? asked
        tasks[id]?.grant = (options.authToken, target)
        tasks[id]?.beganWithNodeExec =
          task.method == .allocationsExec && request.from.rights.allows(.allocNodeExec, in: target.namespace)
        permissionCheckAt = permissionCheckAt ?? core.now.instant + Self.reviewInterval
      }
      handler(&self, request, &core, &effects)
    } catch {
      failStream(id, RequestError(error), &core, &effects)
    }
  }

  private static let streamsOfOneAgent: [RPCMethod] = [
    .agentMonitor, .fileSystemLogs, .fileSystemStream, .allocationsExec,
  ]

  private static func handler(of method: RPCMethod) -> MethodRow.StreamHandler? {
    switch method.row {
    case .stream(_, let handler): handler
    case .anyReplica: { streams, request, core, effects in streams.list(request, &core, &effects) }
    default: nil
    }
  }

  mutating func failStream(
    _ id: StreamTaskID, _ error: RequestError, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    failStream(id, error.status == 403 ? 403 : 500, error.text, &core, &effects)
  }

  private static let reviewInterval = Interval.seconds(1)

  /// Authenticates the stream's caller again. Nil if its token has expired, was deleted, or no longer has the
  /// permission.
  func reader(of id: StreamTaskID, _ core: inout ServerCore) -> Caller? {
    guard let task = tasks[id], let caller = try? core.caller(presenting: task.grant?.token ?? "", from: task.origin)
    else { return nil }
    let target = task.grant?.target ?? Caller.Target()
    // Only the node knows whether the task needs `alloc-node-exec`, and its delegation token keeps that right.
    if task.beganWithNodeExec, !caller.rights.allows(.allocNodeExec, in: target.namespace) { return nil }
    return caller.may(task.method.permission, on: target) ? caller : nil
  }

  /// Ends the streams whose tokens no longer allow them, and those served by a node whose key was banned or replaced.
  mutating func recheckPermissions(_ core: inout ServerCore, _ effects: inout Effects) {
    let granted = tasks.filter { $0.value.grant != nil && $0.value.stage != .ending }.keys.sorted()
    permissionCheckAt = granted.isEmpty ? nil : core.now.instant + Self.reviewInterval
    let filters = subscribers.filters
    for id in granted {
      // A restored snapshot brings its own tokens, and only the leader knows when that has happened.
      if tasks[id]?.isSnapshot == true, tasks[id]?.stage == .relaying { continue }
      let isRevoked = tasks[id]?.nodeConnection.map { core.isRevoked($0) } ?? false
      guard isRevoked || reader(of: id, &core).map({ filters[id]?.isAllowed($0) ?? true }) != true else { continue }
      let denial = isRevoked ? Denial.unexplained : .revoked
      if tasks[id]?.stage == .relaying {
        let prefix = tasks[id]?.method == .allocationsExec ? AuditEntry.interruptionPrefix : ""
        abortRelay(id, prefix + denial.text, &core, &effects)
      } else {
        failStream(id, 403, denial.text, &core, &effects)
      }
    }
  }

  /// Whether this server leads; otherwise the stream is relayed to the leader, or waits for one.
  mutating func isLeaderElseForward(_ request: StreamRequest, _ core: inout ServerCore, _ effects: inout Effects)
    -> Bool
  {
    switch core.route {
    case .here: return true
    case .leader(let address): relay(request.id, to: address, &core, &effects)
    case .noLeader, .notReady: hold(request.id, request.until, &core, &effects)
    }
    return false
  }

  mutating func hold(_ id: StreamTaskID, _ until: Instant?, _ core: inout ServerCore, _ effects: inout Effects) {
    let until = until ?? core.now.instant + ServerCore.rpcHoldTimeout
    guard until > core.now.instant else { return failStream(id, 500, core.noLeaderText, &core, &effects) }
    tasks[id]?.stage = .held(until: until)
    deadline = earliest(deadline, until)
  }

  /// Retries the streams that were waiting for a leader.
  mutating func retryHeld(_ core: inout ServerCore, _ effects: inout Effects) {
    guard core.route.hasReadyLeader else { return }
    for id in tasks.keys.sorted() {
      guard case .held(let until)? = tasks[id]?.stage else { continue }
      route(id, until: until, &core, &effects)
    }
  }

  mutating func expire(_ core: inout ServerCore, _ effects: inout Effects) {
    guard let due = deadline, due <= core.now.instant else { return }
    for id in tasks.keys.sorted() {
      guard let task = tasks[id] else { continue }
      if case .held(let until) = task.stage, until <= core.now.instant {
        failStream(id, 500, core.noLeaderText, &core, &effects)
      }
      guard core.isDue(task.closeBy) else { continue }
      if case .local(let local) = task.caller { core.events.append(.streamEnded(local, "the transfer has stalled")) }
      drop(id, &core, &effects)
    }
    deadline = tasks.values.reduce(nil) { earliest($0, $1.deadline) }
  }

  // MARK: Forwarding

  mutating func relay(_ id: StreamTaskID, to address: SocketAddress, _ core: inout ServerCore, _ effects: inout Effects)
  {
    guard let method = tasks[id]?.method else { return }
    relay(
      id, core.rpc.openStream(named: method.name, to: address, at: core.now.instant, effects: &effects), &core, &effects
    )
  }

  mutating func relay(_ id: StreamTaskID, _ handle: StreamHandle?, _ core: inout ServerCore, _ effects: inout Effects) {
    guard let handle else {
      return failStream(id, 500, RPCFailure.noStream.text(address: nil), &core, &effects)
    }
    tasks[id]?.stage = .opening
    setNext(handle, of: id)
  }

  /// The next hop has accepted: the request goes out again, and then bytes pass both ways.
  private mutating func beginRelay(_ id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects) {
    guard let task = tasks[id] else { return }
    var request: [UInt8] = []
    do throws(WireError) { try MessagePackPatch.forwarded.apply(to: task.request.bytes, into: &request) } catch {
      return failStream(id, 500, "msgpack decode error: \(error)", &core, &effects)
    }
    tasks[id]?.stage = .relaying
    tasks[id]?.input = []
    tasks[id]?.toNext.append(request)
    tasks[id]?.toNext.append(task.input)
    // Only remote callers have their own side to close; a local caller just waits for our end of stream.
    if task.hasCallerEnded, case .remote = task.caller { tasks[id]?.toNext.isEnded = true }
    pump(id, &core, &effects)
  }

  /// Forwards as many bytes as receivers accept, and returns that much window to senders.
  mutating func pump(_ id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects) {
    guard var task = tasks[id] else { return }
    if let next = task.next, task.stage == .relaying {
      while !task.toNext.isEmpty, core.rpc.streamBacklog(next) < StreamPipe.backlogMax {
        let piece = task.toNext.next()
        core.rpc.sendStream(next, at: core.now.instant, effects: &effects) { $0.append(contentsOf: piece) }
      }
      if task.toNext.isEmpty {
        if case .remote(let caller) = task.caller, task.toNext.uncreditedBytes > 0 {
          core.rpc.creditStream(caller, task.toNext.uncreditedBytes, at: core.now.instant, effects: &effects)
        }
        task.toNext.uncreditedBytes = 0
        if task.toNext.isEnded, !task.toNext.isDone {
          task.toNext.isDone = true
          core.rpc.finishStream(next, at: core.now.instant, effects: &effects)
        }
      }
    }
    pumpToCaller(&task, &core, &effects)
    tasks[id] = task
    if task.stage == .sending, task.isReadyForOutput, !task.isBusy { produce(id, &core) }
    if task.method == .eventStream, task.isReadyForOutput { subscribers.mayHaveWork = true }
    guard task.toCaller.isEmpty, task.toCaller.isEnded, !task.toCaller.isDone else { return }
    tasks[id]?.toCaller.isDone = true
    closeCallerSide(id, &core, &effects)
  }

  /// Sends borrowed bytes to another agent, unless they have to wait or to be audited.
  private func passOn(_ bytes: RawSpan, _ id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects) -> Bool
  {
    guard case .remote(let caller)? = tasks[id]?.caller, tasks[id]?.toCaller.isEmpty == true,
      core.rpc.streamBacklog(caller) == 0, !core.audits.contains(.stream(caller))
    else { return false }
    core.rpc.sendStream(caller, at: core.now.instant, effects: &effects) { $0.append(contentsOf: bytes) }
    return true
  }

  private mutating func pumpToCaller(_ task: inout StreamTask, _ core: inout ServerCore, _ effects: inout Effects) {
    switch task.caller {
    case .remote(let handle):
      while !task.toCaller.isEmpty, core.rpc.streamBacklog(handle) < StreamPipe.backlogMax {
        let piece = task.toCaller.next()
        core.audits.observe(piece, of: .stream(handle))
        core.rpc.sendStream(handle, at: core.now.instant, effects: &effects) { $0.append(contentsOf: piece) }
      }
    case .local(let local):
      if !task.toCaller.isEmpty, !task.isPaused { core.events.append(.streamBytes(local, task.toCaller.next(.max))) }
    }
    guard task.toCaller.isEmpty else { return }
    if let next = task.next, task.toCaller.uncreditedBytes > 0 {
      core.rpc.creditStream(next, task.toCaller.uncreditedBytes, at: core.now.instant, effects: &effects)
    }
    task.toCaller.uncreditedBytes = 0
  }

  // MARK: Ending

  /// Closes our side to the caller and releases the next hop.
  mutating func finishStream(_ id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects) {
    guard tasks[id] != nil else { return }
    tasks[id]?.toCaller.isEnded = true
    if tasks[id]?.stage != .relaying { tasks[id]?.stage = .ending }
    pump(id, &core, &effects)
  }

  private mutating func closeCallerSide(_ id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects) {
    guard let task = tasks[id] else { return }
    switch task.caller {
    case .local(let local):
      core.events.append(.streamEnded(local, nil))
      drop(id, &core, &effects)
    case .remote(let handle):
      if let next = task.next {
        forgetNext(of: id)
        core.rpc.resetStream(next, at: core.now.instant, effects: &effects)
      }
      tasks[id]?.stage = .ending
      // The last bytes may still wait for the caller's window, and a reset would discard them.
      let isSent: Bool = core.rpc.streamBacklog(handle) == 0
      tasks[id]?.closeBy = core.now.instant + (isSent ? Self.closeTimeout : Self.pauseTimeout)
      deadline = earliest(deadline, tasks[id]?.closeBy)
      core.rpc.finishStream(handle, at: core.now.instant, effects: &effects)
    }
  }

  /// Removes a stream and its associated work.
  mutating func drop(_ id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects) {
    guard let task = tasks[id] else { return }
    if let next = task.next { core.rpc.resetStream(next, at: core.now.instant, effects: &effects) }
    if case .remote(let handle) = task.caller {
      core.rpc.resetStream(handle, at: core.now.instant, effects: &effects)
      core.audits.end(.stream(handle)) { _ in }
    }
    if task.method == .eventStream { unsubscribe(id, &core) }
    for monitor in remove(id) { core.events.append(.monitorEnded(monitor)) }
  }

  /// Sends the error in the method's format and closes the stream.
  mutating func failStream(
    _ id: StreamTaskID, _ code: Int64, _ text: String, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard let isSnapshot = tasks[id]?.isSnapshot else { return }
    if let next = tasks[id]?.next {
      forgetNext(of: id)
      core.rpc.resetStream(next, at: core.now.instant, effects: &effects)
    }
    var answer: [UInt8] = []
    if !isSnapshot {
      StreamChunk(error: .init(text: text, code: code)).pack(into: &answer)
    } else {
      SnapshotReply(errorCode: code, errorText: text).pack(into: &answer)
    }
    tasks[id]?.stage = .ending
    tasks[id]?.source = nil
    lists[id] = nil
    tasks[id]?.toCaller.append(answer)
    finishStream(id, &core, &effects)
  }

  mutating func grantWindow(_ id: StreamTaskID, _ count: Int, _ core: inout ServerCore, _ effects: inout Effects) {
    guard case .remote(let handle)? = tasks[id]?.caller else { return }
    core.rpc.creditStream(handle, count, at: core.now.instant, effects: &effects)
  }
}
