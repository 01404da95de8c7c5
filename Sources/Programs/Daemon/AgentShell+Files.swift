import Agent
import Base
import Client
import Crypto
import Durable
import Raft
import Reactor
import Region
import Server
import Wire

/// Writes the agent's small state files. The Raft log and snapshots are written by the storage thread.
extension AgentShell {
  // MARK: The server's files

  func persist(_ record: BootstrapRecord) {
    guard let file = serverStorage?.bootstrapFile else { return }
    var bytes: [UInt8] = []
    record.pack(into: &bytes)
    // Records must reach the disk in the order in which they were made.
    bootstrapWrites.append(bytes)
    if bootstrapWrites.count == 1 { writeNextBootstrapRecord(file) }
  }

  private func writeNextBootstrapRecord(_ file: SmallFile) {
    guard let disk, let bytes = bootstrapWrites.first else { return }
    disk.submit { () -> DurableError? in
      do throws(DurableError) {
        try file.replaceChecked(bytes)
        return nil
      } catch {
        return error
      }
    } completion: { [unowned self] error in
      if let error { return agent.fail("\(error)") }
      bootstrapWrites.removeFirst()
      agent.bootstrapPersisted(at: loop.moment)
      writeNextBootstrapRecord(file)
    }
  }

  /// Writes `raft/peers.info`. One write runs at a time; a change that arrives meanwhile is written afterwards.
  func updatePeersFile() {
    guard !isWritingPeers, let file = serverStorage?.currentPeersFile, let committed = committedConfiguration
    else { return }
    isWritingPeers = true
    committedConfiguration = nil
    let text = committed.recoveryText(legacy: configuration.server.region.raftProtocol < 3)
    loop.submitWork(in: .disk) { () -> DurableError? in
      do throws(DurableError) {
        try file.replace(text)
        return nil
      } catch {
        return error
      }
    } completion: { [unowned self] error in
      isWritingPeers = false
      if let error {
        agent.effects.log.log(.warn, "nomad.raft", "cannot write the recovery file", ["error": "\(error)"])
      }
      updatePeersFile()
    }
  }

  /// Writes the commit mark: the index and term of the last Raft entry known to be committed. This runs on the event
  /// loop before pending responses are sent, so that `kill -9` cannot lose the mark of an acknowledged write. A mark
  /// only names durable entries, so a hanging disk produces no further marks that could block the loop.
  func store(_ mark: CommitMark) {
    guard let file = serverStorage?.commitMarkFile else { return }
    do throws(DurableError) {
      try file.write(index: mark.index.value, term: mark.term.value)
    } catch {
      return warnAboutCommitMark(error)
    }
    commitMarkSync.isNeeded = true
    synchronizeCommitMark()
  }

  /// Syncs the commit mark on the thread pool. On Raft's storage thread the sync would delay the next log write.
  func synchronizeCommitMark() {
    guard let due = commitMarkSync.deadline, due <= loop.now, let file = serverStorage?.commitMarkFile else { return }
    commitMarkSync = CommitMarkSync(allowedAt: nil)
    loop.submitWork(in: .disk) { () -> DurableError? in
      do throws(DurableError) {
        try file.synchronize()
        return nil
      } catch {
        return error
      }
    } completion: { [unowned self] error in
      commitMarkSync.allowedAt = loop.now + CommitMarkSync.pause
      if let error { warnAboutCommitMark(error) }
    }
  }

  private func warnAboutCommitMark(_ error: DurableError) {
    agent.effects.log.logRateLimited(
      .warn, "nomad.raft", "cannot write the commit mark", ["error": "\(error)"], at: loop.now)
  }

  func appendGossip(_ lines: [String]) {
    serverStorage?.queueGossip(lines) { agent.gossipSnapshot }
    writeGossip()
  }

  /// Writes the gossip snapshot on the thread pool. A server reports a hanging disk by gossip, which adds lines to this
  /// file; writing them on the event loop would block the whole agent.
  private func writeGossip() {
    guard !isWritingGossip, let write = serverStorage?.takeGossipWrite() else { return }
    isWritingGossip = true
    loop.submitWork(in: .disk, write) { [unowned self] error in
      isWritingGossip = false
      if let error {
        agent.effects.log.log(.warn, "nomad.serf", "cannot write the gossip snapshot", ["error": "\(error)"])
      }
      writeGossip()
    }
  }

  func store(_ keys: [[UInt8]]) {
    var failure: String?
    do throws(DurableError) { try serverStorage?.keyringFile.replace(KeyringFile.encode(keys)) } catch {
      agent.effects.log.log(.error, "nomad.serf", "cannot store the gossip keyring", ["error": "\(error)"])
      failure = "\(error)"
    }
    agent.keyringStored(failure: failure, at: loop.moment)
  }

  // MARK: The client's file

  func store(_ state: ClientPersistedState) {
    do throws(DurableError) { try clientStorage?.save(state) } catch {
      agent.effects.log.log(.warn, "client", "cannot save the server list", ["error": "\(error)"])
    }
  }

  func generateNodeIdentity() {
    guard let node = SecureRandom.uuid(), let secret = SecureRandom.uuid() else {
      return agent.effects.log.log(.error, "client", "cannot read random bytes for a new identity")
    }
    agent.adopt(nodeID: node, secretID: secret, at: loop.moment)
  }
}

/// The schedule for making the commit mark durable with an fsync.
struct CommitMarkSync {
  /// The pause between syncs, which bounds how far a power cut can set the commit mark back.
  static let pause = Interval.milliseconds(500)

  var isNeeded = false
  /// The earliest time of the next sync; nil while a sync is in progress.
  var allowedAt: Instant?

  var deadline: Instant? { isNeeded ? allowedAt : nil }
}
