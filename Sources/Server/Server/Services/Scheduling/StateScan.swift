import Base
import Scheduler
import State
import Wire
import Workload

/// Leader work that may have to read every allocation. If the state is large, it runs off the loop.
enum StateScan: Sendable {
  case drain([NodeProfile])
  /// `steadyTime` is the time since the leader's wall clock last jumped.
  case collect(Retention, purgeLimit: Int, steadyTime: Interval)
  case leaderRestore
  /// Signs the identities that a server of the region could not sign itself.
  case identities(issuer: String)

  /// Whether the scan is too slow for the loop however small the state is.
  var isSlow: Bool { if case .identities = self { true } else { false } }

  func carryOut(on state: StateStore, at now: WallTime) -> ScanResult {
    switch self {
    case .drain(let nodes): return .drain(DrainStep(nodes, in: state, at: now))
    case .collect(let retention, let limit, let steadyTime):
      CompiledPatterns.removeAll()
      return .garbage(Garbage(in: state, keeping: retention, purgeLimit: limit, steadyTime: steadyTime, at: now))
    case .leaderRestore: return .leaderRestore(LeaderRestore(in: state))
    case .identities(let issuer): return .signed(Self.signBatch(IdentitySigner(state: state, issuer: issuer, now: now)))
    }
  }

  private static func signBatch(_ signer: IdentitySigner) -> [Allocation] {
    var batch: [Allocation] = []
    for allocation in signer.state.allocations(idPrefix: "") {
      if !allocation.clientStatus.hasEnded, allocation.awaitsSignatures { batch.append(allocation) }
      if batch.count == 256 { break }
    }
    signer.sign(&batch)
    return batch
  }
}

/// What a pass over the state has found.
public enum ScanResult: Sendable {
  case drain(DrainStep)
  case garbage(Garbage)
  case leaderRestore(LeaderRestore)
  case signed([Allocation])
}

/// The information about allocations that a new leader needs to resume scheduling.
public struct LeaderRestore: Sendable {
  /// Jobs with an allocation on a node that is not ready.
  private(set) var strandedJobs: Set<JobKey> = []
  /// The allocations that matter to the review of a deployment that is not finished.
  private(set) var watched: [AllocationID] = []

  init(in state: StateStore) {
    var latestHealthy: [DeploymentID: Allocation] = [:]
    state.forEachAllocation { allocation in
      if state.isStranded(allocation) { strandedJobs.insert(allocation.jobKey) }
      guard let id = allocation.deploymentID, state.deployment(id)?.status.isFinal == false else { return }
      guard let health = allocation.health, health.isHealthy == true else {
        if allocation.health?.isHealthy == false || allocation.job?.type == .system { watched.append(allocation.id) }
        return
      }
      if latestHealthy[id]?.health?.modifyIndex ?? 0 <= health.modifyIndex { latestHealthy[id] = allocation }
    }
    watched += latestHealthy.values.map(\.id).sorted()
  }
}

extension StateStore {
  /// Whether the allocation has not ended, and its node is not ready.
  func isStranded(_ allocation: Allocation) -> Bool {
    guard !allocation.clientStatus.hasEnded, let node = allocation.nodeID else { return false }
    return status(ofNode: NodeID(node)) != Node.ready
  }
}
