import HTTP

/// A node, or its stub in a list.
package final class NodeView: ObjectView, IndexedView, Identifiable {
  package var id: String { json.text("ID") }
  package var name: String { json.text("Name") }
  package var datacenter: String { json.text("Datacenter") }
  package var nodeClass: String { json.text("NodeClass") }
  package var nodePool: String { json.text("NodePool") }
  package var address: String { json.text("Address") }
  package var httpAddr: String { json.text("HTTPAddr") }
  package var tlsEnabled: Bool { json.flag("TLSEnabled") }
  package var version: String { json.text("Version") }
  /// Only in a list; empty for Nomad's client.
  package var nomaddVersion: String { json.text("NomaddVersion") }
  package var status: String { json.text("Status") }
  package var schedulingEligibility: String { json.text("SchedulingEligibility") }
  package var drain: Bool { json.flag("Drain") }
  package var drainStrategy: DrainStrategyView { json.view("DrainStrategy") }
  package var lastDrain: LastDrainView { json.view("LastDrain") }
  package var attributes: ViewMap<JSONValue> { json.view("Attributes") }
  package var meta: ViewMap<JSONValue> { json.view("Meta") }
  package var drivers: ViewMap<DriverInfoView> { json.view("Drivers") }
  package var hostVolumes: ViewMap<NodeVolumeView> { json.view("HostVolumes") }
  package var hostNetworks: ViewMap<JSONValue> { json.view("HostNetworks") }
  package var csiControllerPlugins: ViewMap<JSONValue> { json.view("CSIControllerPlugins") }
  package var csiNodePlugins: ViewMap<JSONValue> { json.view("CSINodePlugins") }
  package var events: [NodeEventView] { json.views("Events") }
  package var nodeResources: ResourcesView { json.view("NodeResources") }
  package var reservedResources: ResourcesView { json.view("ReservedResources") }
}

package final class DrainStrategyView: ObjectView {
  package var deadline: Int64 { json.integer("Deadline") }
  package var forceDeadline: String? { json["ForceDeadline"]?.string }
  package var ignoreSystemJobs: Bool { json.flag("IgnoreSystemJobs") }
}

package final class LastDrainView: ObjectView {
  package var status: String { json.text("Status") }
  package var meta: JSONValue { json.view("Meta") }
}

package final class DriverInfoView: ObjectView {
  package var detected: Bool { json.flag("Detected") }
  package var healthy: Bool { json.flag("Healthy") }
  package var healthDescription: String { json.text("HealthDescription") }
  package var updateTime: String { json.text("UpdateTime") }
}

package final class NodeVolumeView: ObjectView {
  package var path: String { json.text("Path") }
  package var readOnly: Bool { json.flag("ReadOnly") }
}

package final class NodeEventView: ObjectView {
  package var timestamp: String { json.text("Timestamp") }
  package var subsystem: String { json.text("Subsystem") }
  package var message: String { json.text("Message") }
  package var details: ViewMap<JSONValue> { json.view("Details") }
}

package final class NodeMetadataView: ObjectView {
  package var meta: ViewMap<JSONValue> { json.view("Meta") }
  package var dynamicMeta: ViewMap<JSONValue> { json.view("Dynamic") }
  package var staticMeta: ViewMap<JSONValue> { json.view("Static") }
}

package final class NodeIdentityView: ObjectView {
  package var claims: JSONValue { json.view("Claims") }
}

package final class IntroductionTokenView: ObjectView {
  package var jwt: String { json.text("JWT") }
}

package final class NodePoolView: ObjectView, NamedView {
  package var nodeIdentityTTL: Int64 { json.integer("NodeIdentityTTL") }
  package var meta: ViewMap<JSONValue> { json.view("Meta") }
  package var schedulerConfiguration: SchedulerConfigView { json.view("SchedulerConfiguration") }
}
