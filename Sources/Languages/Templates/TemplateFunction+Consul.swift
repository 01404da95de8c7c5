import JSON

/// Functions that read Consul's catalog. On a node without Consul, service lookups fall back to Nomad's service
/// discovery.
extension TemplateFunction {
  static let consulCatalog: Table = [
    "service": strings(1, to: 2, healthyInstances),
    "services": strings(0, to: 1) { given, run throws(TemplateError) in
      if given.isEmpty, try !hasConsul(run) { return try named("nomadServices").body([], &run) }
      let all = try catalog("services", given, &run).object?.sorted.members ?? []
      return .list(all.map { .record(["Name": .string($0.name), "Tags": tags($0.value)], label: nil) })
    },
    "byMeta": Self(2) { given, run throws(TemplateError) in
      let keys = try given[0].string()
      var groups: [String: [TemplateValue]] = [:]
      for service in try given[1].list() {
        let meta = try service.field("ServiceMeta").map()
        // The keys are split for each service, and can become part of its group's name.
        try run.charge(8, times: keys.utf8.count)
        var parts: [String] = []
        for key in try split(keys, at: ",", &run) {
          let name = key.hasSuffix("|int") ? String(key.dropLast(4)) : key
          let text = meta[name]?.text ?? ""
          try run.charge(text.utf8.count)
          if name == key {
            parts.append(text.isEmpty ? "_no_\(name)_" : text)
          } else {
            guard let number = text.isEmpty ? 0 : Int64(text) else { throw TemplateError("a value is not a number") }
            parts.append(try GoFormat.printf("%05d", [.integer(number)], &run))
          }
        }
        groups[parts.joined(separator: "_"), default: []].append(service)
      }
      return .map(groups.mapValues { .list($0) })
    },
    "datacenters": Self(0, to: 1) { given, run throws(TemplateError) in
      let names = try catalog("datacenters", [], &run)
      let all = tags(names)
      guard let flag = given.first else { return all }
      guard case .bool(let skipsFailing) = flag else { throw TemplateError("wrong type for value; expected bool") }
      guard skipsFailing else { return all }
      var reachable: [TemplateValue] = []
      for datacenter in try all.list() {
        var name = try ConsulName("@" + datacenter.text)
        // Consul 1.7.3 lists its own datacenter first. That query is not optional: if it fails, Consul is unavailable.
        if datacenter.text != names.array?.first?.string { name.parameters.append(TemplateQuery.optionalParameter) }
        let answer = try run.lookUp(name.query("catalog/services", label: "catalog.datacenters"), blocksIfEmpty: false)
        if !answer.isNull { reachable.append(datacenter) }
      }
      return .list(reachable)
    },
    "nodes": strings(0, to: 1) { given, run throws(TemplateError) in
      let all = try catalog("nodes", given, &run).array ?? []
      return .list((given.first?.contains("~") == true ? all : sorted(all, by: "Node")).map(node))
    },
    "node": strings(0, to: 1) { given, run throws(TemplateError) in
      var name = try ConsulName(given.first ?? "")
      if name.name.isEmpty {
        let agent = try run.lookUp(name.query("agent/self", label: "catalog.node"), blocksIfEmpty: true)
        guard let own = agent["Config"]?["NodeName"]?.string else { return .null }
        name.name = own
      }
      let query = try name.query("catalog/node/", label: "catalog.node")
      let answer = try run.lookUp(query, blocksIfEmpty: false)
      guard !run.unansweredQueries.contains(query) else { return .null }
      guard let found = answer["Node"], !found.isNull else {
        return .record(["Node": .nilPointer, "Services": .list([])], label: nil)
      }
      let services = (answer["Services"]?.object?.sorted.members ?? []).map { service -> TemplateValue in
        var fields = members(["ID", "Service", "Port", "Address", "EnableTagOverride"], of: service.value)
        fields["Tags"] = tags(service.value["Tags"] ?? .null)
        fields["Meta"] = textMap(service.value["Meta"])
        return .record(fields, label: nil)
      }
      return .record(["Node": node(found), "Services": .list(services)], label: nil)
    },
  ]

  /// Consul's health states, from worst to best.
  private static let states = ["maintenance", "critical", "warning", "passing"]

  private static func hasConsul(_ run: borrowing TemplateRun) throws(TemplateError) -> Bool {
    try run.task().usesConsul
  }

  private static func catalog(_ noun: String, _ given: [String], _ run: inout TemplateRun) throws(TemplateError)
    -> JSONValue
  {
    let name = try ConsulName(given.first ?? "", isSortable: noun == "nodes")
    guard name.name.isEmpty else { throw TemplateError("invalid format") }
    return try run.lookUp(name.query("catalog/\(noun)", label: "catalog.\(noun)"), blocksIfEmpty: false)
  }

  /// `tag.name@datacenter~near|passing,warning`
  private static func healthyInstances(_ given: [String], _ run: inout TemplateRun) throws(TemplateError)
    -> TemplateValue
  {
    let parts = given.joined(separator: "|").split(separator: "|", maxSplits: 1, omittingEmptySubsequences: false)
    // The filter is searched once for each instance.
    guard parts.allSatisfy({ $0.utf8.count <= TemplateQuery.byteCountMax }) else {
      throw TemplateError("invalid format")
    }
    let filter = (parts.dropFirst().first ?? "passing").split(separator: ",").map { String($0).trimmed() }
    guard !filter.isEmpty, filter.allSatisfy({ $0 == "any" || states.contains($0) }) else {
      throw TemplateError("invalid filter")
    }
    let wanted = filter.contains("any") ? states : filter
    var name = try ConsulName(String(parts[0]), isSortable: true)
    guard !name.text.isEmpty else { return .list([]) }
    guard !name.name.isEmpty, !name.text.contains(" ") else { throw TemplateError("invalid format") }
    // The built-in catalog can leave out the failing instances, but cannot list only those.
    if name.parameters.isEmpty, wanted.contains("passing"), try !hasConsul(run) {
      return try builtInInstances(of: name, isPassingOnly: !wanted.contains("critical"), &run)
    }
    name.text += "|" + filter.sorted().joined(separator: ",")
    if let dot = name.name.lastIndex(of: ".") {
      name.parameters.append("tag=" + String(name.name[..<dot]).percentEncoded())
      name.name = String(name.name[dot...].dropFirst())
    }
    let all = try run.lookUp(name.query("health/service/", label: "health.service"), blocksIfEmpty: false).array ?? []
    try run.charge(TemplateRun.stepCost, times: all.count)
    func order(_ entry: JSONValue) -> (String, String) {
      (entry["Node"]?["Node"]?.string ?? "", entry["Service"]?["ID"]?.string ?? "")
    }
    let chosen = all.filter { wanted.contains(state($0)) }
    return .list((name.near == nil ? chosen.sorted { order($0) < order($1) } : chosen).map(instance))
  }

  /// The worst state of an instance's checks.
  static func aggregatedStatus(of checks: [(id: String?, status: String?)]) -> String {
    let found = checks.map { id, status in
      id == "_node_maintenance" || id?.hasPrefix("_service_maintenance:") == true ? "maintenance" : status
    }
    return states.first { found.contains($0) } ?? "passing"
  }

  private static func state(_ entry: JSONValue) -> String {
    aggregatedStatus(of: (entry["Checks"]?.array ?? []).map { ($0["CheckID"]?.string, $0["Status"]?.string) })
  }

  private static func instance(_ entry: JSONValue) -> TemplateValue {
    let node: JSONValue = entry["Node"] ?? .null
    let service: JSONValue = entry["Service"] ?? .null
    var fields = members(["ID", "Address", "Port", "Weights"], of: service)
    for (name, source) in [("Node", "Node"), ("NodeID", "ID"), ("NodeAddress", "Address")] {
      fields[name] = .string(node[source]?.string ?? "")
    }
    if fields["Address"]?.isTrue != true { fields["Address"] = fields["NodeAddress"] }
    fields["Name"] = .string(service["Service"]?.string ?? "")
    fields["Tags"] = tags(service["Tags"] ?? .null)
    fields["Status"] = .string(state(entry))
    fields["Checks"] = .list((entry["Checks"]?.array ?? []).map(check))
    fields["NodeMeta"] = textMap(node["Meta"])
    fields["NodeTaggedAddresses"] = textMap(node["TaggedAddresses"])
    fields["ServiceMeta"] = textMap(service["Meta"])
    fields["ServiceTaggedAddresses"] = TemplateValue(service["TaggedAddresses"] ?? .null)
    return .record(fields, label: nil)
  }

  private static func check(_ check: JSONValue) -> TemplateValue {
    var fields = members(StructLayout.check, of: check)
    // Consul 1.7.3 lacks this field.
    fields["ExposedPort"] = .integer(check["ExposedPort"]?.integer ?? 0)
    return .record(fields, label: nil)
  }

  private static func node(_ node: JSONValue) -> TemplateValue {
    var fields = members(["ID", "Node", "Address", "Datacenter"], of: node)
    for name in ["Meta", "TaggedAddresses"] { fields[name] = textMap(node[name]) }
    return .record(fields, label: nil)
  }

  static func members(_ names: [String], of record: JSONValue) -> [String: TemplateValue] {
    Dictionary(names.map { ($0, TemplateValue(record[$0] ?? .null)) }) { $1 }
  }

  private static func tags(_ list: JSONValue) -> TemplateValue {
    .strings((list.array ?? []).compactMap(\.string).sorted())
  }

  static func textMap(_ map: JSONValue?) -> TemplateValue {
    .items(
      Dictionary((map?.object?.members ?? []).map { ($0.name, TemplateValue($0.value)) }) { $1 }, metadata: .textMap)
  }
}
