import ACL
import Records

/// The rules of a policy as they were written, with short forms expanded. As a record it is Nomad's `RulesJSON`, which
/// repeats capabilities and keeps their order.
public struct PolicyDocument: Record, Sendable {
  var text = ""
  var namespaces: [Section] = []
  var nodePools: [Section] = []
  var hostVolumes: [Section] = []
  /// The blocks without a label.
  var areas: [PolicyBlock: Section] = [:]

  /// One block, whose policy and capabilities have been validated for its kind.
  struct Section: Record, Sendable {
    var kind = PolicyBlock.namespace
    var name = ""
    var policy = ""
    var capabilities: [String] = []
    var variables: Variables?

    mutating func declare(_ field: inout Fields) {
      if kind.capabilities != nil { field("Capabilities", &capabilities) }
      if kind == .path { return field("PathSpec", &name) }
      if kind.hasLabel { field("Name", &name) }
      field("Policy", &policy)
      if kind == .namespace { field("Variables", &variables) }
    }

    func rule<Granted>() -> PolicyRules.Rule<Granted> {
      let known = Dictionary(uniqueKeysWithValues: Granted.allCases.map { ($0.name, $0) })
      return PolicyRules.Rule(name, capabilities.compactMap { known[$0] })
    }
  }

  struct Variables: Record, Sendable {
    var paths: [Section] = []

    mutating func declare(_ field: inout Fields) { field("Paths", &paths) }
  }

  /// Grants nothing.
  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Agent", &areas[.agent])
    field.derived("ExtraKeysHCL", [String]())
    field("HostVolumes", &hostVolumes)
    field("Namespaces", &namespaces)
    field("Node", &areas[.node])
    field("NodePools", &nodePools)
    field("Operator", &areas[.operator])
    field("Plugin", &areas[.plugin])
    field("Quota", &areas[.quota])
    field("Raw", &text)
    field("Sentinel", &areas[.sentinel])
  }

  /// The rules that the policy grants.
  public var rules: PolicyRules {
    var rules = PolicyRules()
    rules.namespaces = namespaces.map { $0.rule() }
    rules.nodePools = nodePools.map { $0.rule() }
    rules.hostVolumes = hostVolumes.map { $0.rule() }
    for namespace in namespaces {
      rules.variables += (namespace.variables?.paths ?? []).map { .init(namespace: namespace.name, path: $0.rule()) }
    }
    rules.operatorCapabilities = areas[.operator]?.rule().capabilities ?? []
    let blocks: [(AccessArea, PolicyBlock)] = [
      (.agent, .agent), (.node, .node), (.operator, .operator), (.quota, .quota), (.plugin, .plugin),
    ]
    for (area, block) in blocks {
      switch areas[block]?.policy {
      case "deny": rules.levels[area] = .deny
      case "list": rules.levels[area] = .list
      case "read": rules.levels[area] = .read
      // Nomad accepts `write` for plugins, and it grants nothing.
      case "write" where area != .plugin: rules.levels[area] = .write
      default: break
      }
    }
    if rules.operatorCapabilities.contains(.deny) { rules.levels[.operator] = .deny }
    return rules
  }
}

extension Rights {
  /// The rights that a stored policy grants; nil if it cannot be parsed. A token with such a policy must get no rights
  /// at all, since the policy may deny what another grants.
  public init?(storedRules text: String) {
    guard let document = try? PolicyDocument(parsing: text, as: .stored) else { return nil }
    self.init(merging: [document.rules])
  }
}
