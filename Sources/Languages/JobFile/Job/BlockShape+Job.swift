import JSON

extension BlockShape {
  static let job = BlockShape(
    "", label: "label",
    [
      .text("id", "ID"), .text("name"), .text("region"), .text("namespace"), .text("type"), .integer("priority"),
      .flag("all_at_once"), .texts("datacenters"), .text("node_pool"), .blocks("constraint", "Constraints", constraint),
      .blocks("affinity", "Affinities", affinity), .blocks("spread", "Spreads", spread),
      .blocks("group", "TaskGroups", group), .block("update", update), .block("multiregion", multiregion),
      .block("periodic", periodic), .block("parameterized", "ParameterizedJob", parameterized),
      .block("reschedule", reschedule), .block("migrate", migrate), .eitherMap("meta"), .block("ui", "UI", ui),
      // Inherited by the tasks.
      .blocks("task", "tasks", task), .block("vault", "vault", vault, duplicates: .rejectedByType),
      .blocks("secret", "secrets", secret),
      .managed("Dispatched", .flag).zero, .managed("Stop", .flag), .managed("Stable", .flag),
      .managed("Status", .text), .managed("StatusDescription", .text), .managed("ParentID", .text),
      .managed("DispatchIdempotencyToken", .text), .managed("Payload", .text), .managed("ConsulNamespace", .text),
      .managed("VaultNamespace", .text), .managed("NomadTokenID", .text), .managed("Version", .integer),
      .managed("SubmitTime", .integer), .managed("CreateIndex", .integer), .managed("ModifyIndex", .integer),
      .managed("JobModifyIndex", .integer), .managed("VersionTag"),
    ]
  ) { _, _, job in
    let label = job["label"] ?? .null
    if job["ID"] == .null { job.set("ID", label) }
    if job["Name"] == .null { job.set("Name", label) }
    var groups: [JSONValue] = []
    // A task outside any group gets its own group, named after it.
    for task in job["tasks"]?.array ?? [] {
      var object = JSONObject(members: group.emptyMembers)
      object.set("Name", task["Name"] ?? .null)
      object.set("Tasks", .array([task]))
      groups.append(.object(object))
    }
    groups += job["TaskGroups"]?.array ?? []
    for index in groups.indices {
      guard var object = groups[index].object else { continue }
      object.inherit(vault: job["vault"], secrets: job["secrets"])
      groups[index] = .object(object)
    }
    if !groups.isEmpty { job.set("TaskGroups", .array(groups)) }
  }

  static let group = BlockShape(
    "TaskGroup", label: "Name",
    [
      .integer("count"), .blocks("constraint", "Constraints", constraint), .blocks("affinity", "Affinities", affinity),
      .blocks("spread", "Spreads", spread), .blocks("task", "Tasks", task), .blockMap("volume", "Volumes", volume),
      .block("restart", "RestartPolicy", restart), .block("reschedule", "ReschedulePolicy", reschedule),
      .block("disconnect", disconnect), .block("ephemeral_disk", ephemeralDisk), .block("update", update),
      .block("migrate", migrate), .blocks("network", "Networks", network), .eitherMap("meta"),
      .blocks("service", "Services", service), .duration("shutdown_delay"), .duration("stop_after_client_disconnect"),
      .duration("max_client_disconnect"), .flag("prevent_reschedule_on_lost"), .duration("max_run_duration"),
      .block("scaling", groupScaling), .block("consul", consul),
      .block("vault", "vault", vault, duplicates: .lastWins), .blocks("secret", "secrets", secret),
    ]
  ) { _, _, group in
    // As in Nomad, a task with its own secrets gets them twice instead of the group's.
    group.inherit(vault: group["vault"], secrets: nil)
    guard let secrets = group["secrets"]?.array else { return }
    group.changeTasks { task in
      task.set("Secrets", .array((task["Secrets"]?.array).map { $0 + $0 } ?? secrets))
    }
  }

  static let update = BlockShape(
    "UpdateStrategy",
    [
      .duration("stagger"), .integer("max_parallel"), .text("health_check"), .duration("min_healthy_time"),
      .duration("healthy_deadline"), .duration("progress_deadline"), .integer("canary"), .flag("auto_revert"),
      .flag("auto_promote"),
    ])

  static let restart = BlockShape(
    "RestartPolicy",
    [
      .duration("interval"), .integer("attempts"), .duration("delay"), .text("mode"), .flag("render_templates"),
    ])

  static let reschedule = BlockShape(
    "ReschedulePolicy",
    [
      .integer("attempts"), .duration("interval"), .duration("delay"), .text("delay_function"), .duration("max_delay"),
      .flag("unlimited"),
    ])

  static let migrate = BlockShape(
    "MigrateStrategy",
    [.integer("max_parallel"), .text("health_check"), .duration("min_healthy_time"), .duration("healthy_deadline")])

  static let disconnect = BlockShape(
    "DisconnectStrategy",
    [.duration("lost_after"), .duration("stop_on_client_after"), .flag("replace"), .text("reconcile")])

  static let ephemeralDisk = BlockShape(
    "EphemeralDisk", [.flag("sticky"), .integer("size", "SizeMB"), .flag("migrate")])

  static let consul = BlockShape("Consul", [.text("namespace").zero, .text("cluster").zero, .text("partition").zero])

  static let periodic = BlockShape(
    "PeriodicConfig",
    [
      .flag("enabled"), .text("cron", "Spec"), .texts("crons", "Specs"), .managed("SpecType", .text),
      .flag("prohibit_overlap"), .text("time_zone", "TimeZone"),
    ]
  ) { _, _, periodic in
    if periodic["Spec"] != .null || periodic["Specs"] != .null { periodic.set("SpecType", "cron") }
  }

  static let parameterized = BlockShape(
    "ParameterizedJobConfig", [.text("payload").zero, .texts("meta_required"), .texts("meta_optional")])

  static let ui = BlockShape(
    "JobUIConfig",
    [
      .text("description").zero,
      .blocks("link", "Links", BlockShape("JobUILink", [.text("label").zero, .text("url", "URL").zero])),
    ])

  static let multiregion = BlockShape(
    "Multiregion",
    [
      .block(
        "strategy", BlockShape("MultiregionStrategy", [.integer("max_parallel"), .text("on_failure")])),
      .blocks(
        "region", "Regions",
        BlockShape(
          "MultiregionRegion", label: "Name",
          [.integer("count"), .texts("datacenters"), .text("node_pool").zero, .textMap("meta")])),
    ])
}
