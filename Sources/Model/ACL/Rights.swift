/// What a caller may do: all of its policies together. Each policy is compiled once and shared, and they are merged at
/// each check, so there is no merged form that could go stale.
///
/// A name is governed by the rule of exactly that name or, if there is none, by the closest glob. Rules of the same
/// name are merged, and a `deny` among them overrides the rest. Where a namespace is asked for, `*` means "in at least
/// one"; the caller then filters its results by their own namespaces.
public struct Rights: Sendable {
  /// Allows nothing.
  public static let none = Rights(uniting: [])
  /// Allows everything.
  public static let management = Rights(tables: [], isManagement: true, task: nil)

  private let tables: [Tables]
  /// Whether this is a management token, which some operations demand.
  public let isManagement: Bool
  /// Whether the caller is a tenant, or a tenant's task, who learns nothing of other namespaces by implied rights.
  public var isTenant = false
  private let task: TaskScope?

  private final class Tables: Sendable {
    let namespaces: RuleTable<NamespaceCapability>
    /// By `variableKey`: a glob is matched against namespace and path together.
    let variables: RuleTable<VariableCapability>
    /// The capabilities that the rules for variables grant anywhere in a namespace.
    let variableNamespaces: [RuleTable<VariableCapability>]
    /// The `path` rules by the label of their `namespace` block.
    let variablePaths: [String: RuleTable<VariableCapability>]
    let deniesSomeVariable: Bool
    let nodePools: RuleTable<NodePoolCapability>
    let hostVolumes: RuleTable<HostVolumeCapability>
    /// By the raw value of `AccessArea`.
    let levels: [AccessLevel]
    let operations: CapabilitySet<OperatorCapability>

    init(_ policies: [PolicyRules]) {
      let paths = policies.flatMap(\.variables)
      namespaces = RuleTable(policies.flatMap(\.namespaces))
      variables = RuleTable(paths.map { .init(variableKey($0.namespace, $0.path.name), $0.path.capabilities) })
      variableNamespaces = paths.map { RuleTable([.init($0.namespace, $0.path.capabilities)]) }
      variablePaths = Dictionary(grouping: paths, by: \.namespace).mapValues { RuleTable($0.map(\.path)) }
      deniesSomeVariable = paths.contains { $0.path.capabilities.contains(.deny) }
      nodePools = RuleTable(policies.flatMap(\.nodePools))
      hostVolumes = RuleTable(policies.flatMap(\.hostVolumes))
      levels = AccessArea.allCases.map { area in policies.compactMap { $0.levels[area] }.max() ?? .none }
      operations = CapabilitySet(policies.flatMap(\.operatorCapabilities))
    }
  }

  /// The rights of a token with these policies. Their order does not matter.
  public init(merging policies: [PolicyRules]) {
    self.init(tables: [Tables(policies)], isManagement: false, task: nil)
  }

  /// The rights of a token that has the policies of all of `parts`. Compiles nothing.
  public init(uniting parts: [Rights]) {
    self.init(tables: parts.flatMap(\.tables), isManagement: parts.contains(where: \.isManagement), task: nil)
  }

  private init(tables: [Tables], isManagement: Bool, task: TaskScope?) {
    self.tables = tables
    self.isManagement = isManagement
    self.task = task
  }

  /// These rights, plus read access to the variables of `task`.
  public func including(variablesOf task: TaskScope) -> Rights {
    Rights(tables: tables, isManagement: isManagement, task: task)
  }

  // MARK: Namespaces

  /// Whether `capability` is granted in `namespace`, which need not exist.
  public func allows(_ capability: NamespaceCapability, in namespace: String) -> Bool {
    allows(anyOf: [capability], in: namespace)
  }

  /// Whether at least one of `capabilities` is granted in `namespace`.
  public func allows(anyOf capabilities: CapabilitySet<NamespaceCapability>, in namespace: String) -> Bool {
    if isManagement { return true }
    if namespace == "*" { return RuleTable.allowSomewhere(capabilities, by: tables.map(\.namespaces)) }
    return RuleTable.granted(for: namespace, by: tables.lazy.map(\.namespaces)).allowAny(of: capabilities)
  }

  /// Whether the caller may know of `namespace`: something is granted there.
  public func allowsSeeing(namespace: String) -> Bool { allows(anyOf: Self.anyCapability, in: namespace) }

  /// Whether the caller may know of all namespaces. No rule but `*` matches the name that is tried.
  public var seesAllNamespaces: Bool { allowsSeeing(namespace: ".") }

  /// Whether the caller may submit jobs in `namespace`, and not in all.
  public func makesTenant(of namespace: String) -> Bool {
    let running: CapabilitySet<NamespaceCapability> = [.submitJob, .registerJob]
    return allows(anyOf: running, in: namespace) && !allows(anyOf: running, in: ".")
  }

  private static let anyCapability = CapabilitySet<NamespaceCapability>.all

  // MARK: Variables

  /// Whether `capability` is granted on the variable at `path`. A task's own paths come after an exact rule and before
  /// the globs.
  public func allows(_ capability: VariableCapability, variable path: String, in namespace: String) -> Bool {
    if isManagement { return true }
    let key = variableKey(namespace, path)
    if let task, task.owns(variable: path, in: namespace),
      RuleTable.granted(exactly: key, by: tables.lazy.map(\.variables)) == nil
    {
      return capability == .read || capability == .list
    }
    return RuleTable.granted(for: key, by: tables.lazy.map(\.variables)).allowAny(of: [capability])
      && !closestNamespaceDenies(capability, variable: path, in: namespace)
  }

  /// Whether the closest `namespace` block that either grants `capability` on the path or denies the path denies it.
  /// Without this check, a long path under `namespace "*"` would outweigh a `deny` in the namespace's own block.
  private func closestNamespaceDenies(_ capability: VariableCapability, variable path: String, in namespace: String)
    -> Bool
  {
    guard tables.contains(where: \.deniesSomeVariable) else { return false }
    var decisions: [PolicyRules.Rule<VariableCapability>] = []
    for label in Set(tables.flatMap(\.variablePaths.keys)) where label == namespace || label.contains("*") {
      let granted = RuleTable.granted(for: path, by: tables.compactMap { $0.variablePaths[label] })
      if granted.contains(.deny) || granted.contains(capability) { decisions.append(.init(label, granted.elements)) }
    }
    return RuleTable.granted(for: namespace, by: [RuleTable(decisions)]).contains(.deny)
  }

  /// Whether anything may be granted on a variable of `namespace`, so that a search there is worth making. Each result
  /// must still be checked.
  public func allowsSearchingVariables(in namespace: String) -> Bool {
    if isManagement { return true }
    if namespace == "*" { return task != nil || RuleTable.allowSomewhere(.all, by: tables.map(\.variables)) }
    return task?.namespace == namespace || allowsSomeVariable(anyOf: .all, in: namespace)
  }

  /// Whether a policy grants one of `capabilities` on some path of `namespace`.
  public func allowsSomeVariable(anyOf capabilities: CapabilitySet<VariableCapability>, in namespace: String) -> Bool {
    isManagement
      || tables.lazy.flatMap(\.variableNamespaces).contains {
        RuleTable.granted(for: namespace, by: [$0]).allowAny(of: capabilities)
      }
  }

  // MARK: Node pools and host volumes

  /// Whether `capability` is granted on the node pool of that name.
  public func allows(_ capability: NodePoolCapability, nodePool name: String) -> Bool {
    isManagement || RuleTable.granted(for: name, by: tables.lazy.map(\.nodePools)).allowAny(of: [capability])
  }

  /// Whether anything is granted on any node pool, so that a search is worth making.
  public var allowsSearchingNodePools: Bool {
    isManagement || RuleTable.allowSomewhere(.all, by: tables.map(\.nodePools))
  }

  /// Whether a job may mount the host volume of that name. Read-write access includes read-only mounts.
  public func allowsMounting(hostVolume name: String, readOnly: Bool) -> Bool {
    let sufficient: CapabilitySet<HostVolumeCapability> =
      readOnly ? [.mountReadonly, .mountReadwrite] : [.mountReadwrite]
    return isManagement || RuleTable.granted(for: name, by: tables.lazy.map(\.hostVolumes)).allowAny(of: sufficient)
  }

  // MARK: The cluster

  /// Whether at least `level`, which is `list`, `read` or `write`, is granted on `area`.
  public func allows(_ level: AccessLevel, on area: AccessArea) -> Bool {
    let granted = tables.lazy.map { $0.levels[Int(area.rawValue)] }.max() ?? .none
    return isManagement || (granted != .deny && granted != .none && granted >= level)
  }

  /// Whether an `operator` block grants `capability`, by name or through its level.
  public func allows(operation capability: OperatorCapability) -> Bool {
    let granted = tables.reduce(into: CapabilitySet<OperatorCapability>([])) { $0.formUnion($1.operations) }
    return isManagement || granted.allowAny(of: [capability])
  }
}

private func variableKey(_ namespace: String, _ path: String) -> String { namespace + "\0" + path }
