import Base
import JobRules
import State
import Workload

/// What `job validate` would say in a region that has only nomadd's agents.
package struct JobRehearsal {
  /// The job as it would be stored.
  package let job: JobDefinition
  /// The first feature that the job needs and nomadd lacks, even if the job has other errors.
  package let missingFeature: String?
  /// The other reasons to refuse the job.
  package let errors: [String]

  /// The job's namespace, node pool and CNI networks are taken to exist. So is Consul, without a private network.
  package init(_ posted: JobDefinition, on configuration: ServerConfiguration) throws(JobRejection) {
    var posted = posted
    posted.namespace = "default"
    posted.nodePool = "default"
    for (position, group) in posted.groups.enumerated() where group.networks.first?.mode.hasPrefix("cni/") == true {
      posted.groups[position].networks[0].mode = "bridge"
    }
    var request = JobRegisterRequest()
    request.job = posted
    let admitter = JobAdmitter(StateStore(), configuration, at: WallTime(unixNanoseconds: 0), seed: 0)
    var found: [String] = []
    if case .validationResult(let errors, _) = try admitter.validate(request) { found = errors }
    var settings = configuration.admission
    settings.omitsSidecars = configuration.privateNetwork != nil
    job = Admission(settings: settings).admitted(posted)
    missingFeature = RequiredFeature.refusal(of: job, in: admitter.state, given: [.connect])
    let refusal = RequiredFeature.refusal(of: job, in: admitter.state)
    errors = found.filter { $0 != refusal }
  }
}
