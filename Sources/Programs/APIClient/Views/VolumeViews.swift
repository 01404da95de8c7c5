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
  package var capacityBytes: UInt64 { json["CapacityBytes"]?.unsigned ?? 0 }
  package var requestedCapabilities: [VolumeCapabilityView] { json.views("RequestedCapabilities") }
  package var allocations: [AllocationView] { json.views("Allocations") }
}

package final class VolumeCapabilityView: ObjectView {
  package var accessMode: String { json.text("AccessMode") }
  package var attachmentMode: String { json.text("AttachmentMode") }
}

package final class VolumeReplyView: ObjectView {
  package var volume: VolumeView { json.view("Volume") }
  package var warnings: String { json.text("Warnings") }
}

package final class VolumeClaimView: ObjectView {
  package var id: String { json.text("ID") }
  package var namespace: String { json.text("Namespace") }
  package var jobID: String { json.text("JobID") }
  package var volumeID: String { json.text("VolumeID") }
  package var volumeName: String { json.text("VolumeName") }
}
