import JSON
import Wire
import Workload

/// The node attributes that describe Consul.
extension ConsulMachine {
  /// The version that the node advertises in place of a real one. Servers place services without a `provider` only on
  /// nodes with Consul 1.8 or later. The client can stand in for Consul, because it runs their checks and lists them in
  /// the native catalog.
  public static let substitute = NodeAttribute("consul.version", "1.8.0+nomadd")
  /// A version that fails the Consul constraint on both Nomad's and nomadd's servers. If the attribute were absent,
  /// nomadd's servers would waive the constraint.
  public static let unavailable = NodeAttribute("consul.version", "0.0.0+unavailable")
  /// The node has a Consul that its token may not describe. Servers must not take the region for one without Consul.
  static let unreadable = NodeAttribute("nomadd.consul", "unreadable")
  /// The node has these attributes once Consul has been fingerprinted.
  static let datacenterAttribute = "consul.datacenter", connectAttribute = "consul.connect"
  /// The attribute with the port on which Consul serves gRPC, or -1.
  public static let grpcAttribute = "consul.grpc"

  /// `agent` is the answer to `/v1/agent/self`.
  ///
  /// Nomad 1.11 places Consul services only on nodes with Consul 1.8 or later. This client also works with 1.7.3, so it
  /// advertises `substitute` in place of an older version.
  static func attributes(of agent: JSONValue, usesTLS: Bool) -> [NodeAttribute] {
    guard let config = agent["Config"], let version = config["Version"]?.string else { return [substitute] }
    let isOld = version.split(separator: ".").compactMap { Int($0) }.lexicographicallyPrecedes([1, 8])
    let details = agent["DebugConfig"]
    // From 1.14 on, Consul has a port of its own for gRPC with TLS.
    let grpcPort = (usesTLS ? details?["GRPCTLSPort"]?.integer : nil) ?? details?["GRPCPort"]?.integer ?? -1
    let envoy = (agent["xDS"] ?? agent["XDS"])?["SupportedProxies"]?["envoy"]?.array?.first?.string
    return [
      isOld ? substitute : NodeAttribute(substitute.name, version),
      NodeAttribute(datacenterAttribute, config["Datacenter"]?.string ?? ""),
      NodeAttribute("consul.server", "\(config["Server"]?.bool ?? false)"),
      NodeAttribute("unique.consul.name", config["NodeName"]?.string ?? ""),
      NodeAttribute(connectAttribute, "\(details?["ConnectEnabled"]?.bool ?? false)"),
      NodeAttribute(grpcAttribute, "\(grpcPort)"),
      NodeAttribute(ConnectSetup.versionAttribute, envoy ?? ConnectSetup.fallbackVersion),
    ]
  }
}
