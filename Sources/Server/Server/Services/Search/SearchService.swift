import ACL
import Base
import JSON
import State
import Wire
import Workload

/// The `search` block of a server. The defaults are those observed with Nomad 1.11.3.
public struct FuzzySearchSettings: Sendable {
  /// `fuzzy_enabled`: whether `/v1/search/fuzzy` is served.
  public var isEnabled = true
  /// `limit_results`: the most results for each context.
  public var resultsMax = 100
  /// `limit_query`: how many objects of each context a search examines.
  public var objectsMax = 20
  /// `min_term_length`: shorter terms are refused.
  public var lengthMin = 2
}

/// Finds objects by ID prefix or name substring. A prefix is looked up, and a substring needs a scan, which
/// `limit_query` bounds.
struct SearchService {
  private static let matchesMax = 20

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

    var unsupportedTables: UnsupportedTables {
      switch self {
      case .nodes, .nodePools, .namespaces: []
      case .allocations, .jobs, .evaluations, .deployment, .scalingPolicy, .hostVolumes: .allocations
      case .variables: .secrets
      case .plugins, .volumes: .allocations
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

  /// Serves a prefix or fuzzy search. It reads many tables, so it reports the index of the whole state.
  static func search(_ query: StateQuery, isFuzzy: Bool) -> PreparedRead {
    // The query is woken by changes to jobs, evaluations and allocations.
    PreparedRead(.jobs, index: max(1, query.state.lastIndex), isLong: isLong(query, isFuzzy: isFuzzy)) {
      try isFuzzy ? Self(query: query).fuzzy() : Self(query: query).byPrefix()
    }
  }

  /// Whether the search must run off the event loop. A search that skips no records is short, since it stops at its
  /// limits.
  private static func isLong(_ query: StateQuery, isFuzzy: Bool) -> Bool {
    let state = query.state
    let skipsNothing =
      query.caller.rights.isManagement && query.showsEveryNamespace()
      && state.jobsWithScalingPolicies.count <= LongList.length
      && query.options.prefix.utf8.allSatisfy { $0 < 0x7F }
    guard skipsNothing else { return state.isSlowToScan || query.isLong(reading: .variables) }
    guard isFuzzy else { return false }
    let limit = query.configuration.search.objectsMax
    guard limit <= LongList.length else { return state.isSlowToScan }
    let jobs = state.jobs(in: query.namespace, narrowedTo: "")
    return jobs.indices.prefix(limit).reduce(0) { $0 + jobs.read(at: $1) { $0.byteCount } } > LongList.jobBytes
  }

  func byPrefix() throws -> EncodedFields {
    var matches = NameMap<[String]?>()
    var truncations = NameMap<Bool>()
    let isHexadecimal = query.options.prefix.allSatisfy { $0.isHexDigit || $0 == "-" }
    let request = try query.decoded(as: SearchRequest.self)
    for context in try contexts(named: request.context) where isHexadecimal || !context.hasUUIDs {
      var ids: [String] = []
      forEach(in: context, withPrefix: query.options.prefix) { id, _, _ in
        ids.append(id())
        return ids.count <= Self.matchesMax
      }
      // `.some` keeps the key, so that a context without matches is encoded as nil.
      matches[context.rawValue] = .some(ids.isEmpty ? nil : Array(ids.prefix(Self.matchesMax)))
      truncations[context.rawValue] = ids.count > Self.matchesMax
    }
    return reply(matches, truncations)
  }

  func fuzzy() throws -> EncodedFields {
    let settings = query.configuration.search
    guard settings.isEnabled else { throw RequestError.refused("fuzzy search is not enabled") }
    let request = try query.decoded(as: SearchRequest.self)
    let text = request.text.lowercased()
    guard text.utf8.count >= settings.lengthMin else {
      throw RequestError.refused(
        "fuzzy search query must be at least \(settings.lengthMin) characters, got \(text.utf8.count)")
    }
    // A comparison can take the length of the term times that of a command, which may have megabytes.
    try RequestError.checkSize(text.utf8.count, of: "the text of a fuzzy search", limit: 1024)
    let term = SearchTerm(lowercased: text)
    var found = NameMap<[Match]>()
    func best(of all: [Match]) -> [Match] {
      all.sorted { $0.position != $1.position ? $0.position < $1.position : $0.name < $1.name }
    }
    func consider(_ kind: String, _ name: String, _ scope: @autoclosure () -> [String]) {
      guard let position = term.position(in: name) else { return }
      found[kind, default: []].append(Match(position: position, name: name, scope: scope()))
      // Keep one match beyond the limit, to detect that the result is truncated.
      if found[kind, default: []].count / 2 > max(512, settings.resultsMax) {
        found[kind] = Array(best(of: found[kind] ?? []).prefix(settings.resultsMax + 1))
      }
    }
    var matches = NameMap<[Match]>()
    var truncations = NameMap<Bool>()
    for context in try contexts(named: request.context) {
      let kind = context.rawValue
      let hasNames = context.hasNames
      truncations[kind] = false
      if !hasNames { found[kind] = [] }
      // Only objects that the caller may see count, so that the limit reveals nothing about the rest.
      var left = hasNames ? settings.objectsMax : max(settings.objectsMax, Self.matchesMax)
      forEach(in: context, withPrefix: hasNames ? "" : text) { id, name, namespace in
        guard left > 0 else {
          truncations[kind] = true
          return false
        }
        left -= 1
        switch (context, namespace) {
        case _ where !hasNames: consider(kind, id(), [])
        case (.jobs, _): break  // A job's name is one of its components.
        case (.namespaces, _): consider(kind, name(), [])
        case (_, let namespace?): consider(kind, name(), [namespace, id()])
        case (_, nil): consider(kind, name(), [id()])
        }
        return true
      } thenInside: { job in
        let components = job.components
        guard term.mayOccur(in: components.text) else { return }
        for part in components.all { consider(part.kind, part.name, [job.key.namespace, job.key.id] + part.scope) }
      }
    }
    for (kind, all) in found {
      matches[kind] = Array(best(of: all).prefix(settings.resultsMax))
      if all.count > settings.resultsMax { truncations[kind] = true }
    }
    return reply(matches, truncations)
  }

  private func reply(_ matches: NameMap<some WireValue>, _ truncations: NameMap<Bool>) -> EncodedFields {
    EncodedFields { field in
      field.derived(ReplyField.matches.name, matches, .neverNil)
      field.derived(ReplyField.truncations.name, truncations, .neverNil)
    }
  }

  private func contexts(named name: String) throws -> [Context] {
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
    for context in allowed { try query.require(context.unsupportedTables) }
    return allowed
  }

  /// Whether the caller may see anything of this kind. Each match is checked as well.
  private func isAllowed(_ context: Context) -> Bool {
    let rights = query.caller.rights
    let namespace = query.namespace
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

  /// Visits the objects that the caller may see and whose IDs have this prefix, while `take` returns true. Formatting
  /// an ID or a name takes time, so that is left to `take`. `open` gets each job for which `take` has returned true.
  private func forEach(
    in context: Context, withPrefix prefix: String,
    while take: (_ id: () -> String, _ name: () -> String, _ namespace: String?) -> Bool,
    thenInside open: (JobSpecification) -> Void = { _ in }
  ) {
    let rights = query.caller.rights
    var shows = NamespaceCheck(query)
    func visit<Record>(_ list: RecordList<Record>, while body: (Record) -> Bool) {
      for position in list.indices where !list.read(at: position, body) { return }
    }
    func visit(names: [String]) {
      for name in names where name.hasPrefix(prefix) && !take({ name }, { name }, nil) { return }
    }
    switch context {
    case .allocations:
      visit(query.state.allocations(idPrefix: prefix, in: query.namespace)) { one in
        let namespace = one.jobKey.namespace
        return !shows(namespace) || take({ one.id.description }, { one.name }, namespace)
      }
    case .evaluations:
      visit(query.state.evaluations(idPrefix: prefix, in: query.namespace)) { one in
        !shows(one.jobKey.namespace) || take({ one.id.description }, { "" }, one.jobKey.namespace)
      }
    case .deployment:
      visit(query.state.deployments(idPrefix: prefix, in: query.namespace)) { one in
        !shows(one.jobKey.namespace) || take({ one.id.description }, { "" }, one.jobKey.namespace)
      }
    case .jobs:
      visit(query.state.jobs(in: query.namespace, narrowedTo: prefix)) { one in
        let job = one.specification
        let key = job.key
        guard prefix.isEmpty || key.id.hasPrefix(prefix), shows(key.namespace) else { return true }
        guard take({ key.id }, { "" }, key.namespace) else { return false }
        open(job)
        return true
      }
    case .variables:
      visit(query.state.variables(in: query.namespace, narrowedTo: prefix)) { one in
        let key = one.key
        guard prefix.isEmpty || key.name.hasPrefix(prefix), query.caller.may(.list, onVariable: key) else {
          return true
        }
        return take({ key.name }, { key.name }, key.namespace)
      }
    case .nodes: visit(query.state.nodes(idPrefix: prefix)) { one in take({ one.id.description }, { one.name }, nil) }
    case .nodePools: visit(names: query.state.nodePools.map(\.name).filter { rights.allows(.read, nodePool: $0) })
    case .namespaces: visit(names: query.state.namespaces.map(\.name).filter { rights.allowsSeeing(namespace: $0) })
    case .scalingPolicy:
      let scaling = ScalingService(query: query)
      query.state.forEachScalingPolicy(idPrefix: prefix) { id, job in
        !scaling.isListed(job) || take({ id }, { id }, nil)
      }
    case .hostVolumes:
      let volumes = query.state.hostVolumes.filter { query.shows($0.config.namespace, to: .hostVolumeRead) }
      visit(names: volumes.map(\.config.id))
    case .plugins: visit(names: query.state.csi.pluginIDs)
    case .volumes: visit(names: CSIReads.visibleVolumes(query).map { $0.key.name })
    }
  }
}
