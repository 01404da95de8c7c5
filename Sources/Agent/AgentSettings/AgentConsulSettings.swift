/// The keys of the `consul` block that are about the agent itself: how it is listed, and whether it looks for servers.
public struct AgentConsulSettings: Sendable {
  /// The keys that exist once for servers and once for clients.
  public struct Role: Sendable {
    public var serviceName: String
    public var httpCheckName: String
    /// Whether this role looks for servers in Consul.
    public var autoJoins = true
    /// How often the HTTP check must fail in a row; 0 leaves that to Consul.
    public var failuresBeforeCritical = 0, failuresBeforeWarning = 0
  }

  public var server = Role(serviceName: "nomad", httpCheckName: "Nomad Server HTTP Check")
  public var client = Role(serviceName: "nomad-client", httpCheckName: "Nomad Client HTTP Check")
  public var rpcCheckName = "Nomad Server RPC Check"
  public var serfCheckName = "Nomad Server Serf Check"
  /// `auto_advertise`: whether the agent registers itself.
  public var advertises = true
  /// Whether Consul probes the advertised addresses instead of the bound ones.
  public var checksUseAdvertise = false
  /// Added to each of the agent's services.
  public var tags: [String] = []

  public init() {}
}
