import API
import Base
import Crypto
import HTTP
import Membership
import Raft
import Region
import Server
import Wire

/// Events from the server state machine, and storage completions.
extension AgentMachine {
  /// The answer to `.lookUp`.
  public mutating func lookedUp(_ lookup: Lookup, _ answer: Lookup.Answer, at now: Moment) {
    self.now = now
    server?.lookedUp(lookup, answer, at: now, effects: &effects)
  }

  /// Handles the server's pending events. Returns false if there were none.
  mutating func drainServer() -> Bool {
    guard let pendingEvents = server?.takeEvents(), !pendingEvents.isEmpty else { return false }
    for event in pendingEvents { carryOut(event) }
    return true
  }

  private mutating func carryOut(_ event: ServerEvent) {
    switch event {
    case .region(let event): carryOut(event)
    case .answered(let id, let result):
      guard let joiner = enrollment.pendingTokenUses.removeValue(forKey: id) else { return finish(id, result) }
      handleTokenUseReply(for: joiner, result)
    case .joiner(let id, let from, let peer): acceptJoiner(id, from: from, peer)
    case .streamBytes(let id, let bytes): received(.server(id), bytes)
    case .streamEnded(let id, let text): ended(.server(id), text)
    case .work(let work): events.append(.work(.server(work)))
    case .answeredInChunks(let call, let stream): takeList(of: call, from: stream)
    case .encodeEvents(let work): events.append(.work(.events(work)))
    case .monitorStarted(let id, let level, let json, let plain):
      follow(.server(id), level: level, json: json, plain: plain)
    case .monitorEnded(let id): unfollow(.server(id))
    case .lookUp(let lookup): events.append(.lookUp(lookup))
    case .storeCommitMark(let mark): events.append(.storeCommitMark(mark))
    case .leaderChanged: dashboard.handleServersChanged(at: now)
    case .leadership: break
    }
  }

  private mutating func carryOut(_ event: RegionEvent) {
    switch event {
    case .persistBootstrap(let record): events.append(.persistBootstrap(record))
    case .gossipSnapshotLine(let line): gossipLines.append(line)
    case .resolveJoinEntry(let entry): events.append(.resolve(.joinEntry(entry)))
    case .joinCommandFinished(let id, let joined, let failures):
      answer(id, .join(JoinAnswer(joined: joined, errors: failures)))
    case .keyringCommandFinished(let id, let result):
      auditPartialChange(result, of: id)
      answer(id, APIAnswer.of(result, showingKeys: exchanges.pendingCall(id)?.context.mayShowKeys ?? false))
    case .keyringChanged(let keys): events.append(.storeKeyring(keys))
    case .configurationCommitted(let configuration): events.append(.configurationCommitted(configuration))
    case .status(let text):
      reportStatus(text)
      dashboard.handleServersChanged(at: now)
    case .left(let clean): handleLeft(isRemoved: clean)
    case .fatal(let text): fail(text)
    // Handled inside the server.
    case .serversChanged, .bootstrapReply: break
    }
  }

  // MARK: Disk

  /// Removes and returns Raft's pending disk operations, in order. Call it only when the disk is idle, so that writes
  /// accumulate into batches.
  public mutating func takeStorage() -> [StorageDirective] { server?.takeStorage() ?? [] }

  /// Reports that the disk operations from one `takeStorage()` have finished, with one result for each.
  public mutating func storageCompleted(_ directives: [StorageDirective], _ results: [StorageResult], at now: Moment) {
    self.now = now
    for (directive, result) in zip(directives, results) {
      server?.storageCompleted(directive.ticket, result, at: now, effects: &effects)
    }
  }

  /// The record of the last `.persistBootstrap` is durable. Does nothing without a server.
  public mutating func bootstrapPersisted(at now: Moment) {
    self.now = now
    server?.withRegion(at: now, effects: &effects) { region, _ in region.bootstrapPersisted() }
  }

  /// Reports the free space in the server's data directory. Does nothing without a server.
  public mutating func serverDiskMeasured(freeBytes: Int, at now: Moment) {
    self.now = now
    server?.withRegion(at: now, effects: &effects) { region, effects in
      region.recordFreeDisk(bytes: freeBytes, effects: &effects)
    }
  }

  /// Completes `.storeKeyring`. `failure` is the error if the write failed.
  public mutating func keyringStored(failure: String?, at now: Moment) {
    self.now = now
    server?.withRegion(at: now, effects: &effects) { region, effects in
      region.keyringStored(failure: failure, effects: &effects)
    }
  }

  /// The compacted content that can replace the gossip snapshot file.
  public var gossipSnapshot: [String] { server?.region.membership.snapshotContent ?? [] }

  // MARK: Name resolution

  /// The answer to `.resolve`. Partial answers may come first, if the query takes them.
  public mutating func resolved(_ query: NameQuery, _ lookup: AddressLookup, at now: Moment) {
    self.now = now
    let (addresses, failures) = (lookup.addresses, lookup.failures)
    switch query {
    case .joinEntry(let entry):
      server?.withRegion(at: now, effects: &effects) { $0.joinEntryResolved(entry, lookup, effects: &$1) }
    case .join(let call, _):
      if addresses.isEmpty { return answer(call, .join(JoinAnswer(joined: 0, errors: failures))) }
      for failure in failures {
        effects.log.log(.warn, "agent.joiner", "failed to resolve a join entry", ["error": failure])
      }
      // A client or a workstation that was turned away has no gossip port to dial.
      let admitted: [SocketAddress] =
        server?.withRegion(at: now, effects: &effects) { region, _ in region.admit(addresses) } ?? []
      if admitted == addresses {
        return answer(call, .join(JoinAnswer(joined: 0, errors: [], admitted: admitted.map { "\($0.host)" })))
      }
      server?.withRegion(at: now, effects: &effects) { region, effects in
        region.join(call, addresses, effects: &effects)
      }
    case .clientServer(let name):
      let known = serverNames.record(lookup, for: name, &effects.log)
      client?.handleResolved(name, known, at: now.instant, effects: &effects)
    case .setServers(let call, _):
      if let failure = failures.first { return answer(call, .failure(APIFailure(failure, status: 400))) }
      serverUpdates.append(call)
      client?.setServers(addresses, at: now.instant, effects: &effects)
    }
  }
}

extension APIAnswer {
  /// Callers who may not see the keys get their digests, which are enough to tell the keys apart.
  fileprivate static func of(_ result: KeyringResult, showingKeys: Bool) -> APIAnswer {
    let failed = result.errors.count + max(0, result.members - result.responses)
    guard failed == 0 else {
      let reasons = result.errors.sorted { $0.key < $1.key }.map { "\($0.key): \($0.value)" }
      let unansweredCount = max(0, result.members - result.responses)
      return .failure(
        APIFailure(
          "\(failed)/\(result.members) nodes reported failure"
            + (reasons.isEmpty ? "" : " (\(reasons.joined(separator: "; ")))")
            + (unansweredCount == 0 ? "" : " (\(unansweredCount) did not answer)")))
    }
    var keys: [String: Int] = [:]
    for keyCount in result.keys { keys[showingKeys ? keyCount.key : digest(of: keyCount.key)] = keyCount.members }
    return .keyring(KeyringAnswer(keys: keys, messages: [:], nodes: result.members))
  }

  /// `sha256:` and eight hexadecimal digits.
  private static func digest(of key: String) -> String {
    let bytes = (try? Base64.decode(key)) ?? Array(key.utf8)
    return "sha256:" + (Digest.sha256.of(bytes) ?? []).prefix(4).hexadecimal
  }
}
