import HTTP

/// A dynamic host volume or a CSI volume.
struct VolumeView: APIView {
  let json: JSONValue

  var id: String { json.text("ID") }
  var name: String { json.text("Name") }
  var namespace: String { json.text("Namespace") }
  var pluginID: String { json.text("PluginID") }
  var nodeID: String { json.text("NodeID") }
  var nodePool: String { json.text("NodePool") }
  var state: String { json.text("State") }
  var schedulable: String { json.text("Schedulable") }
  var accessMode: String { json.text("AccessMode") }
  var hostPath: String { json.text("HostPath") }
  var capacityBytes: UInt64 { json["CapacityBytes"]?.unsigned ?? 0 }
  var requestedCapabilities: [VolumeCapabilityView] { json.views("RequestedCapabilities") }
  var allocations: [AllocationView] { json.views("Allocations") }
}

struct VolumeCapabilityView: APIView {
  let json: JSONValue

  var accessMode: String { json.text("AccessMode") }
  var attachmentMode: String { json.text("AttachmentMode") }
}

struct VolumeReplyView: APIView {
  let json: JSONValue

  var volume: VolumeView { json.view("Volume") }
  var warnings: String { json.text("Warnings") }
}

struct VolumeClaimView: APIView {
  let json: JSONValue

  var id: String { json.text("ID") }
  var namespace: String { json.text("Namespace") }
  var jobID: String { json.text("JobID") }
  var volumeID: String { json.text("VolumeID") }
  var volumeName: String { json.text("VolumeName") }
}
