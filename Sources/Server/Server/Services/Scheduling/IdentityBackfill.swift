import Base
import Region
import State
import Wire
import Workload

/// Writes the workload identities of existing allocations to the log, once a Nomad server has joined, which cannot sign
/// them on demand.
enum IdentityBackfill {
  /// Asks for a scan that signs some identities, whose result goes to `write`.
  static func step(_ core: ServerCore) -> DutyOutcome {
    guard core.replica.state.hasUnsignedAllocations, core.region.directory.storesIdentities else { return .notDue }
    return .needsScan(.identities(issuer: core.configuration.identityIssuer))
  }

  static func write(_ signed: [Allocation], _ core: inout ServerCore, _ effects: inout Effects) {
    var parts: [PlanResult] = []
    // A plan replaces the whole record, and would undo a pending change. Such allocations are signed again.
    for one in signed where core.pending.first(of: [.report(one.id), .job(one.jobKey)]) == nil {
      guard var current = core.replica.state.allocation(one.id) else { continue }
      current.identities = one.identities
      let position = parts.firstIndex { $0.job == current.job } ?? parts.count
      if position == parts.count { parts.append(PlanResult()) }
      parts[position].job = current.job
      parts[position].updatedAt = core.now.wall
      parts[position].updated.append(current)
    }
    for part in parts {
      for entry in part.split(allocationsEach: core.configuration.allocationsPerWrite, \.entry) {
        core.proposeInternal(entry, &effects)
      }
    }
  }
}
