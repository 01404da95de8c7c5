/// Which blocks a comparison shows, under which name and in which order, and what it skips. Everything else comes from
/// the table of fields.
struct Comparison: Sendable {
  struct Part: Sendable {
    var field: String
    var name: String
    /// The key that pairs old and new elements. Without it, a change appears as a deletion and an addition.
    var key: String?

    init(_ field: String, as name: String? = nil, by key: String? = nil) {
      self.field = field
      self.name = name ?? field
      self.key = key
    }
  }

  var parts: [Part] = []
  /// Changes to these fields count but, as in Nomad, are not shown.
  var hidden: Set<String> = []
  /// Unchanged fields are shown beside changed ones.
  var showsContext = true

  /// Keyed by schema name. A schema that is not listed shows its blocks under the names of their fields.
  static let all: [String: Comparison] = [
    "Job": Comparison(
      parts: [
        Part("Datacenters"), Part("Constraints", as: "Constraint"), Part("Affinities", as: "Affinity"),
        Part("Periodic"), Part("ParameterizedJob"), Part("Multiregion"), Part("UI"),
      ],
      hidden: [
        "CreateIndex", "ID", "JobModifyIndex", "ModifyIndex", "NomadTokenID", "Spreads", "Stable", "Status",
        "StatusDescription", "SubmitTime", "TaskGroups", "Update", "Version", "VersionTag",
      ], showsContext: false),
    "TaskGroup": Comparison(
      parts: [
        Part("Constraints", as: "Constraint"), Part("Affinities", as: "Affinity"), Part("RestartPolicy"),
        Part("Migrate"), Part("ReschedulePolicy"), Part("EphemeralDisk"), Part("Consul"),
        Part("Update"), Part("Disconnect"), Part("Networks", as: "Network"), Part("Scaling"),
        Part("Services", as: "Service", by: "Name"), Part("Volumes", as: "Volume"),
      ], hidden: ["Name", "Spreads", "Tasks"], showsContext: false),
    "Task": Comparison(
      parts: [
        Part("Constraints", as: "Constraint"), Part("Affinities", as: "Affinity"), Part("Config"), Part("Resources"),
        Part("LogConfig"), Part("DispatchPayload"), Part("Artifacts", as: "Artifact"),
        Part("Services", as: "Service", by: "Name"), Part("Vault"), Part("Secrets", as: "Secret", by: "Name"),
        Part("Consul"), Part("Templates", as: "Template", by: "DestPath"), Part("Identity"),
        Part("Identities", as: "Identity", by: "Name"), Part("Actions", as: "Action", by: "Name"),
        Part("VolumeMounts", as: "VolumeMount"), Part("Schedule"),
      ], hidden: ["Lifecycle", "Name", "RestartPolicy", "ScalingPolicies"], showsContext: false),
    "Service": Comparison(parts: [Part("Tags"), Part("CanaryTags"), Part("Checks", as: "Check", by: "Name")]),
    "Resources": Comparison(parts: [Part("Devices", as: "Device", by: "Name"), Part("Networks", as: "Network")]),
    "NetworkResource": Comparison(
      parts: [
        Part("ReservedPorts", as: "Static Port", by: "Label"), Part("DynamicPorts", as: "Dynamic Port", by: "Label"),
        Part("DNS"), Part("CNI"),
      ]),
    "ScalingPolicy": Comparison(
      parts: [Part("Policy")], hidden: ["CreateIndex", "ID", "ModifyIndex", "Target", "Type"], showsContext: false),
    "UpdateStrategy": Comparison(hidden: ["Stagger"]),
  ]
}

extension Schema {
  var comparison: Comparison { Comparison.all[name] ?? Comparison() }
}
