import HTTP

/// A dynamic host volume or a CSI volume.
package final class VolumeView: ObjectView {
  package var id: String { json.text("ID") }
  package var name: String { json.text("Name") }
  package var namespace: String { json.text("Namespace") }
  package var pluginID: String { json.text("PluginID") }
  package var nodeID: String { json.text("NodeID") }
  package var nodePool: String { json.text("NodePool") }
  package var state: String { json.text("State") }
  package var schedulable: String { json.text("Schedulable") }
  package var accessMode: String { json.text("AccessMode") }
  package var hostPath: String { json.text("HostPath") }
  package var capacityBytes: UInt64 { (json["CapacityBytes"] ?? json["Capacity"])?.unsigned ?? 0 }
  package var requestedCapacityMaxBytes: UInt64 { json["RequestedCapacityMaxBytes"]?.unsigned ?? 0 }
  package var externalID: String { json.text("ExternalID") }
  package var providerVersion: String { json.text("ProviderVersion") }
  package var attachmentMode: String { json.text("AttachmentMode") }
  package var fileSystem: String { json["MountOptions"]?.text("FSType") ?? "" }
  package var mountFlags: [String] { json["MountOptions"]?["MountFlags"]?.array?.compactMap { $0.string } ?? [] }
  package var topologies: [TopologyView] { json.views("Topologies") }
  package var requestedCapabilities: [VolumeCapabilityView] { json.views("RequestedCapabilities") }
  package var allocations: [AllocationView] { json.views("Allocations") }
}

/// A CSI plugin, or what a volume says about its plugin.
package final class PluginView: ObjectView {
  package var id: String { json.text("ID") }
  package var provider: String { json.text("Provider") }
  package var version: String { json.text("Version") }
  package var allocations: [AllocationView] { json.views("Allocations") }
  package var counts: [(kind: String, healthy: Int64, expected: Int64)] {
    ["Controllers", "Nodes"].map { ($0, json.integer($0 + "Healthy"), json.integer($0 + "Expected")) }
  }
  /// Each with the ID of its node.
  package var instances: [(name: String, value: PluginInstanceView)] {
    ["Controllers", "Nodes"].flatMap { json[$0]?.object?.members ?? [] }.map { ($0.name, .init(json: $0.value)) }
  }
}

package final class PluginInstanceView: ObjectView {
  package var isHealthy: Bool { json.flag("Healthy") }
  package var healthDescription: String { json.text("HealthDescription") }
  package var topology: TopologyView { (json["NodeInfo"] ?? .null).view("AccessibleTopology") }
}

package final class TopologyView: ObjectView {
  package var text: String {
    (json["Segments"]?.object?.members ?? []).map { "\($0.name)=\($0.value.string ?? "")" }.joined(separator: ", ")
  }
}

package final class VolumeCapabilityView: ObjectView {
  package var accessMode: String { json.text("AccessMode") }
  package var attachmentMode: String { json.text("AttachmentMode") }
}

package final class VolumeReplyView: ObjectView {
  package var volume: VolumeView { json.view("Volume") }
  package var volumes: [VolumeView] { json.views("Volumes") }
  package var warnings: String { json.text("Warnings") }
  package var existed: Bool { json.flag("Existed") }
}

package final class VolumeClaimView: ObjectView {
  package var id: String { json.text("ID") }
  package var namespace: String { json.text("Namespace") }
  package var jobID: String { json.text("JobID") }
  package var volumeID: String { json.text("VolumeID") }
  package var volumeName: String { json.text("VolumeName") }
}

/// `/v1/volumes/backups`.
package final class VolumeBackupsView: ObjectView {
  package var repository: RepositoryView { json.view("Repository") }
  package var isReadOnly: Bool { json.flag("IsReadOnly") }
  package var volumes: [VolumeHistoryView] { json.views("Volumes") }
  package var activities: [VolumeActivityView] { json.views("Activities") }
}

package final class RepositoryView: ObjectView {
  package var location: String { json.text("Location") }
  package var isScheduled: Bool { json.flag("IsScheduled") }
  package var intervalNanos: Int64 { json.integer("Interval") }
  package var isIntervalFixed: Bool { json.flag("IsIntervalFixed") }
  package var keepLast: Int64 { json.integer("KeepLast") }
  package var keepDaily: Int64 { json.integer("KeepDaily") }
  package var keepWeekly: Int64 { json.integer("KeepWeekly") }
}

package final class VolumeHistoryView: ObjectView {
  package var kind: String { json.text("Kind") }
  package var volume: VolumeView { json.view("Volume") }
  package var isExcluded: Bool { json.flag("IsExcluded") }
  package var snapshots: [VolumeSnapshotView] { json.views("Snapshots") }
  package var failure: String { json.text("Failure") }
  package var affordableIntervalNanos: Int64 { json.integer("AffordableInterval") }
  package var stepsUndoneAtNanos: Int64? { json["StepsUndoneAt"]?.integer }
}

package final class VolumeSnapshotView: ObjectView {
  package var id: String { json.text("ID") }
  package var timeNanos: Int64 { json.integer("Time") }
  package var bytes: UInt64 { UInt64(clamping: json.integer("Bytes")) }
  package var currentAtNanos: Int64 { json["UnchangedAt"]?.integer ?? timeNanos }
  package var pauseNanos: Int64 { json.integer("Pause") }
  package var isVerified: Bool { json.flag("IsVerified") }
  package var isManual: Bool { json.flag("IsManual") }
  package var version: Int64? { json["Version"]?.integer }
}

package final class VolumeActivityView: ObjectView {
  package var id: String { json.text("ID") }
  package var text: String { json.text("Text") }
  package var action: String { json.text("Action") }
  package var sentBytes: UInt64 { UInt64(clamping: json.integer("SentBytes")) }
  package var hasEnded: Bool { json.flag("HasEnded") }
  package var failure: String { json.text("Failure") }
}

/// The overview's summary. `at` is in milliseconds since 1970.
package final class VolumeBackupSummaryView: ObjectView {
  package var count: Int64 { json.integer("Count") }
  package var missing: Int64 { json.integer("Missing") }
  package var at: Int64 { json.integer("At") }
}
