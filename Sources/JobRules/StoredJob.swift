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
    new.changeEach("TaskGroups") { group in
      guard let old = job.objects("TaskGroups").first(where: { $0.text("Name") == group.text("Name") }) else { return }
      if counts, let count = old["Count"] { group.put("Count", count) }
      guard resources else { return }
      group.changeEach("Tasks") { task in
        let same = old.objects("Tasks").first { $0.text("Name") == task.text("Name") }
        if let resources = same?["Resources"] { task.put("Resources", resources) }
      }
    }
  }
}
