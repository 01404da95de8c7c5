import Base
import JSON

/// Scaling policies have their own IDs, which autoscalers rely on, so the IDs are kept when a job is re-registered.
public enum ScalingPolicies {
  /// Gives every policy of a job that is about to be stored its ID and indexes from the stored job, or else a new ID.
  public static func identify(in job: inout JSONObject, like stored: JSONObject?, using random: inout RandomSource) {
    func subject(_ policy: JSONObject) -> [JSONValue?] { [policy["Target"], policy["Type"]] }
    let known = Dictionary((stored.map(policies) ?? []).map { (subject($0), $0) }) { first, _ in first }
    func identify(_ policy: inout JSONObject) {
      let same = known[subject(policy)]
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
