import Agent
import Base
import Reactor

/// The snapshots that are being sent or received. Each is held in a `Spool`, a byte buffer backed by a file.
struct SpoolTransfers {
  /// Outgoing snapshots, each with the offset of its next chunk, which is sent when the send queue has drained.
  fileprivate var sending: [ConnectionID: (spool: Spool, offset: Int)] = [:]
  /// Connections whose bytes are being written to disk, and whether reading is paused until the write ends.
  fileprivate var storing: [ConnectionID: Bool] = [:]
}

/// Executes `Outbox.transfers`. Disk I/O runs on the thread pool.
extension AgentShell {
  /// Received bytes are written in batches of this size. Reading pauses if another batch fills up during a write.
  private static let writeBatchBytes = 8 << 20

  func performSnapshotTransfers() {
    guard !agent.effects.outbox.transfers.isEmpty || !transfers.sending.isEmpty else { return }
    for (id, transfer) in agent.effects.outbox.transfers {
      switch transfer {
      case .send(let spool): transfers.sending[id] = (spool, 0)
      case .store(let spool): store(spool, from: id)
      }
    }
    agent.effects.outbox.transfers = []
    for (id, next) in transfers.sending where network.queuedBytes(of: id) <= Spool.chunkBytes {
      transfers.sending[id] = nil
      if network.isOpen(id), next.offset < next.spool.count { send(next.spool, at: next.offset, to: id) }
    }
    network.perform(&agent.effects.outbox)
  }

  private func send(_ spool: Spool, at offset: Int, to id: ConnectionID) {
    loop.submitWork(in: .disk) {
      Result { try spool.chunk(at: offset) }
    } completion: { [unowned self] result in
      guard network.isOpen(id) else { return }
      switch result {
      case .success(let chunk):
        agent.effects.outbox.send(id, bytes: chunk)
        transfers.sending[id] = (spool, offset + chunk.count)
      case .failure(let error):
        agent.effects.log.logRateLimited(
          .error, "nomad.raft", "failed to send snapshot", ["error": "\(error)"], at: loop.now)
        agent.effects.outbox.abort(id)
        agent.handleDisconnected(id, .local, at: loop.moment)
      }
    }
  }

  private func store(_ spool: Spool, from id: ConnectionID) {
    guard spool.file?.waitingBytes ?? 0 >= Self.writeBatchBytes else { return }
    if let isPaused = transfers.storing[id] {
      if !isPaused { agent.effects.outbox.pauseReading(id) }
      transfers.storing[id] = true
      return
    }
    transfers.storing[id] = false
    loop.submitWork(in: .disk) {
      spool.spill()
    } completion: { [unowned self] in
      if transfers.storing.removeValue(forKey: id) == true { agent.effects.outbox.resumeReading(id) }
    }
  }
}
