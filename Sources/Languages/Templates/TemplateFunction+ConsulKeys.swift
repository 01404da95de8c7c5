import Base
import JSON

/// Functions that read Consul's key-value store.
extension TemplateFunction {
  static let consulKeys: Table = [
    "key": strings(1) { given, run throws(TemplateError) in try key(given[0], blocksIfEmpty: true, &run) ?? .string("")
    },
    "keyExists": strings(1) { given, run throws(TemplateError) in
      .bool(try key(given[0], blocksIfEmpty: false, &run) != nil)
    },
    "keyOrDefault": strings(2) { given, run throws(TemplateError) in
      let value = try key(given[0], blocksIfEmpty: false, &run) ?? .string("")
      return value.isTrue ? value : .string(given[1])
    },
    "ls": pairs(isDeep: false, blocksIfEmpty: false), "safeLs": pairs(isDeep: false, blocksIfEmpty: true),
    "tree": pairs(isDeep: true, blocksIfEmpty: false), "safeTree": pairs(isDeep: true, blocksIfEmpty: true),
    "explode": Self(1) { given, run throws(TemplateError) in
      var map: [String: TemplateValue] = [:]
      for pair in try given[0].list() { map[try pair.field("Key").text] = try pair.field("Value") }
      return try named("explodeMap").body([.map(map)], &run)
    },
    "byKey": Self(1) { given, _ throws(TemplateError) in
      var groups: [String: [String: TemplateValue]] = [:]
      for pair in try given[0].list() {
        let parts = try pair.field("Key").text.split(separator: "/", maxSplits: 1).map(String.init)
        guard parts.count == 2, case .record(var fields, _) = pair else { continue }
        fields["Key"] = .string(parts[1])
        groups[parts[0], default: [:]][parts[1]] = .record(fields, label: nil)
      }
      return .map(groups.mapValues { .map($0) })
    },
  ]

  private static func key(_ text: String, blocksIfEmpty: Bool, _ run: inout TemplateRun) throws(TemplateError)
    -> TemplateValue?
  {
    guard !text.isEmpty else { return nil }
    let name = try ConsulName(text)
    let answer = try run.lookUp(
      name.query("kv/", label: blocksIfEmpty ? "kv.block" : "kv.get"), blocksIfEmpty: blocksIfEmpty)
    guard let pair = answer.array?.first else { return nil }
    return try value(of: pair, &run)
  }

  private static func value(of pair: JSONValue, _ run: inout TemplateRun) throws(TemplateError) -> TemplateValue {
    let text = pair["Value"]?.string ?? ""
    try run.charge(text.utf8.count)
    return TemplateValue(bytes: try decodedBytes(text))
  }

  private static func pairs(isDeep: Bool, blocksIfEmpty: Bool) -> Self {
    strings(1) { given, run throws(TemplateError) in
      guard !given[0].isEmpty else { return .list([]) }
      var name = try ConsulName(given[0])
      name.parameters.append("recurse")
      let all = try run.lookUp(name.query("kv/", label: "kv.list"), blocksIfEmpty: blocksIfEmpty).array ?? []
      try run.charge(TemplateRun.stepCost, times: all.count)
      var list: [TemplateValue] = []
      for pair in sorted(all, by: "Key") {
        let path = pair["Key"]?.string ?? ""
        let key = String(path.dropFirst(name.name.count).drop { $0 == "/" })
        guard !key.isEmpty, !key.hasSuffix("/"), isDeep || !key.contains("/") else { continue }
        var fields = members(["CreateIndex", "ModifyIndex", "LockIndex", "Flags"], of: pair)
        fields["Session"] = .string(pair["Session"]?.string ?? "")
        fields["Path"] = .string(path)
        fields["Key"] = .string(key)
        fields["Value"] = try value(of: pair, &run)
        list.append(.record(fields, label: nil))
      }
      return .list(list)
    }
  }
}

/// The argument of a Consul function: `name?key=value@datacenter~near`.
struct ConsulName {
  /// The argument as task events show it.
  var text: String
  var name: String
  var parameters: [String]
  /// The node by whose distance Consul sorts the answer, or `_agent` for its own.
  private(set) var near: String?

  /// A template must not pass other parameters, such as `token`.
  private static let scopeKeys = ["ns", "partition", "peer", "sameness-group"]

  /// Unless the answer `isSortable`, a `~` is part of the name.
  init(_ argument: String, isSortable: Bool = false) throws(TemplateError) {
    text = String(argument.drop { $0 == "/" })
    guard text.utf8.count <= TemplateQuery.byteCountMax else { throw TemplateError("invalid format") }
    name = text
    parameters = []
    if isSortable { near = try takeSuffix(after: "~") }
    if let datacenter = try takeSuffix(after: "@") { parameters.append("dc=" + datacenter.percentEncoded()) }
    for pair in try takeSuffix(after: "?")?.split(separator: "&") ?? [] {
      let parts = pair.split(separator: "=").map(String.init)
      guard parts.count == 2, Self.scopeKeys.contains(parts[0]) else {
        throw TemplateError("invalid query parameter; use " + Self.scopeKeys.joined(separator: ", "))
      }
      parameters.append(parts[0] + "=" + parts[1].percentEncoded())
    }
  }

  private mutating func takeSuffix(after mark: Character) throws(TemplateError) -> String? {
    let parts = name.split(separator: mark, maxSplits: 2, omittingEmptySubsequences: false).map(String.init)
    guard parts.count <= 2 else { throw TemplateError("invalid format") }
    name = parts[0]
    return parts.dropFirst().first
  }

  func query(_ path: String, label: String) throws(TemplateError) -> TemplateQuery {
    let encoded = name.percentEncoded(isPath: true)
    // The request may carry the agent's token, so it must not reach other endpoints.
    guard !encoded.split(separator: "/").contains("..") else { throw TemplateError("invalid format") }
    let parameters = parameters + (near.map { ["near=" + $0.percentEncoded()] } ?? [])
    var query = TemplateQuery(.consul, "\(path)\(encoded)?\(parameters.joined(separator: "&"))")
    query.label = text.isEmpty ? label : "\(label)(\(text))"
    return query
  }
}
