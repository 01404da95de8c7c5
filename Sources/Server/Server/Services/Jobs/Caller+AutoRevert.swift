import ACL
import RPC
import State
import Wire
import Workload

/// The leader reverts a failed deployment without a caller. So whoever asks for `auto_revert`, or chooses the version
/// that it restores, needs the rights to that version's volumes, plugins and ports.
extension Caller {
  /// Refuses a job with `auto_revert` if the caller could not submit the version that it would restore.
  func requireAutoRevert(of job: Job, in state: StateStore) throws {
    guard !rights.isManagement, job.groups.contains(where: { $0.update?.autoRevert == true }),
      let stable = job.revertTarget(among: state.versions(of: job.key))
    else { return }
    try requireRestoring(stable, in: state, remedy: "deploy once without auto_revert")
  }

  /// Refuses a change of stability after which `auto_revert` could restore a version that the caller could not submit.
  func requireMarking(_ number: UInt64, of key: JobKey, asStable: Bool, in state: StateStore) throws {
    for job in state.versions(of: key) {
      // Removing a mark uncovers the earlier stable versions.
      let mayBeRestored = asStable ? job.version == number : job.isStable && job.version < number
      if mayBeRestored { try requireRestoring(job, in: state, remedy: "use a token that may submit it") }
    }
  }

  /// Refuses a caller who could not submit this version.
  func requireRestoring(_ job: Job, in state: StateStore, remedy: String) throws {
    // The version that runs may come back, since it was never given up.
    if rights.isTenant, state.job(job.key)?.version != job.version,
      let finding = JobSeparation.unallowed(in: job, state.separation).first
    {
      let lacking = "the right to \(finding.setting), of the stable version that auto_revert would restore (\(remedy))"
      throw RequestError.forbidden(denial(lacking: lacking))
    }
    do {
      try requireResources(of: job, isPosted: false)
      try requireIngressPorts(of: job, in: state)
    } catch let error as RequestError where error.isDenial {
      let lacking =
        "the right to a volume, plugin or ingress port of the stable version that auto_revert would restore (\(remedy))"
      throw RequestError.forbidden(denial(lacking: lacking))
    }
  }
}
