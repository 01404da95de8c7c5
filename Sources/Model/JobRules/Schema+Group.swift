extension Schema {
  static let group = Schema(
    "TaskGroup",
    [
      .list("Affinities", affinity),
      .list("Constraints", constraint),
      .any("Consul"),
      .integer("Count", 1),
      .object("Disconnect", disconnect),
      .part("EphemeralDisk", disk),
      .duration("MaxClientDisconnect", nil, .obsolete),
      .duration("MaxRunDuration", nil),
      .map("Meta"),
      .object("Migrate", migrate),
      .text("Name"),
      .list("Networks", network),
      .flag("PreventRescheduleOnLost", false, .obsolete),
      .object("ReschedulePolicy", reschedule),
      .object("RestartPolicy", restart),
      .object("Scaling", scaling),
      .list("Services", service),
      .duration("ShutdownDelay", nil),
      .list("Spreads", spread),
      .duration("StopAfterClientDisconnect", nil, .obsolete),
      .list("Tasks", task),
      .object("Update", update),
      .table("Volumes", volume),
    ])

  static let disconnect = Schema(
    "DisconnectStrategy",
    [
      .duration("LostAfter"),
      .text("Reconcile", orEmpty: "best_score"),
      .flag("Replace", true),
      .duration("StopOnClientAfter", nil),
    ])

  static let disk = Schema("EphemeralDisk", [.flag("Migrate"), .integer("SizeMB", 300), .flag("Sticky")])

  static let network = Schema(
    "NetworkResource", omitsEmpty: true,
    [
      .text("CIDR", nil),
      .object("CNI", Schema("CNIConfig", [.map("Args")])),
      .object("DNS", Schema("DNSConfig", [.texts("Options"), .texts("Searches"), .texts("Servers")])),
      .text("Device", nil, .obsolete),
      .list("DynamicPorts", port),
      .text("Hostname"),
      .text("IP", nil),
      .integer("MBits", nil, .late),
      .text("Mode"),
      .list("ReservedPorts", port),
    ])

  static let port = Schema(
    "Port", omitsEmpty: true,
    [
      .text("HostNetwork", orEmpty: "default", .late),
      .flag("IgnoreCollision", nil),
      .text("Label"),
      .integer("To"),
      .integer("Value", nil),
    ])

  static let volume = Schema(
    "VolumeRequest",
    [
      .text("AccessMode"),
      .text("AttachmentMode"),
      .object("MountOptions", Schema("CSIMountOptions", [.text("FSType"), .texts("MountFlags")])),
      .text("Name"),
      .flag("PerAlloc"),
      .flag("ReadOnly"),
      .text("Source"),
      .flag("Sticky"),
      .text("Type"),
    ])
}
