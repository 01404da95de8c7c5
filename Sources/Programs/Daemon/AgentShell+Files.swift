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

/// The files of an agent. Raft's are written by a thread of their own, the small ones here.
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

  /// Writes `raft/peers.info`, one at a time; what changes meanwhile follows.
  func keepPeersFileCurrent() {
    guard !isWritingPeers, let file = serverStorage?.currentPeersFile, let committed = committedConfiguration
    else { return }
    isWritingPeers = true
    committedConfiguration = nil
    let text = committed.recoveryText(legacy: configuration.server.region.raftProtocol < 3)
    loop.submitWork { () -> DurableError? in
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
      keepPeersFileCurrent()
    }
  }

  /// Written on the loop, before the answers of this turn leave, so that no `kill -9` comes between the two. A mark
  /// only names entries that are durable, so a disk that hangs gets no further marks to block the loop with.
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

  /// Not on Raft's thread, where it would delay the next write to the log.
  func synchronizeCommitMark() {
    guard let due = commitMarkSync.deadline, due <= loop.now, let file = serverStorage?.commitMarkFile else { return }
    commitMarkSync = CommitMarkSync(allowedAt: nil)
    loop.submitWork { () -> DurableError? in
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
    agent.effects.log.logSparingly(
      .warn, "nomad.raft", "cannot write the commit mark", ["error": "\(error)"], at: loop.now)
  }

  func appendGossip(_ lines: [String]) {
    serverStorage?.queueGossip(lines) { agent.gossipSnapshot }
    writeGossip()
  }

  /// Off the loop, because a server announces by gossip that its disk hangs, and that too adds lines.
  private func writeGossip() {
    guard !isWritingGossip, let write = serverStorage?.takeGossipWrite() else { return }
    isWritingGossip = true
    loop.submitWork(write) { [unowned self] error in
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

  func takeNewIdentity() {
    guard let node = SecureRandom.uuid(), let secret = SecureRandom.uuid() else {
      return agent.effects.log.log(.error, "client", "cannot read random bytes for a new identity")
    }
    agent.adopt(nodeID: node, secretID: secret, at: loop.moment)
  }
}

/// When the commit mark is next made durable.
struct CommitMarkSync {
  /// A power cut takes the marks of at most this long.
  static let pause = Interval.milliseconds(500)

  var isNeeded = false
  /// Nil while the disk is at work on it.
  var allowedAt: Instant?

  var deadline: Instant? { isNeeded ? allowedAt : nil }
}
