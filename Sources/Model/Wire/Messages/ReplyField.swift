import Base

/// A top-level field of an RPC's reply. The handler that writes the field and the code that reads it both name it
/// through this type, so they cannot disagree.
///
/// Unlike `RequestField` this type does not specify the value's type: most readers convert the bytes without decoding
/// them, and the others decode a smaller record than was written.
public struct ReplyField: Sendable {
  /// The key on the wire.
  public let name: StaticString

  public init(name: StaticString) { self.name = name }

  /// The token that a login has made.
  public static let aclToken = Self(name: "ACLToken")
  /// The actions that a job's tasks declare.
  public static let actions = Self(name: "Actions")
  /// One whole allocation.
  public static let alloc = Self(name: "Alloc")
  /// A list of allocation stubs.
  public static let allocations = Self(name: "Allocations")
  /// Whole allocations, or for a client's poll their indexes by ID.
  public static let allocs = Self(name: "Allocs")
  /// The server's version.
  public static let build = Self(name: "Build")
  /// The claims of task groups on host volumes.
  public static let claims = Self(name: "Claims")
  /// The stored variable that has made a check-and-set fail.
  public static let conflict = Self(name: "Conflict")
  /// One variable, or the metadata of several.
  public static let data = Self(name: "Data")
  /// One deployment; nil if there is none.
  public static let deployment = Self(name: "Deployment")
  /// A list of whole deployments.
  public static let deployments = Self(name: "Deployments")
  /// One evaluation; nil if there is none.
  public static let eval = Self(name: "Eval")
  /// A list of whole evaluations.
  public static let evaluations = Self(name: "Evaluations")
  /// The entries of a directory in an allocation.
  public static let files = Self(name: "Files")
  /// A host's current usage.
  public static let hostStats = Self(name: "HostStats")
  /// The caller that a token stands for.
  public static let identity = Self(name: "Identity")
  /// The metadata of a file in an allocation.
  public static let info = Self(name: "Info")
  /// One whole job.
  public static let job = Self(name: "Job")
  /// A list of job stubs or job statuses.
  public static let jobs = Self(name: "Jobs")
  /// The counts and scaling events of a job's groups.
  public static let jobScaleStatus = Self(name: "JobScaleStatus")
  /// The counts of a job's allocations by group and status.
  public static let jobSummary = Self(name: "JobSummary")
  /// One root key, or its metadata.
  public static let key = Self(name: "Key")
  /// The metadata of the root keys.
  public static let keys = Self(name: "Keys")
  /// The results of a search, by context.
  public static let matches = Self(name: "Matches")
  /// The servers that gossip knows.
  public static let members = Self(name: "Members")
  /// One namespace; nil if there is none.
  public static let namespace = Self(name: "Namespace")
  /// A list of namespaces, or a map of them by name.
  public static let namespaces = Self(name: "Namespaces")
  /// One node, without its secret.
  public static let node = Self(name: "Node")
  /// One node pool; nil if there is none.
  public static let nodePool = Self(name: "NodePool")
  /// A list of whole node pools.
  public static let nodePools = Self(name: "NodePools")
  /// A list of node stubs.
  public static let nodes = Self(name: "Nodes")
  /// The OpenID discovery document; nil without an issuer.
  public static let oidcDiscovery = Self(name: "OIDCDiscovery")
  /// The variable that a write has stored.
  public static let output = Self(name: "Output")
  /// The state of the region for the web UI.
  public static let overview = Self(name: "Overview")
  /// The plan for restarting a job.
  public static let plan = Self(name: "Plan")
  /// One CSI plugin.
  public static let plugin = Self(name: "Plugin")
  /// A list of CSI plugins.
  public static let plugins = Self(name: "Plugins")
  /// A list of scaling policy stubs.
  public static let policies = Self(name: "Policies")
  /// One scaling policy.
  public static let policy = Self(name: "Policy")
  /// The keys that verify workload identities.
  public static let publicKeys = Self(name: "PublicKeys")
  /// The latest results of an allocation's checks.
  public static let results = Self(name: "Results")
  /// Service registrations, or their names and tags by namespace.
  public static let services = Self(name: "Services")
  /// An allocation's current usage.
  public static let stats = Self(name: "Stats")
  /// The source text of a job's version.
  public static let submission = Self(name: "Submission")
  /// One ACL token.
  public static let token = Self(name: "Token")
  /// Whether a search has left out matches, by context.
  public static let truncations = Self(name: "Truncations")
  /// The metadata of a variable whose lock was renewed.
  public static let varMeta = Self(name: "VarMeta")
  /// The stored versions of a job.
  public static let versions = Self(name: "Versions")
  /// One volume.
  public static let volume = Self(name: "Volume")
  /// A list of volume stubs.
  public static let volumes = Self(name: "Volumes")
}

extension EncodedFields {
  /// A reply that has only this field.
  @inlinable public init(reply key: ReplyField, _ value: some WireValue, _ options: FieldOptions = []) {
    self.init(key.name, value, options)
  }

  /// A reply that has only this list, which is never nil.
  @inlinable public init<Source: Collection, Value: WireValue>(
    reply key: ReplyField, each source: Source, _ element: (Source.Element) -> Value
  ) {
    self.init(key.name, each: source, element)
  }
}

extension RawSpan {
  /// One field of the encoded reply that these bytes are; `fallback` if it is absent.
  @inlinable public func field<Value: WireValue>(_ key: ReplyField, or fallback: Value) throws(WireError) -> Value {
    try field(key.name, or: fallback)
  }
}
