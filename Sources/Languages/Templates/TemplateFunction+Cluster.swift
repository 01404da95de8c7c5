import Base
import JSON

/// Functions that read the task's environment, variables and services. Pending results count as empty, so that one pass
/// finds as many queries as it can.
extension TemplateFunction {
  static let cluster: Table = [
    "env": strings(1) { given, run throws(TemplateError) in .string(try run.task().environment(given[0]) ?? "") },
    "envOrDefault": strings(2) { given, run throws(TemplateError) in
      .string(try run.task().environment(given[0]) ?? given[1])
    },
    "mustEnv": strings(1) { given, run throws(TemplateError) in
      guard let value = try run.task().environment(given[0]), !value.isEmpty else {
        let name = run.hasSecrets ? "" : String(bytes: given[0].utf8.prefix(200)) + " "
        throw TemplateError("required environment variable \(name)is empty")
      }
      return .string(value)
    },
    "file": strings(1) { given, run throws(TemplateError) in
      if given[0].isEmpty { return .string("") }
      guard let place = try run.task().resolveFilePath(given[0]) else {
        throw TemplateError("the path is outside of sandbox")
      }
      return try run.queryHost(TemplateQuery(.file, place))
    },
    "sockaddr": strings(1, to: .max) { given, run throws(TemplateError) in
      try run.queryHost(TemplateQuery(.addresses, given.joined(separator: " ")))
    },
    "byPort": Self(1) { given, _ throws(TemplateError) in
      var groups: [String: [TemplateValue]] = [:]
      for service in try given[0].list() { groups[try service.field("Port").text, default: []].append(service) }
      return .map(groups.mapValues { .list($0) })
    },
    "nomadVar": strings(1) { given, run throws(TemplateError) in
      let variable = given[0].isEmpty ? .null : try run.lookUp(.variable, given[0], blocksIfEmpty: true)
      var items: [String: TemplateValue] = [:]
      for item in variable["Items"]?.object?.members ?? [] {
        items[item.name] = .item(item.name, item.value.string ?? "")
      }
      return .items(items, metadata: metadata(variable))
    },
    "nomadVarExists": strings(1) { given, run throws(TemplateError) in
      .bool(given[0].isEmpty ? false : try !run.lookUp(.variable, given[0]).isNull)
    },
    "nomadVarList": variables(blocksIfEmpty: false),
    "nomadVarListSafe": variables(blocksIfEmpty: true),
    "nomadService": Self(1, to: 3, instances),
    "nomadServices": strings(0, to: 1) { given, run throws(TemplateError) in
      let services = (try run.lookUp(.services, given.first ?? "").array ?? []).flatMap { $0["Services"]?.array ?? [] }
      return .list(sorted(services, by: "ServiceName").map { service($0, fields: [:]) })
    },
    "byTag": Self(1) { given, _ throws(TemplateError) in
      var groups: [String: [TemplateValue]] = [:]
      for service in try given[0] == .null ? [] : given[0].list() {
        for tag in try service.field("Tags").list() { groups[tag.text, default: []].append(service) }
      }
      return .map(groups.mapValues { .list($0) })
    },
  ]

  private static func variables(blocksIfEmpty: Bool) -> Self {
    strings(0, to: 1) { given, run throws(TemplateError) in
      .list(
        sorted(try run.lookUp(.variables, given.first ?? "", blocksIfEmpty: blocksIfEmpty).array ?? [], by: "Path").map(
          metadata))
    }
  }

  private static func metadata(_ variable: JSONValue) -> TemplateValue {
    guard case .map(let fields) = TemplateValue(variable) else { return .null }
    return .record(fields, label: variable["Path"]?.string)
  }

  /// `nomadService "tag.name@region"`, or with a count and a key before the name.
  private static func instances(_ given: [TemplateValue], _ run: inout TemplateRun) throws(TemplateError)
    -> TemplateValue
  {
    var choice = ""
    if given.count > 1 {
      guard given.count == 3, try given[0].integer() >= 0 else {
        throw TemplateError("expected a count, a key and a name")
      }
      choice = "\(given[0].text)|\(try given[1].string())"
    }
    let found = try registrations(of: given[given.count - 1].string(), choice: choice, &run)
    return .list(found.map { service($0, fields: instanceFields) })
  }

  /// Consul's `service` on a node without Consul, from the built-in catalog. That knows no distances, so `~_agent`
  /// only puts this node's instances first.
  static func builtInInstances(of name: ConsulName, isPassingOnly: Bool, _ run: inout TemplateRun) throws(TemplateError)
    -> TemplateValue
  {
    var found = try registrations(of: name.name, isPassingOnly: isPassingOnly, &run)
    if name.near == "_agent", let own = try run.task().environment("node.unique.id") {
      found = found.filter { $0["NodeID"]?.string == own } + found.filter { $0["NodeID"]?.string != own }
    }
    for record in found { try run.charge(TemplateRun.stepCost, times: record["Meta"]?.object?.members.count ?? 0) }
    return .list(
      found.map { record in
        var more = ["NodeID": TemplateValue(record["NodeID"] ?? .null), "ServiceMeta": textMap(record["Meta"])]
        if isPassingOnly { more["Status"] = .string("passing") }
        return service(record, fields: instanceFields, adding: more)
      })
  }

  private static let instanceFields = [
    "ID": "ID", "Address": "Address", "Port": "Port", "JobID": "JobID", "AllocID": "AllocID", "Node": "NodeID",
    "Datacenter": "Datacenter",
  ]

  private static func registrations(
    of text: String, choice: String = "", isPassingOnly: Bool = false, _ run: inout TemplateRun
  ) throws(TemplateError) -> [JSONValue] {
    var name = text
    var tag: JSONValue?
    if let dot = name.prefix(while: { $0 != "@" }).lastIndex(of: ".") {
      tag = .string(String(name[..<dot]))
      name = String(name[dot...].dropFirst())
    }
    guard !name.isEmpty else { return [] }
    guard !name.contains(" ") else { throw TemplateError("invalid service name") }
    var found = try run.lookUp(.service, name, choice: choice, isPassingOnly: isPassingOnly).array ?? []
    for instance in found { try run.charge(TemplateRun.stepCost + 4 * (instance["Tags"]?.array?.count ?? 0)) }
    if let tag { found.removeAll { $0["Tags"]?.array?.contains(tag) != true } }
    return choice.isEmpty ? sorted(found, by: "ID") : found
  }

  private static func service(
    _ record: JSONValue, fields: [String: String], adding more: [String: TemplateValue] = [:]
  ) -> TemplateValue {
    var result = more
    for (name, source) in fields { result[name] = TemplateValue(record[source] ?? .null) }
    result["Name"] = .string(record["ServiceName"]?.string ?? "")
    result["Tags"] = .strings((record["Tags"]?.array ?? []).compactMap(\.string).sorted())
    return .record(result, label: nil)
  }

  static func sorted(_ records: [JSONValue], by field: String) -> [JSONValue] {
    let key = { (record: JSONValue) -> String in record[field]?.string ?? "" }
    return records.sorted { key($0) < key($1) }
  }
}

extension TemplateRun {
  /// `text` is `path@namespace.region` or `service@region`. With `blocksIfEmpty`, an empty answer counts as missing.
  fileprivate mutating func lookUp(
    _ kind: TemplateQuery.Kind, _ text: String, choice: String = "", isPassingOnly: Bool = false,
    blocksIfEmpty: Bool = false
  ) throws(TemplateError) -> JSONValue {
    let inputs = try task()
    let parts = text.trimmed().split(separator: "@", maxSplits: 2, omittingEmptySubsequences: false).map(String.init)
    guard parts.count <= 2, text.utf8.count + choice.utf8.count <= TemplateQuery.byteCountMax else {
      throw TemplateError("invalid format")
    }
    // A trailing slash is kept in a list prefix, so that `app/` matches `app/x` but not `apple`.
    let name = kind == .variables ? String(parts[0].unicodeScalars.drop { $0 == "/" }) : parts[0].trimmed { $0 == "/" }
    var query = TemplateQuery(
      kind: kind, name: name, namespace: inputs.namespace, region: inputs.region,
      choice: choice)
    query.isPassingOnly = isPassingOnly
    var scope = parts.dropFirst().joined().split(separator: ".", maxSplits: 1).map(String.init)[...]
    if kind == .variable || kind == .variables, let namespace = scope.popFirst() { query.namespace = namespace }
    if let region = scope.first { query.region = region }
    return try lookUp(query, blocksIfEmpty: blocksIfEmpty)
  }

  fileprivate mutating func queryHost(_ query: TemplateQuery) throws(TemplateError) -> TemplateValue {
    guard query.name.utf8.count <= TemplateQuery.byteCountMax else { throw TemplateError("the argument is too long") }
    let answer = try lookUp(query, blocksIfEmpty: false)
    if let error = answer["Error"]?.string { throw TemplateError(error) }
    // The file may be the output of another template.
    let text = answer.string ?? ""
    return TemplateOutput.hasEscapes(text) ? TemplateValue(bytes: TemplateOutput.bytes(of: text)) : .string(text)
  }

  /// Records the query as a dependency and returns its result, or null if there is none yet. The template always waits
  /// for the first result; with `blocksIfEmpty`, it also waits while the result is null or an empty list.
  mutating func lookUp(_ query: TemplateQuery, blocksIfEmpty: Bool) throws(TemplateError) -> JSONValue {
    let inputs = try task()
    guard queries.contains(query) || queries.count < TemplateQuery.countMax else {
      throw TemplateError("more than \(TemplateQuery.countMax) variables and services")
    }
    queries.insert(query)
    let answer = inputs.answer(query)
    if answer.map({ blocksIfEmpty && ($0.isNull || $0.array?.isEmpty == true) }) ?? true {
      unansweredQueries.insert(query)
    }
    return answer ?? .null
  }
}
