import Base
import Diagnostics
import Scheduler
import State
import Wire
import Workload

extension NodeService {
  /// Replaces the allocations that have a port on one of the node's `LostAddresses`, once the node offers another in
  /// its place. Batch jobs are left to finish their work.
  static func migrateFromLostAddresses(of id: NodeID, _ core: inout ServerCore, _ effects: inout Effects) {
    guard core.region.raft.role == .leader, let node = core.replica.state.node(id),
      let lost = node.attribute(LostAddresses.attribute)?.split(separator: ",").map(String.init),
      let offered = NodeProfile(node)?.resources.addresses
    else { return }
    let gone = Set(lost).subtracting(offered.map(\.address))

    /// While a public link is down, the node may offer a private address, on which no visitor would find the task.
    func isReplaced(_ text: String, in network: String) -> Bool {
      guard gone.contains(text), let old = IPAddress(text) else { return false }
      let candidates = offered.filter { $0.alias == (network.isEmpty ? "default" : network) || network.contains("${") }
      return candidates.compactMap { IPAddress($0.address) }.contains { new in
        new.networkBytes.count == old.networkBytes.count && new.isPublic == old.isPublic && !new.isLoopback
      }
    }

    let stranded = core.replica.state.allocations(on: id).filter { allocation in
      guard !allocation.isTerminal, allocation.transition.migrates != true,
        allocation.job?.type.runsToCompletion == false
      else { return false }
      let ports = allocation.resources()?.ports ?? []
      if ports.isEmpty { return allocation.claim.ports.contains { isReplaced($0.address, in: "") } }
      var networks: [String: String] = [:]
      for port in allocation.group?.networks.flatMap({ $0.ports }) ?? [] { networks[port.label] = port.hostNetwork }
      return ports.contains { isReplaced($0.hostIP, in: networks[$0.label] ?? "") }
    }
    guard !stranded.isEmpty else { return }
    var transition = DesiredTransition()
    transition.migrates = true
    let jobs = Set(stranded.map(\.jobKey)).sorted()
    let evaluations = jobs.compactMap { core.replica.state.job($0) }.map {
      EvaluationTriggers.evaluation(of: $0, Trigger.allocationStop, at: core.now.wall, using: &effects.random)
    }
    core.writeInternal(
      .allocationTransition, TransitionUpdate(stranded.map { ($0.id, transition) }, evaluations), &effects)
    core.recordChange(to: jobs.map { .job($0) })
  }
}
