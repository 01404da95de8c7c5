import HTTP

package final class NamespaceView: ObjectView, IndexedView, NamedView {
  package var quota: String { json.text("Quota") }
  package var meta: ViewMap<JSONValue> { json.view("Meta") }
  package var capabilities: NamespaceCapabilitiesView { json.view("Capabilities") }
}

package final class NamespaceCapabilitiesView: ObjectView {
  package var enabledTaskDrivers: [String] { json.texts("EnabledTaskDrivers") }
  package var disabledTaskDrivers: [String] { json.texts("DisabledTaskDrivers") }
  package var enabledNetworkModes: [String] { json.texts("EnabledNetworkModes") }
  package var disabledNetworkModes: [String] { json.texts("DisabledNetworkModes") }
}

/// The services of one namespace.
package final class ServiceListView: ObjectView {
  package var namespace: String { json.text("Namespace") }
  package var services: [ServiceRegistrationView] { json.views("Services") }
}

package final class ServiceRegistrationView: ObjectView, IndexedView {
  package var id: String { json.text("ID") }
  package var serviceName: String { json.text("ServiceName") }
  package var namespace: String { json.text("Namespace") }
  package var jobID: String { json.text("JobID") }
  package var allocID: String { json.text("AllocID") }
  package var nodeID: String { json.text("NodeID") }
  package var datacenter: String { json.text("Datacenter") }
  package var address: String { json.text("Address") }
  package var port: Int64 { json.integer("Port") }
  package var tags: [String] { json.texts("Tags") }
}

package final class SearchReplyView: ObjectView {
  package var matches: ViewMap<JSONValue> { json.view("Matches") }
}

package final class VariableView: ObjectView {
  package var namespace: String { json.text("Namespace") }
  package var path: String { json.text("Path") }
  package var items: ViewMap<JSONValue> { json.view("Items") }
  package var lock: VariableLockView { json.view("Lock") }
  package var createIndex: String { json.text("CreateIndex") }
  package var modifyIndex: String { json.text("ModifyIndex") }
  package var createTime: Timestamp { json.unixTime("CreateTime") }
  package var modifyTime: Timestamp { json.unixTime("ModifyTime") }
}

package final class VariableLockView: ObjectView {
  package var id: String { json.text("ID") }
}
