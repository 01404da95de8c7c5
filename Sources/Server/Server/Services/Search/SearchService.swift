import ACL
import Base
import JSON
import State
import Wire
import Workload

/// The `search` block of a server.
public struct FuzzySearchSettings: Sendable {
  /// `fuzzy_enabled`: whether `/v1/search/fuzzy` is served.
  public var isEnabled = true
  /// Per context.
  public var resultsMax = 20
  /// `min_term_length`: shorter terms are refused.
  public var lengthMin = 2
}

/// Finds objects by ID prefix or name substring. Scans each requested table.
struct SearchService {
  private static let maximumMatches = 20

  private enum Context: String, CaseIterable {
    case allocations = "allocs"
    case jobs, nodes
    case nodePools = "node_pools"
    case evaluations = "evals"
    case deployment, plugins, volumes
    case scalingPolicy = "scaling_policy"
    case variables = "vars"
    case namespaces
    case hostVolumes = "host_volumes"

    var foreignTables: ForeignTables {
      switch self {
      case .nodes, .nodePools, .namespaces: []
      case .allocations, .jobs, .evaluations, .deployment, .scalingPolicy, .hostVolumes: .allocations
      case .variables: .secrets
      case .plugins, .volumes: .other
      }
    }

    var hasUUIDs: Bool { [.allocations, .nodes, .evaluations, .deployment].contains(self) }

    /// Objects without names are matched by prefix even in a fuzzy search.
    var hasNames: Bool { ![.evaluations, .deployment, .volumes, .hostVolumes, .scalingPolicy].contains(self) }
  }

  private struct Match: Record {
    var position = 0
    var name = ""
    var scope: [String] = []

    mutating func declare(_ field: inout Fields) {
      field("ID", &name)
      field("Scope", &scope, .sparse)
    }
  }

  let query: StateQuery

  /// A search looks at everything, so any change ends a blocking one.
  static func search(_ query: StateQuery, _ reply: @escaping @Sendable (Self) throws -> EncodedFields) -> Reading {
    Reading(.jobs, index: max(1, query.state.lastIndex), isLong: query.state.hasMuchWork) {
      try reply(Self(query: query))
    }
  }

  func byPrefix() throws -> EncodedFields {
    var (matches, truncations) = (NameMap<[String]?>(), NameMap<Bool>())
    let isHexadecimal = query.options.prefix.allSatisfy { $0.isHexDigit || $0 == "-" }
    for context in try contexts() where isHexadecimal || !context.hasUUIDs {
      var ids: [String] = []
      forEach(in: context, withPrefix: query.options.prefix) { id, _, _ in
        if ids.count <= Self.maximumMatches { ids.append(id()) }
      }
      matches[context.rawValue] = .some(ids.isEmpty ? nil : Array(ids.prefix(Self.maximumMatches)))
      truncations[context.rawValue] = ids.count > Self.maximumMatches
    }
    return reply(matches, truncations)
  }

  func fuzzy() throws -> EncodedFields {
    let settings = query.configuration.search
    guard settings.isEnabled else { throw RequestError.refused("fuzzy search is not enabled") }
    let text = try query.decoded(as: SearchRequest.self).text.lowercased()
    guard text.utf8.count >= settings.lengthMin else {
      throw RequestError.refused(
        "fuzzy search query must be at least \(settings.lengthMin) characters, got \(text.utf8.count)")
    }
    var found: [String: [Match]] = [:]
    func best(of all: [Match]) -> [Match] { all.sorted { ($0.position, $0.name) < ($1.position, $1.name) } }
    func consider(_ kind: String, _ name: String, _ scope: @autoclosure () -> [String]) {
      guard let position = name.position(ofLowercased: text) else { return }
      found[kind, default: []].append(Match(position: position, name: name, scope: scope()))
      // One more than is shown stays, to tell that there are more.
      if found[kind, default: []].count / 2 > max(512, settings.resultsMax) {
        found[kind] = Array(best(of: found[kind] ?? []).prefix(settings.resultsMax + 1))
      }
    }
    var (matches, truncations) = (NameMap<[Match]>(), NameMap<Bool>())
    for context in try contexts() {
      let (kind, hasNames) = (context.rawValue, context.hasNames)
      truncations[kind] = false
      if !hasNames { found[kind] = [] }
      forEach(in: context, withPrefix: hasNames ? "" : text) { id, name, namespace in
        guard hasNames else { return consider(kind, id(), []) }
        consider(kind, name, context == .namespaces ? [] : [namespace, id()].compactMap { $0 })
      }
      if context == .jobs { forEachJobComponent { consider($0, $1, $2) } }
    }
    for (kind, all) in found {
      matches[kind] = Array(best(of: all).prefix(settings.resultsMax))
      if all.count > settings.resultsMax { truncations[kind] = true }
    }
    return reply(matches, truncations)
  }

  private func reply(_ matches: NameMap<some WireValue>, _ truncations: NameMap<Bool>) -> EncodedFields {
    var reply = EncodedFields("Matches", matches, .neverNil)
    reply.append("Truncations", truncations, .neverNil)
    return reply
  }

  private func contexts() throws -> [Context] {
    let name = try query.decoded(as: SearchRequest.self).context
    let contexts = Context.allCases.filter { name == "all" || name == $0.rawValue }
    if contexts.isEmpty {
      let names = Context.allCases.map(\.rawValue).joined(separator: " ")
      throw RequestError.refused("context must be one of [\(names)] or 'all' for all contexts; got \(name.quoted)")
    }
    let allowed = contexts.filter(isAllowed)
    guard name == "all" || !allowed.isEmpty else {
      let right = "the right to list \(name) in the namespace \(Denial.quote(query.namespace))"
      throw RequestError.forbidden(query.caller.denial(lacking: right))
    }
    for context in allowed { try query.require(context.foreignTables) }
    return allowed
  }

  /// Whether the caller may see anything of this kind. Each match is checked as well.
  private func isAllowed(_ context: Context) -> Bool {
    let (rights, namespace) = (query.caller.rights, query.namespace)
    return switch context {
    case .allocations, .jobs, .evaluations, .deployment: rights.allows(.readJob, in: namespace)
    case .scalingPolicy: query.caller.may(RPCMethod.scalingListPolicies.permission, on: .init(namespace: namespace))
    case .nodes: rights.allows(.read, on: .node)
    case .nodePools: rights.allowsSearchingNodePools
    case .namespaces: rights.allowsSeeing(namespace: "*")
    case .variables: rights.allowsSearchingVariables(in: namespace)
    case .plugins: rights.allows(.list, on: .plugin)
    case .volumes: query.caller.may(RPCMethod.csiVolumeList.permission, on: .init(namespace: namespace))
    case .hostVolumes: rights.allows(.hostVolumeRead, in: namespace)
    }
  }

  /// Visits what the caller may see, and whose ID has this prefix. Writing an ID takes time, so that is left to `take`.
  private func forEach(
    in context: Context, withPrefix prefix: String,
    _ take: (_ id: () -> String, _ name: String, _ namespace: String?) -> Void
  ) {
    let state = query.state
    var shows = NamespaceCheck(query)
    func body(_ id: String, _ name: String, _ namespace: String?) {
      if id.hasPrefix(prefix) { take({ id }, name, namespace) }
    }
    func visit(_ id: String, _ name: String, _ namespace: String) {
      if shows(namespace) { body(id, name, namespace) }
    }
    switch context {
    case .allocations:
      state.forEachAllocation(withPrefix: prefix) { _, one in
        if shows(one.jobKey.namespace) { take({ "\(one.id)" }, one.name, one.jobKey.namespace) }
        return true
      }
    case .evaluations:
      state.forEachEvaluation(withPrefix: prefix) { _, one in
        if shows(one.jobKey.namespace) { take({ "\(one.id)" }, "", one.jobKey.namespace) }
        return true
      }
    case .jobs: state.forEachJob { visit($0.key.id, $0.name, $0.key.namespace) }
    case .deployment: state.forEachDeployment { visit("\($0.id)", "", $0.jobKey.namespace) }
    case .variables:
      for one in VariableService(query: query).listable { body(one.key.name, one.key.name, one.key.namespace) }
    case .nodes: state.forEachNode { body("\($0.id)", $0.name, nil) }
    case .nodePools:
      for one in state.nodePools where query.caller.rights.allows(.read, nodePool: one.name) {
        body(one.name, one.name, nil)
      }
    case .namespaces:
      for one in state.namespaces where query.caller.rights.allowsSeeing(namespace: one.name) {
        body(one.name, one.name, nil)
      }
    case .scalingPolicy:
      let scaling = ScalingService(query: query)
      for policy in scaling.policies(where: scaling.isListed) { body(policy.id, "", nil) }
    case .hostVolumes:
      for one in state.hostVolumes where query.shows(one.site.namespace, to: .hostVolumeRead) {
        body(one.site.id, "", nil)
      }
    // `contexts` has verified that the region has none.
    case .plugins, .volumes: break
    }
  }

  private func forEachJobComponent(_ body: (_ kind: String, _ name: String, _ scope: [String]) -> Void) {
    /// Reports a group or task and its services, and returns the scope of what is inside it.
    func visit(_ kind: String, _ name: String, _ services: [ServiceBlock], _ scope: [String]) -> [String] {
      body(kind, name, scope)
      for service in services { body("services", service.name, scope + [name]) }
      return scope + [name]
    }
    var jobs: [Job] = []
    query.state.forEachJob { if query.shows($0.key.namespace) { jobs.append($0) } }
    for job in jobs {
      for group in job.groups {
        let groupScope = visit("groups", group.name, group.services, [job.key.namespace, job.key.id])
        for task in group.tasks {
          let scope = visit("tasks", task.name, task.services, groupScope)
          for (kind, setting) in [("images", "image"), ("commands", "command"), ("classes", "class")] {
            if let value = task.config[setting]?.string { body(kind, value, scope) }
          }
        }
      }
    }
  }
}

extension String {
  /// The byte at which `part` first occurs in this text, once that is in lower case.
  fileprivate func position(ofLowercased part: String) -> Int? {
    let isLowercased = utf8.allSatisfy { $0 < 0x41 || 0x5A < $0 && $0 < 0x80 }
    return (isLowercased ? self : lowercased()).withBytes { $0.firstOffset(of: part) }
  }
}
