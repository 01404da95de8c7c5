import Base
import JSON

/// Scaling policies have their own IDs, which autoscalers rely on, so the IDs are kept when a job is re-registered.
public enum ScalingPolicies {
  /// Gives every policy of a job that is about to be stored its ID and indexes from the stored job, or else a new ID.
  public static func identify(in job: inout JSONObject, like stored: JSONObject?, using random: inout RandomSource) {
    let known = stored.map(policies) ?? []
    func identify(_ policy: inout JSONObject) {
      let target = policy["Target"]
      let same = known.first { $0["Target"] == target && $0["Type"] == policy["Type"] }
      policy.put("ID", .string(same?.text("ID") ?? random.uuid()))
      for name in ["CreateIndex", "ModifyIndex"] { policy.put(name, same?[name] ?? 0) }
    }
    job.changeEach("TaskGroups") { group in
      group.change("Scaling", identify)
      group.changeEach("Tasks") { $0.changeEach("ScalingPolicies", identify) }
    }
  }

  /// The policies of all groups and their tasks.
  public static func policies(of job: JSONObject) -> [JSONObject] {
    job.objects("TaskGroups").flatMap { group in
      [group.object("Scaling")].compactMap(\.self) + group.objects("Tasks").flatMap { $0.objects("ScalingPolicies") }
    }
  }
}
