import HTTP

/// A node, or its stub in a list.
struct NodeView: IndexedView, Identifiable {
  let json: JSONValue

  var id: String { json.text("ID") }
  var name: String { json.text("Name") }
  var datacenter: String { json.text("Datacenter") }
  var nodeClass: String { json.text("NodeClass") }
  var nodePool: String { json.text("NodePool") }
  var address: String { json.text("Address") }
  var httpAddr: String { json.text("HTTPAddr") }
  var tlsEnabled: Bool { json.flag("TLSEnabled") }
  var version: String { json.text("Version") }
  var status: String { json.text("Status") }
  var schedulingEligibility: String { json.text("SchedulingEligibility") }
  var drain: Bool { json.flag("Drain") }
  var drainStrategy: DrainStrategyView { json.view("DrainStrategy") }
  var lastDrain: LastDrainView { json.view("LastDrain") }
  var attributes: ViewMap<JSONValue> { json.view("Attributes") }
  var meta: ViewMap<JSONValue> { json.view("Meta") }
  var drivers: ViewMap<DriverInfoView> { json.view("Drivers") }
  var hostVolumes: ViewMap<NodeVolumeView> { json.view("HostVolumes") }
  var hostNetworks: ViewMap<JSONValue> { json.view("HostNetworks") }
  var csiControllerPlugins: ViewMap<JSONValue> { json.view("CSIControllerPlugins") }
  var csiNodePlugins: ViewMap<JSONValue> { json.view("CSINodePlugins") }
  var events: [NodeEventView] { json.views("Events") }
  var nodeResources: ResourcesView { json.view("NodeResources") }
  var reservedResources: ResourcesView { json.view("ReservedResources") }
}

struct DrainStrategyView: APIView {
  let json: JSONValue

  var deadline: Int64 { json.integer("Deadline") }
  var forceDeadline: String? { json["ForceDeadline"]?.string }
  var ignoreSystemJobs: Bool { json.flag("IgnoreSystemJobs") }
}

struct LastDrainView: APIView {
  let json: JSONValue

  var status: String { json.text("Status") }
  var meta: JSONValue { json.view("Meta") }
}

struct DriverInfoView: APIView {
  let json: JSONValue

  var detected: Bool { json.flag("Detected") }
  var healthy: Bool { json.flag("Healthy") }
  var healthDescription: String { json.text("HealthDescription") }
  var updateTime: String { json.text("UpdateTime") }
}

struct NodeVolumeView: APIView {
  let json: JSONValue

  var path: String { json.text("Path") }
  var readOnly: Bool { json.flag("ReadOnly") }
}

struct NodeEventView: APIView {
  let json: JSONValue

  var timestamp: String { json.text("Timestamp") }
  var subsystem: String { json.text("Subsystem") }
  var message: String { json.text("Message") }
  var details: ViewMap<JSONValue> { json.view("Details") }
}

struct NodeMetadataView: APIView {
  let json: JSONValue

  var meta: ViewMap<JSONValue> { json.view("Meta") }
  var dynamicMeta: ViewMap<JSONValue> { json.view("Dynamic") }
  var staticMeta: ViewMap<JSONValue> { json.view("Static") }
}

struct NodeIdentityView: APIView {
  let json: JSONValue

  var claims: JSONValue { json.view("Claims") }
}

struct IntroductionTokenView: APIView {
  let json: JSONValue

  var jwt: String { json.text("JWT") }
}

struct NodePoolView: NamedView {
  let json: JSONValue

  var nodeIdentityTTL: Int64 { json.integer("NodeIdentityTTL") }
  var meta: ViewMap<JSONValue> { json.view("Meta") }
  var schedulerConfiguration: SchedulerConfigView { json.view("SchedulerConfiguration") }
}
