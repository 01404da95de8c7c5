/// The rules of one policy, with short forms such as `policy = "read"` expanded into capabilities.
public struct PolicyRules: Hashable, Sendable {
  /// The `namespace` blocks.
  public var namespaces: [Rule<NamespaceCapability>] = []
  /// The `variables` blocks of the namespace rules.
  public var variables: [VariableRule] = []
  /// The `node_pool` blocks.
  public var nodePools: [Rule<NodePoolCapability>] = []
  /// The `host_volume` blocks.
  public var hostVolumes: [Rule<HostVolumeCapability>] = []
  /// The blocks `agent`, `node`, `operator`, `quota` and `plugin`.
  public var levels: [AccessArea: AccessLevel] = [:]
  /// What the `operator` block grants.
  public var operatorCapabilities: [OperatorCapability] = []

  /// Rules that grant nothing but `levels`.
  public init(levels: [AccessArea: AccessLevel] = [:]) { self.levels = levels }

  /// A block with a label, such as `namespace "dev-*" { ... }`.
  public struct Rule<Granted: Capability>: Hashable, Sendable {
    /// A name, or a pattern in which `*` stands for any text.
    public var name: String
    /// The capabilities on the names that the label matches.
    public var capabilities: [Granted]

    public init(_ name: String, _ capabilities: [Granted]) {
      self.name = name
      self.capabilities = capabilities
    }
  }

  /// A `path` block. Both names may be patterns.
  public struct VariableRule: Hashable, Sendable {
    /// The label of the enclosing `namespace` block.
    public var namespace: String
    /// The pattern of paths, with its capabilities.
    public var path: Rule<VariableCapability>

    public init(namespace: String, path: Rule<VariableCapability>) {
      self.namespace = namespace
      self.path = path
    }
  }
}
