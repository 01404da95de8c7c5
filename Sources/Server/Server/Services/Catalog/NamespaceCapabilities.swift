import Base
import JSON
import State
import Wire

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

  func violations(to job: JSONObject, in namespace: String) -> [String] {
    func used(_ block: String, _ field: String) -> [String] {
      let blocks: [JSONValue] = (job["TaskGroups"]?.array ?? []).flatMap { $0[block]?.array ?? [] }
      return blocks.map { $0[field]?.string ?? "" }
    }
    let drivers = forbidden(used("Tasks", "Driver"), "TaskDrivers").map { "task driver \($0.quoted)" }
    let modes = forbidden(used("Networks", "Mode").map { $0.isEmpty ? "host" : $0 }, "NetworkModes")
    return (drivers + modes.map { "group network mode \($0.quoted)" }).map {
      "used \($0) is not allowed in namespace \(namespace.quoted)"
    }
  }

  private func forbidden(_ used: [String], _ kind: String) -> [String] {
    let (enabled, disabled) = (lists["Enabled" + kind] ?? [], lists["Disabled" + kind] ?? [])
    return Set(used).sorted().filter { disabled.contains($0) || !(enabled.isEmpty || enabled.contains($0)) }
  }
}
