import Base
import JSON

extension Validation {
  /// Settings that are valid but may not do what the author expects. Warnings never keep a job from being stored.
  func warnings(about job: JSONObject) -> [String] {
    let groups = job.objects("TaskGroups")
    var warnings = groups.compactMap { group -> String? in
      let list = Self.warnings(aboutGroup: group)
      return list.isEmpty ? nil : "Group \(group.text("Name").quoted) has warnings: \(list.text)"
    }
    let promotions = groups.compactMap { $0.object("Update") }.filter { $0.integer("Canary") > 0 }
      .map { $0.flag("AutoPromote") }
    if promotions.contains(true), promotions.contains(false) {
      warnings.append("auto_promote must be true for all groups to enable automatic promotion")
    }
    if job.object("Periodic")?.text("Spec").isEmpty == false {
      warnings.append("cron is deprecated and may be removed in a future release. Use crons instead")
    }
    warnings += groups.flatMap(Self.shutdownDelayWarnings)
    for group in groups where !settings.allowsMemoryOversubscription {
      for task in Admission.tasks(group) where task.object("Resources")?.integer("MemoryMaxMB") ?? 0 != 0 {
        let name = "\(group.text("Name")).\(task.text("Name"))"
        warnings.append(
          "Memory oversubscription is not enabled; Task \(name.quoted) memory_max value will be ignored. "
            + "Update the Scheduler Configuration to allow oversubscription.")
      }
    }
    return warnings.map { text in
      var text = text
      while text.last?.isWhitespace == true { text.removeLast() }
      return text
    }
  }

  /// Services that still receive traffic while their task shuts down.
  private static func shutdownDelayWarnings(in group: JSONObject) -> [String] {
    let name = group.text("Name").quoted
    let tasks = Admission.tasks(group)
    func waits(_ owner: JSONObject) -> Bool { owner.integer("ShutdownDelay") > 0 }
    var warnings = tasks.filter { !$0.objects("Services").isEmpty && !waits($0) && !waits(group) }.map { task in
      "task \(task.text("Name").quoted) in group \(name) defines services, but has no shutdown_delay set"
    }
    if !group.objects("Services").isEmpty, !waits(group), !tasks.contains(where: waits) {
      warnings.append(
        "group \(name) defines services, but neither the group nor any of its tasks have shutdown_delay set")
    }
    return warnings
  }

  private static func warnings(aboutGroup group: JSONObject) -> ErrorList {
    var list = ErrorList()
    let count = group.integer("Count")
    let parallel = group.object("Update")?.integer("MaxParallel") ?? 0
    list.add(
      "Update max parallel count is greater than task group count (\(parallel) > \(count)). A destructive change "
        + "would result in the simultaneous replacement of all allocations.", if: count > 1 && parallel > count)
    list.add(
      "mbits has been deprecated as of Nomad 0.12.0. Please remove mbits from the network block",
      if: group.objects("Networks").contains { $0.integer("MBits") > 0 })
    for task in Admission.tasks(group) {
      var warnings = ErrorList()
      warnings.add(
        "task network resources have been deprecated as of Nomad 0.12.0. Please configure networking via group "
          + "network block.", if: task.object("Resources")?.objects("Networks").isEmpty == false)
      for identity in task.objects("Identities") {
        var insecure = ErrorList()
        let subject = "Identity[\(identity.text("Name"))] identities without an"
        insecure.add("\(subject) audience are insecure", if: identity.texts("Audience").isEmpty)
        insecure.add("\(subject) expiration are insecure", if: identity.integer("TTL") == 0)
        warnings.nest(insecure)
      }
      list.add("Task \(task.text("Name").quoted) has warnings", warnings)
    }
    return list
  }
}
