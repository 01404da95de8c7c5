import Base
import JSON
import JobSchema

/// Scaling policies have their own IDs, which autoscalers rely on, so the IDs are kept when a job is re-registered.
public enum ScalingPolicies {
  /// Gives every policy of a job that is about to be stored its ID and indexes from the stored job, or else a new ID.
  public static func identify(
    in job: inout JobDefinition, like stored: JobDefinition?, using random: inout RandomSource
  ) {
    func subject(_ policy: ScalingBlock) -> [JSONValue] { [policy[json: \.target], policy[json: \.type]] }
    let known = (stored?.scalingPolicies ?? []).keyed(by: subject)
    func identify(_ policy: inout ScalingBlock) {
      let same = known[subject(policy)]
      policy.id = same?.id ?? random.uuid()
      policy.createIndex = same?.createIndex ?? 0
      policy.modifyIndex = same?.modifyIndex ?? 0
    }
    job.changeEach(\.groups) { group in
      group.change(\.scaling, identify)
      group.changeEach(\.tasks) { $0.changeEach(\.scalingPolicies, identify) }
    }
  }
}
