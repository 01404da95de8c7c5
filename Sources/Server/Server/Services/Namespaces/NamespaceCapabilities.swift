import Base
import State
import Wire
import Workload

/// The drivers and network modes that the jobs of a namespace may use.
struct NamespaceCapabilities {
  private var lists: [String: [String]] = [:]

  init(of namespace: FieldMap) throws(WireError) {
    let fields = try namespace.map("Capabilities")
    for name in ["EnabledTaskDrivers", "DisabledTaskDrivers", "EnabledNetworkModes", "DisabledNetworkModes"] {
      lists[name] = try fields.texts(name)
    }
  }

  var fields: FieldMap {
    var fields = FieldMap()
    for (name, list) in lists { fields.set(name, texts: list.isEmpty ? nil : list) }
    return fields
  }

  func violations(to job: JobDefinition, in namespace: String) -> [String] {
    let (tasks, networks) = (job.groups.flatMap(\.tasks), job.groups.flatMap(\.networks))
    let drivers = forbidden(tasks.map(\.driver), "TaskDrivers").map { "task driver \($0.quoted)" }
    let modes = forbidden(networks.map { $0.mode.isEmpty ? "host" : $0.mode }, "NetworkModes")
    return (drivers + modes.map { "group network mode \($0.quoted)" }).map {
      "used \($0) is not allowed in namespace \(namespace.quoted)"
    }
  }

  private func forbidden(_ used: [String], _ kind: String) -> [String] {
    let (enabled, disabled) = (lists["Enabled" + kind] ?? [], lists["Disabled" + kind] ?? [])
    return Set(used).sorted().filter { disabled.contains($0) || !(enabled.isEmpty || enabled.contains($0)) }
  }
}
