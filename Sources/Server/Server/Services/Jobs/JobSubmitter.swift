import ACL
import Base
import JobRules
import RPC
import State
import Wire
import Workload

/// The caller who submits a job. Only the job itself says in which namespace the method's permission is needed.
struct JobSubmitter: Sendable {
  let caller: Caller
  let permission: Permission
  /// The author that a new job version records.
  let author: JobAuthor

  func requirePermission(in namespace: String) throws(JobRejection) { try require(permission, in: namespace) }

  /// Whether the caller can read the jobs of the namespace, if only through the diff of a plan.
  func seesStoredJobs(in namespace: String) -> Bool {
    caller.rights.allows(anyOf: [.readJob, .submitJob, .planJob], in: namespace)
  }

  /// Whether the permission holds only in certain namespaces. No rule but `*` matches the name that is tried.
  var isLimitedToNamespaces: Bool { !caller.may(permission, on: Caller.Target(namespace: ".")) }

  /// Checks the capability that `PolicyOverride` needs, although the flag has no other effect in nomadd.
  func requireOverride(in namespace: String) throws(JobRejection) {
    try require(.namespace([.sentinelOverride]), in: namespace)
  }

  /// For a change that only somebody who may post any job could otherwise make.
  func requireSubmitting(in namespace: String) throws(JobRejection) {
    try require(Self.submitting, in: namespace)
  }

  private static let submitting: Permission = .namespace([.submitJob, .registerJob])

  /// Whether each of the checks above would decide alike for `current`, in the namespaces among `subjects`.
  func hasSameRights(as current: Caller, about subjects: [PendingWrites.Subject]) -> Bool {
    let other = JobSubmitter(caller: current, permission: permission, author: author)
    let permissions: [Permission] = [permission, .namespace([.sentinelOverride]), Self.submitting]
    guard isLimitedToNamespaces == other.isLimitedToNamespaces else { return false }
    return subjects.allSatisfy { subject in
      guard case .namespace(let name) = subject else { return true }
      let target = Caller.Target(namespace: name)
      return seesStoredJobs(in: name) == other.seesStoredJobs(in: name)
        && permissions.allSatisfy { caller.may($0, on: target) == current.may($0, on: target) }
    }
  }

  private func require(_ permission: Permission, in namespace: String) throws(JobRejection) {
    let target = Caller.Target(namespace: namespace)
    guard caller.may(permission, on: target) else {
      throw JobRejection(caller.denial(lacking: permission, on: target).text)
    }
  }
}

extension Caller {
  /// Refuses a job that mounts volumes or runs a CSI plugin unless the caller has the capabilities for that. `isPosted`
  /// says that the caller has sent the job, and so knows the names of its volumes.
  func requireResources(of job: Job, isPosted: Bool) throws {
    if rights.isManagement { return }
    let target = Target(namespace: job.key.namespace)
    for group in job.groups {
      for (_, volume) in group.volumes {
        if volume.type == "csi" {
          try require(.allOf([.namespace([.csiMountVolume]), .level(.read, on: .plugin)]), on: target)
        } else if let refused = refusedName(of: volume) {
          let mayRevealName = isPosted || may(.namespace([.readJob]), on: target)
          let name = mayRevealName ? "the host_volume \(Denial.quote(refused))" : "a host_volume of the job"
          let capability: HostVolumeCapability = volume.isReadOnly ? .mountReadonly : .mountReadwrite
          throw RequestError.forbidden(denial(lacking: "\(capability.name) on \(name)"))
        }
      }
      for task in group.tasks where task.has(\.storagePlugin) {
        try require(.namespace([.csiRegisterPlugin]), on: target)
      }
    }
  }

  /// The host volume name that the caller is not allowed to mount; nil if the mount is allowed.
  ///
  /// A rule's name cannot contain brackets, so the rule for `data` also guards `data[0]`, even if a job spells out the
  /// index.
  private func refusedName(of volume: VolumeRequest) -> String? {
    let source = volume.source
    guard source.utf8.allSatisfy({ $0 < 0x80 }) else { return source }
    let base = String(source.prefix { $0 != "[" })
    return [source, base].first { !rights.allowsMounting(hostVolume: $0, readOnly: volume.isReadOnly) }
  }

  /// Rejects every caller without a management token while the scheduler configuration disables job registration.
  func requireRegistrationEnabled(_ state: borrowing StateStore) throws(RequestError) {
    guard !rights.isManagement, state.scheduler?.rejectsRegistrations == true else { return }
    throw .coded(
      403, "Job registration, dispatch, and scale are disabled by the scheduler configuration")
  }
}
