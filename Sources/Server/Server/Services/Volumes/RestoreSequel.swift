import Base
import Region
import Scheduler
import State
import Wire
import Workload

/// What follows a restore that has undone the steps of a job; see `VolumeChange.Afterwards`.
enum RestoreSequel {
  /// Runs the steps again, or brings back the snapshot's release. Repeating it changes nothing, because either marks
  /// the steps as done. Returns false if it has to wait for another change of a job.
  static func perform(_ restore: UnfinishedRestore, _ core: inout ServerCore, _ effects: inout Effects) throws -> Bool {
    let catalog: BackupCatalog = BackupCatalog(core.replica.state)
    let volumes: [HostVolume] = catalog.state.hostVolumes.filter { restore.change.volumeIDs.contains($0.config.id) }
    for job in restore.change.afterwards == .nothing ? [] : volumes.writers(in: catalog.state) where !job.isStopped {
      if core.isChanging(job.key) { return false }
      let steps: [String] = try catalog.lastUndoing(of: job)?.stepsUndoneAt.map(job.definition.steps(undoneAt:)) ?? []
      guard !steps.isEmpty else { continue }
      var admitter: JobAdmitter = JobAdmitter(core, &effects)
      let result: JobAdmitter.Result
      if restore.change.afterwards == .steps {
        if let refusal: String = RestartPlan.refusal(of: job.key, in: catalog.state) {
          throw RequestError.refused(refusal)
        }
        var query: JobQuery = JobQuery(job.key.id)
        query.groups = steps
        result = try admitter.restart(JobRequest(job.key, query))
      } else {
        guard let version: UInt64 = restore.version, version != job.version else { continue }
        var request: JobVersionRequest = JobVersionRequest()
        request.version = version
        result = try admitter.revert(JobRequest(job.key, request))
      }
      guard case .draft(var draft) = result else { continue }
      if !restore.author.isEmpty { draft.job = draft.job.written(by: JobAuthor(name: restore.author)) }
      JobService.register(draft, &core, &effects)
    }
    return true
  }
}
