import Base
import JobRules
import State
import Wire
import Workload

/// What the servers refuse for a job that `nomad deploy` has made, whichever command, request or page asks for it.
enum ApplicationGuards {
  /// A small job is admitted on the event loop.
  private static let neighboursMax: Int = 64

  static func check(_ job: JobDefinition, replacing stored: JobDefinition?, in state: StateStore) throws(JobRejection) {
    guard job.parentID.isEmpty, !job.isStopped,
      let reason: String = stored.flatMap({ DataRisks.first(in: job, beyond: $0) })
        ?? sharedName(of: job, stored, state)
    else { return }
    throw JobRejection("nothing was changed, because " + reason, status: 400)
  }

  /// A caller finds every service of a name that admits it, so a copy would answer some of its original's requests.
  private static func sharedName(of job: JobDefinition, _ stored: JobDefinition?, _ state: StateStore) -> String? {
    let opened: [JobAccess.Service] = JobAccess(job).services.filter { !$0.callers.isEmpty }
    let former: [JobAccess.Service] = opened.isEmpty ? [] : stored.map { JobAccess($0).services } ?? []
    for service in opened.prefix(neighboursMax)
    where !former.contains(where: { $0.name == service.name && $0.callers == service.callers }) {
      let ids: Set<String> = Set(state.services(named: ScopedName(service.name, in: job.namespace)).map(\.jobID))
      for id in ids.subtracting([job.id]).sorted().prefix(neighboursMax) {
        guard let other: Job = state.job(JobKey(namespace: job.namespace, id: id)), other.accessKey != job.key,
          let twin = JobAccess(other.definition).services.first(where: { $0.name == service.name }),
          let caller: JobKey = service.callers.first(where: twin.admits) ?? twin.callers.first(where: service.admits)
        else { continue }
        return "\(service.name) would get requests that \(caller.id) sends to the \(service.name) of \(id); rename the "
          + "service, or take \(caller.id) out of its nomadd.allow"
      }
    }
    return nil
  }
}
