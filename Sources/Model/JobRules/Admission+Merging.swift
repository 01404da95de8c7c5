import Base
import JSON

/// Outer blocks are merged into inner ones, then defaults fill what is left. The inner value wins field by field. All
/// of this works on the output of `Schema.read`, where absent means unset.
extension Admission {
  func merged(_ given: JSONObject) -> JSONObject {
    var job = given
    job.fill("Name", .string(job.text("ID")))
    job.fill("Type", "service")
    if job.integer("Priority") == 0 { job.put("Priority", .integer(settings.defaultPriority)) }
    if ["", "global"].contains(job.text("Region")) { job.put("Region", .string(settings.region)) }
    if job.text("Namespace").isEmpty { job.put("Namespace", "default") }
    job.fill("NodePool", "")
    // An unknown type is rejected later; until then it is treated like a service.
    let type = JobDefaults(rawValue: job.text("Type")) ?? .service

    var update = job.object("Update")
    if let stored = update, stored["HealthCheck"] == "" { update = Self.storedUpdate(stored) }
    let migrate = job.object("Migrate")
    let reschedule = job.object("Reschedule")
    job["Update"] = nil
    if update != nil || type.isLongRunning { job.put("Update", .object(Self.filled(update, from: JobDefaults.update))) }
    if let migrate { job.put("Migrate", .object(Self.filled(migrate, from: JobDefaults.migrate))) }

    let name = job.text("Name")
    job.changeEach("TaskGroups") { group in
      Self.merge(
        "Update", update, into: &group, defaults: type.isLongRunning ? JobDefaults.update : nil, JobDefaults.update)
      Self.merge(
        "Migrate", migrate, into: &group, defaults: type == .service ? JobDefaults.migrate : nil, JobDefaults.migrate)
      Self.merge("ReschedulePolicy", reschedule, into: &group, defaults: type.reschedule, type.reschedule)
      let restart = Self.filled(group.object("RestartPolicy"), from: type.restart)
      group.put("RestartPolicy", .object(restart))
      if let scaling = group.object("Scaling") { group.fill("Count", scaling["Min"] ?? 1) }
      let groupName = group.text("Name")
      group.changeEach("Services") { Self.mergeService(&$0, name: "\(name)-\(groupName)") }
      group.changeEach("Tasks") { task in
        task.put("RestartPolicy", .object(Self.filled(task.object("RestartPolicy"), from: restart)))
        let taskName = task.text("Name")
        task.changeEach("Services") { Self.mergeService(&$0, name: "\(name)-\(groupName)-\(taskName)") }
        task.changeEach("Artifacts", Self.completeArtifact)
        task.changeEach("Templates", Self.completeTemplate)
        task.change("Resources") { resources in
          if resources.integer("Cores") != 0 { resources.fill("CPU", 0) }
        }
      }
    }
    return job
  }

  /// The stored form of a job's own update block, which clients post back, holds two fields; the others are empty and
  /// ignored. If all are empty, the job had no update block.
  private static func storedUpdate(_ update: JSONObject) -> JSONObject? {
    var given = JSONObject()
    for name in ["MaxParallel", "Stagger"] where update.integer(name) != 0 { given[name] = update[name] }
    return given.members.isEmpty ? nil : given
  }

  private static func filled(_ object: JSONObject?, from defaults: JSONObject?) -> JSONObject {
    var result = object ?? JSONObject()
    if let defaults { result.fill(from: defaults) }
    return result
  }

  /// Merges the group's block over the job's. If neither exists, it is only added when the job type has a default.
  private static func merge(
    _ name: String, _ outer: JSONObject?, into group: inout JSONObject, defaults: JSONObject?, _ rest: JSONObject?
  ) {
    guard group.object(name) != nil || outer != nil || defaults != nil else { return }
    let block = filled(filled(group.object(name), from: outer), from: rest)
    group.put(name, .object(block))
  }

  private static func mergeService(_ service: inout JSONObject, name: String) {
    if service.text("Name").isEmpty { service.put("Name", .string(name)) }
    let restart = service.object("CheckRestart")
    let onUpdate = service.text("OnUpdate")
    service.changeEach("Checks") { check in
      if check.text("OnUpdate").isEmpty, !onUpdate.isEmpty { check.put("OnUpdate", .string(onUpdate)) }
      if let restart { check.put("CheckRestart", .object(filled(check.object("CheckRestart"), from: restart))) }
    }
  }

  /// Sets the default destination of a file artifact.
  private static func completeArtifact(_ artifact: inout JSONObject) {
    guard artifact.text("GetterMode") == "file", !artifact.has("RelativeDest") else { return }
    let file = artifact.text("GetterSource").utf8.split(separator: 0x2F).last.flatMap { String($0) } ?? ""
    artifact.put("RelativeDest", .string("local/" + file))
  }

  private static func completeTemplate(_ template: inout JSONObject) {
    if template.text("ChangeMode") == "signal" { template.fill("ChangeSignal", "SIGHUP") }
    guard let signal = template["ChangeSignal"]?.string else { return }
    template.put("ChangeSignal", .string(signal.uppercased()))
  }
}
