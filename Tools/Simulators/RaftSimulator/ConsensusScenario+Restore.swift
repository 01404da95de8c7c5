import Base
import MessagePack
import Raft

// An operator restores a snapshot during all other faults.

extension ConsensusScenario {
  /// First commits an entry, as the server does: only a leader with a majority may restore.
  func prepareRestore(_ leader: Int) {
    var accepted: (index: LogIndex, term: Term)?
    cluster.call(leader) { node, effects, now in
      do throws(RaftError) {
        accepted = (try node.barrier(at: now, effects: &effects), node.term)
      } catch {
        // Refused.
      }
    }
    guard let accepted else { return }
    restore(leader, after: accepted.index, term: accepted.term, tries: 200)
  }

  /// Cuts off the leader at the worst moment: when some, few or none of the others have the state.
  private func isolateSoon(_ leader: Int) {
    let latest = Interval.milliseconds(cluster.random.chance(0.5) ? 5 : 40)
    cluster.at(cluster.now + cluster.random.interval(.zero, latest)) { [unowned self] in
      guard isFaulty else { return }
      cluster.report.count(.isolatedLeader)
      for other in cluster.servers.indices { cluster.setCut(leader, other, true) }
    }
    // The operator tries again, perhaps while the first leader still has its restored state.
    cluster.at(cluster.now + cluster.random.interval(.seconds(2), .seconds(4))) { [unowned self] in
      if isFaulty, let successor = cluster.leader { prepareRestore(successor) }
    }
    reconnect(leader, at: cluster.now + cluster.random.interval(.milliseconds(500), .seconds(4)))
  }

  private func restore(_ leader: Int, after barrier: LogIndex, term: Term, tries: Int) {
    guard let node = cluster.servers[leader].node, node.role == .leader, node.term == term, tries > 0 else { return }
    if cluster.servers[leader].appliedIndex >= barrier, takeOver(leader) { return }
    cluster.at(cluster.now + .milliseconds(1)) { [unowned self] in
      guard isFaulty else { return }
      restore(leader, after: barrier, term: term, tries: tries - 1)
    }
  }

  /// Restores the state. For the clients it is a write to every register. False when the leader must be asked again.
  private func takeOver(_ leader: Int) -> Bool {
    var state = RegisterState()
    state.hash = cluster.random.next()
    for key in 0..<RegisterState.count {
      values += 1
      state.values[key] = values
    }
    let last = cluster.servers[leader].node?.lastLogIndex ?? 0
    let floor = cluster.random.chance(0.3) ? last + cluster.random.below(200) : 0
    var restored: (index: LogIndex, term: Term)?
    cluster.call(leader) { [self] node, effects, now in
      let base = node.commitIndex
      do throws(RaftError) {
        let index = try node.restore(Spool(state.encoded), above: floor, at: now, effects: &effects)
        restored = (index, node.term)
        let position = ConsensusChecker.Position(index: index.previous, term: node.term)
        cluster.checker.restoring(position, after: base, hash: state.hash)
      } catch {
        // Not possible now.
      }
    }
    guard let restored else { return false }
    cluster.report.restorations += 1
    let operations = (0..<RegisterState.count).map { key in
      cluster.history.invoke(.write(state.values[key]), key: key, client: plan.clients + 1)
    }
    cluster.servers[leader].restorations[restored.index] = VirtualServer.Restoration(
      operations: operations, term: restored.term)
    if cluster.random.chance(0.6) { isolateSoon(leader) }
    return true
  }
}
