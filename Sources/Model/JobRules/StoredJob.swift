import Base
import JSON

/// Rules for registering a job whose ID is already in use. Both the old and the new job have been through
/// `Admission.canonicalize`.
public struct StoredJob: Sendable {
  public let job: JSONObject

  public init(_ job: JSONObject) { self.job = job }

  /// Why the new job cannot replace this one; `nil` if it can.
  public func refusal(of new: JSONObject) -> String? {
    if job.text("Type") != new.text("Type") {
      return "cannot update job from type \(job.text("Type").quoted) to \(new.text("Type").quoted)"
    }
    for (name, word) in [("Periodic", "periodic"), ("ParameterizedJob", "parameterized")]
    where job.has(name) != new.has(name) {
      let (old, now) = job.has(name) ? (word, "non-\(word)") : ("non-\(word)", word)
      return "cannot update \(old) job to being \(now)"
    }
    return job.flag("Dispatched") != new.flag("Dispatched") ? "field 'Dispatched' is read-only" : nil
  }

  /// Why a registration that enforces a `JobModifyIndex` is rejected; 0 requires that the job does not exist. The
  /// `nomad` command parses these messages.
  public static func refusal(of wanted: UInt64, stored: UInt64?) -> String? {
    let start = "Enforcing job modify index \(wanted): job "
    guard let stored else { return wanted == 0 ? nil : start + "does not exist" }
    if wanted == 0 { return start + "already exists" }
    return wanted == stored ? nil : start + "exists with conflicting job modify index: \(stored)"
  }

  /// Replaces what a caller has posted in the fields that only servers set, and that `Admission.canonicalize` cannot
  /// know. A tag may come back unchanged, so that posting a job as it was read changes nothing.
  public static func setServerFields(of job: inout JSONObject, like stored: JSONObject?) {
    for name in ["DispatchIdempotencyToken", "ParentID"] { job.put(name, .string(stored?.text(name) ?? "")) }
    if job["VersionTag"]?.sorted != stored?["VersionTag"]?.sorted { job.put("VersionTag", nil) }
  }

  /// Whether two jobs are equivalent, so that registering the second one creates no new version.
  public func hasSameSpecification(as other: JSONObject) -> Bool {
    Self.specification(job) == Self.specification(other)
  }

  private static let managed: Set<String> = [
    "CreateIndex", "JobModifyIndex", "ModifyIndex", "Stable", "Status", "StatusDescription", "SubmitTime", "Version",
  ]

  private static func specification(_ job: JSONObject) -> JSONObject {
    JSONObject(members: job.members.filter { !managed.contains($0.name) })
  }

  /// `PreserveCounts` and `PreserveResources`: existing groups and tasks keep their current values.
  public func preserve(counts: Bool, resources: Bool, in new: inout JSONObject) {
    guard counts || resources else { return }
    let groups = job.objects("TaskGroups").byName
    new.changeEach("TaskGroups") { group in
      guard let old = groups[group.text("Name")] else { return }
      if counts, let count = old["Count"] { group.put("Count", count) }
      guard resources else { return }
      let tasks = old.objects("Tasks").byName
      group.changeEach("Tasks") { task in
        if let resources = tasks[task.text("Name")]?["Resources"] { task.put("Resources", resources) }
      }
    }
  }
}
