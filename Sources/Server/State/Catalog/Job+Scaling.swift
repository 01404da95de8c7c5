import JSON
import Workload

extension Job {
  /// The scaling policies as autoscalers see them. Nomad keeps these in a separate table.
  public var scalingPolicies: [ScalingBlock] {
    specification.definition.scalingPolicies.map { policy in
      var policy = policy
      policy[json: \.createIndex] = .unsigned(createIndex)
      policy[json: \.modifyIndex] = .unsigned(jobModifyIndex)
      // Otherwise an autoscaler would keep acting on a stopped job.
      if self.isStopped { policy.isEnabled = false }
      return policy
    }
  }
}
