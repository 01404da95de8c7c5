import API
import Base
import Client
import RPC
import Server
import Wire
import Workload

/// Events from the client state machine.
extension AgentMachine {
  /// Handles the client's pending events. Returns false if there were none.
  mutating func drainClient() -> Bool {
    client?.synchronise(now)
    guard let pendingEvents = client?.takeEvents(), !pendingEvents.isEmpty else { return false }
    for event in pendingEvents { carryOut(event) }
    return true
  }

  private mutating func carryOut(_ event: ClientEvent) {
    switch event {
    case .registered: if !hasServer, !isReady { reportStatus(clientStatus) }
    case .serversChanged:
      storeClient()
      if !hasServer, isReady { reportStatus(clientStatus) }
    case .resolve(let names): events += serverNames.begin(names).map { .resolve(.clientServer($0)) }
    case .serversTried(let failure):
      for call in serverUpdates { answer(call, failure.map { .failure(APIFailure($0, status: 500)) } ?? .done) }
      serverUpdates = []
    case .newIdentityNeeded: events.append(.newIdentityNeeded)
    case .persistedStateChanged: storeClient()
    case .joinTimedOut(let text): fail(text)
    case .drained(let failure): handleDrainEnded(failure: failure)
    case .connectedTo: break
    case .certificateCheckRequested(let server): enrollment.renewal?.check(with: server, at: now, effects: &effects)
    case .statisticsRequested(let request):
      events.append(.statisticsWanted(StatisticsQuery(requester: .server(request))))
    case .answered(let id, let answer):
      guard let call = forwards.removeValue(forKey: id) else { return }
      switch answer {
      case .reply(let bytes): finish(call, .success(bytes))
      case .error(let text): finish(call, .failure(RPCErrorMessage(text)))
      }
    case .answeredInPart(let id, let bytes):
      if let call = forwards[id], ownCalls.contains(call) { events.append(.answeredInPart(call, bytes)) }
    case .streamBytes(let id, let bytes): received(.client(id), bytes)
    case .streamEnded(let id, let text): ended(.client(id), text)
    case .monitorStarted(let handle, let level, let json, let plain):
      follow(.client(handle), level: level, json: json, plain: plain)
    case .monitorEnded(let handle): unfollow(.client(handle))
    case .tokenResolved(let token, let error): handleTokenResolved(token, error: error)
    case .audited(let entry): attributeAndEnqueue(entry)
    case .files(let directive): events.append(.files(directive))
    case .volume(let directive): events.append(.volume(directive))
    case .csi(let directive): events.append(.csi(directive))
    case .order(let order): events.append(.order(order))
    case .task(let directive): events.append(.task(directive))
    case .storeAllocation(let id, let record): events.append(.storeAllocation(id, record))
    }
  }

  private var clientStatus: String { "client registered, \(client?.status.servers.count ?? 0) servers known" }

  private mutating func storeClient() {
    guard let state = client?.persisted else { return }
    // Skip a duplicate write: one reply from a server can cause several events, and each write waits for the disk.
    if case .storeClient(let last)? = events.last, last == state { return }
    events.append(.storeClient(state))
  }

  /// Reports the result of a `.task` directive, or an event of a running task.
  public mutating func handleTask(_ id: TaskID, _ report: TaskReport, at now: Moment) {
    self.now = now
    client?.handleTask(id, report, at: now.instant, effects: &effects)
  }

  /// Reports the result of a `.volume` directive.
  public mutating func handleVolume(_ id: String, _ outcome: VolumeOutcome, at now: Moment) {
    self.now = now
    client?.handleVolume(id, outcome, at: now.instant, effects: &effects)
  }

  /// Reports the result of a `.csi` directive.
  public mutating func handleCSI(_ number: Int, _ outcome: CSIOutcome, at now: Moment) {
    self.now = now
    client?.handleCSI(number, outcome, at: now.instant, effects: &effects)
  }

  /// Answers an `.order` event.
  public mutating func answerOrder(_ request: RequestID, _ answer: ForwardAnswer, at now: Moment) {
    self.now = now
    client?.answer(request, answer, at: now.instant, effects: &effects)
  }

  /// Reports the fingerprinted versions of the host volume plugins.
  public mutating func setVolumePlugins(_ attributes: [NodeAttribute], at now: Moment) {
    self.now = now
    client?.setVolumePlugins(attributes, at: now.instant)
  }

  /// The reply to a `.files` request.
  public mutating func answerFiles(_ id: FileQueryID, _ result: Result<[UInt8], FileFailure>, at now: Moment) {
    self.now = now
    client?.answerFiles(id, result, at: now.instant, effects: &effects)
  }

  /// Sends a chunk to a file reader. If this returns false, wait for `.resume` before sending more.
  public mutating func sendFile(_ id: FileReaderID, _ payload: [UInt8], at now: Moment) -> Bool {
    self.now = now
    return client?.sendFile(id, payload, at: now.instant, effects: &effects) ?? false
  }

  /// Reports that the command of an `alloc exec` session has read `count` more bytes of its standard input.
  public mutating func recordRead(_ count: Int, by id: FileReaderID, at now: Moment) {
    self.now = now
    client?.recordRead(count, by: id, at: now.instant, effects: &effects)
  }

  /// Ends the stream of a file reader. `failure` is nil on success. Does nothing without a client.
  public mutating func endFile(_ id: FileReaderID, _ failure: FileFailure?, at now: Moment) {
    self.now = now
    client?.endFile(id, failure, at: now.instant, effects: &effects)
  }

  /// Reports the node attributes from fingerprinting Consul or Vault.
  public mutating func setAttributes(_ attributes: [NodeAttribute], of source: AttributeSource, at now: Moment) {
    self.now = now
    client?.setAttributes(attributes, of: source, at: now.instant)
  }

  /// Names RPC addresses for a client to try when none of its servers answers.
  public mutating func suggestServers(_ addresses: [SocketAddress], at now: Moment) {
    client?.handleServerHints(addresses, at: now.instant)
  }

  /// The I/O layer has found that the host's name, addresses or devices have changed.
  public mutating func setHost(_ node: NodeDescription, at now: Moment) {
    self.now = now
    client?.setHost(node, at: now.instant, effects: &effects)
  }

  /// Reports new driver fingerprints.
  public mutating func setDrivers(_ drivers: [NodeDriver], at now: Moment) {
    self.now = now
    client?.setDrivers(drivers, at: now.instant, effects: &effects)
  }

  /// The answer to `.newIdentityNeeded`.
  public mutating func adopt(nodeID: String, secretID: String, at now: Moment) {
    self.now = now
    client?.adopt(nodeID: nodeID, secretID: secretID, at: now.instant, effects: &effects)
  }

  /// The answer to `.statisticsWanted`: the reply of `ClientStats.Stats`.
  public mutating func answerStatistics(_ query: StatisticsQuery, _ reply: [UInt8], at now: Moment) {
    self.now = now
    switch query.requester {
    case .server(let request):
      client?.answer(request, .reply(reply), at: now.instant, effects: &effects)
    case .http(let call): finish(call, .success(reply))
    }
  }
}
