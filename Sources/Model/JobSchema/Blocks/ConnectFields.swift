import Base
import JSON
import Records

// Each field gives its name in the API, then its name in job files. `JobField` defines the modifiers: `or` sets the
// default; `zero` makes the CLI send "", 0 or false for an unset field; `inPlace` lets allocations survive a change;
// `diff` sets the position in a diff; `stage` says which forms of a job have the field; `passthrough` adds no defaults.

/// A service's Consul Connect settings. Without Consul, upstreams need no sidecar.
public final class ConnectFields: BlockFields {
  public static let declaration = BlockDeclaration(ConnectFields(), "ConsulConnect")

  /// Whether the task supports Connect natively, and so needs no proxy.
  public let isNative = flag("Native", "native").zero
  /// Makes the service a gateway.
  public let gateway = block("Gateway", "gateway", GatewayFields.self)
  /// Gives the service a proxy.
  public let sidecarService = block("SidecarService", "sidecar_service", SidecarServiceFields.self)
  /// Overrides fields of the proxy's task.
  public let sidecarTask = value("SidecarTask", "sidecar_task", .block(sidecarTaskSchema)).passthrough

  /// The schema of `sidecar_task`, whose members become fields of the proxy's task.
  public static let sidecarTaskSchema = BlockSchema(
    "SidecarTask",
    [
      text("Name", "name").zero, text("Driver", "driver").zero, text("User", "user").zero, tree("Config", "config"),
      textMap("Env", "env"), block("Resources", "resources", ResourcesFields.self), textMap("Meta", "meta"),
      duration("KillTimeout", "kill_timeout"), block("LogConfig", "logs", LogFields.self),
      duration("ShutdownDelay", "shutdown_delay"), text("KillSignal", "kill_signal").zero,
      blocks("VolumeMounts", "volume_mount", MountFields.self), blocks("Identities", "identity", IdentityFields.self),
    ])
}

/// The service under which a proxy is registered.
public final class SidecarServiceFields: BlockFields {
  public static let declaration = BlockDeclaration(SidecarServiceFields(), "ConsulSidecarService")

  /// Defaults to the service's tags.
  public let tags = texts("Tags", "tags")
  /// The label of the proxy's port.
  public let port = text("Port", "port").zero
  /// The configuration of the sidecar proxy.
  public let proxy = block("Proxy", "proxy", ProxyFields.self)
  /// Disables Consul's default TCP check of the proxy's port.
  public let disablesCheck = flag("DisableDefaultTCPCheck", "disable_default_tcp_check").zero
  /// Published in Consul.
  public let meta = textMap("Meta", "meta")
}

/// The configuration of a sidecar proxy.
public final class ProxyFields: BlockFields {
  public static let declaration = BlockDeclaration(ProxyFields(), "ConsulProxy")

  /// Where the service listens.
  public let localAddress = text("LocalServiceAddress", "local_service_address").zero
  /// The port on which the service listens.
  public let localPort = integer("LocalServicePort", "local_service_port").zero
  /// Paths that can be reached from outside the mesh.
  public let expose = block("Expose", "expose", ExposeFields.self)
  /// An older name of `Expose`; ignored.
  public let legacyExpose = value("ExposeConfig", nil, .any).stage(.posted)
  /// The services that the group uses.
  public let upstreams = value("Upstreams", "upstreams", .blocks(upstreamSchema))
  /// Sends all traffic through the proxy.
  public let transparent = value("TransparentProxy", "transparent_proxy", .block(transparentSchema)).passthrough
  /// Opaque configuration for the proxy.
  public let config = tree("Config", "config")

  private static let upstreamSchema = BlockSchema(
    "ConsulUpstream",
    [
      text("DestinationName", "destination_name").zero, text("DestinationNamespace", "destination_namespace").zero,
      text("DestinationPeer", "destination_peer").zero, text("DestinationPartition", "destination_partition").zero,
      text("DestinationType", "destination_type").zero, integer("LocalBindPort", "local_bind_port").zero,
      text("Datacenter", "datacenter").zero, text("LocalBindAddress", "local_bind_address").zero,
      text("LocalBindSocketPath", "local_bind_socket_path").zero,
      text("LocalBindSocketMode", "local_bind_socket_mode").zero,
      value("MeshGateway", "mesh_gateway", .defaultedBlock(meshGatewaySchema)).stage(.late), tree("Config", "config"),
    ])
  private static let meshGatewaySchema = BlockSchema("ConsulMeshGateway", [text("Mode", "mode").zero])
  private static let transparentSchema = BlockSchema(
    "ConsulTransparentProxy",
    [
      text("UID", "uid").zero, integer("OutboundPort", "outbound_port").zero,
      texts("ExcludeInboundPorts", "exclude_inbound_ports"),
      integers("ExcludeOutboundPorts", "exclude_outbound_ports"),
      texts("ExcludeOutboundCIDRs", "exclude_outbound_cidrs"), texts("ExcludeUIDs", "exclude_uids"),
      flag("NoDNS", "no_dns").zero,
    ])
}

/// The paths of a service that can be reached from outside the mesh.
public final class ExposeFields: BlockFields {
  public static let declaration = BlockDeclaration(ExposeFields(), "ConsulExposeConfig")

  /// An older name of `Paths`; ignored.
  public let legacyPaths = value("Path", nil, .any).stage(.posted)
  /// A check with `expose` adds a path.
  public let paths = blocks("Paths", "path", ExposedPathFields.self)
}

/// One path that can be reached from outside the mesh.
public final class ExposedPathFields: BlockFields {
  public static let declaration = BlockDeclaration(ExposedPathFields(), "ConsulExposePath")

  /// The path of the HTTP or gRPC request.
  public let path = text("Path", "path").zero
  /// `http` or `http2`.
  public let scheme = text("Protocol", "protocol").zero
  /// Where the service listens.
  public let localPort = integer64("LocalPathPort", "local_path_port").zero
  /// The label of the port where the proxy listens.
  public let listenerPort = text("ListenerPort", "listener_port").zero
}

/// A gateway of Consul's service mesh. Its fields are those of Consul's configuration entries.
public final class GatewayFields: BlockFields {
  public static let declaration = BlockDeclaration(GatewayFields(), "ConsulGateway")

  /// The configuration of the gateway's proxy.
  public let proxy = value("Proxy", "proxy", .block(proxySchema))
  /// For traffic into the mesh.
  public let ingress = value("Ingress", "ingress", .block(ingressSchema))
  /// For traffic out of the mesh.
  public let terminating = value("Terminating", "terminating", .block(terminatingSchema))
  /// For traffic between meshes.
  public let mesh = value("Mesh", "mesh", .block(BlockSchema("ConsulMeshConfigEntry", [])))

  private static let proxySchema = BlockSchema(
    "ConsulGatewayProxy",
    [
      duration("ConnectTimeout", "connect_timeout").or(.seconds(5)),
      flag("EnvoyGatewayBindTaggedAddresses", "envoy_gateway_bind_tagged_addresses").zero,
      value("EnvoyGatewayBindAddresses", "envoy_gateway_bind_addresses", .labelledBlocks(addressSchema)),
      flag("EnvoyGatewayNoDefaultBind", "envoy_gateway_no_default_bind").zero,
      text("EnvoyDNSDiscoveryType", "envoy_dns_discovery_type").zero, tree("Config", "config"),
    ])
  private static let addressSchema = BlockSchema(
    "ConsulGatewayBindAddress",
    [blockLabel("Name").stage(.posted), text("Address", "address").zero, integer("Port", "port").zero])
  private static let ingressSchema = BlockSchema(
    "ConsulIngressConfigEntry",
    [value("TLS", "tls", .block(tlsSchema)), value("Listeners", "listener", .blocks(listenerSchema))])
  private static let tlsSchema = BlockSchema(
    "ConsulGatewayTLSConfig",
    [
      flag("Enabled", "enabled").zero, text("TLSMinVersion", "tls_min_version").zero,
      text("TLSMaxVersion", "tls_max_version").zero, texts("CipherSuites", "cipher_suites"),
      value("SDS", "sds", .block(discoverySchema)),
    ])
  private static let discoverySchema = BlockSchema(
    "ConsulGatewayTLSSDSConfig", [text("ClusterName", "cluster_name").zero, text("CertResource", "cert_resource").zero])
  private static let listenerSchema = BlockSchema(
    "ConsulIngressListener",
    [
      integer("Port", "port").zero, text("Protocol", "protocol").zero.defaultIfEmpty("tcp"),
      value("Services", "service", .blocks(ingressServiceSchema)),
    ])
  private static let ingressServiceSchema = BlockSchema(
    "ConsulIngressService",
    [
      text("Name", "name").zero, texts("Hosts", "hosts"), value("TLS", "tls", .block(tlsSchema)),
      value("RequestHeaders", "request_headers", .block(headersSchema)),
      value("ResponseHeaders", "response_headers", .block(headersSchema)),
      integer("MaxConnections", "max_connections").optional,
      integer("MaxPendingRequests", "max_pending_requests").optional,
      integer("MaxConcurrentRequests", "max_concurrent_requests").optional,
    ])
  private static let headersSchema = BlockSchema(
    "ConsulHTTPHeaderModifiers", [textMap("Add", "add"), textMap("Set", "set"), texts("Remove", "remove")])
  private static let terminatingSchema = BlockSchema(
    "ConsulTerminatingConfigEntry", [value("Services", "service", .blocks(linkedServiceSchema))])
  private static let linkedServiceSchema = BlockSchema(
    "ConsulLinkedService",
    [
      text("Name", "name").zero, text("CAFile", "ca_file").zero, text("CertFile", "cert_file").zero,
      text("KeyFile", "key_file").zero, text("SNI", "sni").zero,
    ])
}
