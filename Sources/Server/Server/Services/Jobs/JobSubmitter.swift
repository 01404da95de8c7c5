import ACL
import Base
import JobRules
import RPC
import State
import Wire
import Workload

/// Who posts a job. Only the job itself says in which namespace the method's permission is needed.
struct JobSubmitter: Sendable {
  let caller: Caller
  let permission: Permission

  func requirePermission(in namespace: String) throws(JobRejection) { try require(permission, in: namespace) }

  /// For `PolicyOverride`, which changes nothing here, but is refused as Nomad would.
  func requireOverride(in namespace: String) throws(JobRejection) {
    try require(.namespace([.sentinelOverride]), in: namespace)
  }

  private func require(_ permission: Permission, in namespace: String) throws(JobRejection) {
    guard caller.may(permission, on: .init(namespace: namespace)) else { throw JobRejection(Permission.denied) }
  }
}

extension Caller {
  /// Refuses a job that would reach beyond its namespace without the rights for that: to volumes, or as a plugin.
  func requireResources(of job: Job) throws {
    if rights.isManagement { return }
    let target = Target(namespace: job.key.namespace)
    for group in job.groups {
      for (_, volume) in group.volumes {
        if volume.type == "csi" {
          try require(.allOf([.namespace([.csiMountVolume]), .level(.read, on: .plugin)]), on: target)
        } else if !volume.source.utf8.allSatisfy({ $0 < 0x80 })
          || !rights.allowsMounting(hostVolume: volume.source, readOnly: volume.isReadOnly)
        {
          throw RequestError.denied
        }
      }
      for task in group.tasks where task.has(\.storagePlugin) {
        try require(.namespace([.csiRegisterPlugin]), on: target)
      }
    }
  }

  /// Operators can close a region that is in trouble to everybody but themselves.
  func requireOpenScheduler(_ state: borrowing StateStore) throws(RequestError) {
    guard !rights.isManagement, state.scheduler?.rejectsRegistrations == true else { return }
    throw .refused(
      RPCErrorText.coded(403, "Job registration, dispatch, and scale are disabled by the scheduler configuration"))
  }
}
