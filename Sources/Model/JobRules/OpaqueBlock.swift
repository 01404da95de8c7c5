import JSON

/// The blocks of a job that are passed on without a schema: `consul`, `gateway`, `sidecar_task`, `numa` and the like.
/// Callers may write their keys in any case, but those who read the stored job match them exactly.
enum OpaqueBlock {
  /// Fields whose keys belong to the user.
  private static let maps: Set<String> = ["Add", "Config", "Env", "Meta", "Set"]
  /// Its keys belong to the user, and its values are structs.
  private static let table = "EnvoyGatewayBindAddresses"

  private static let fields = """
    Address Affinity CAFile CPU CertFile CertResource CipherSuites Cluster ClusterName ConnectTimeout Cores Count Cron \
    Datacenters Description Devices Disabled DiskMB Driver Enabled End EnvoyDNSDiscoveryType \
    EnvoyGatewayBindTaggedAddresses EnvoyGatewayNoDefaultBind ExcludeInboundPorts ExcludeOutboundCIDRs \
    ExcludeOutboundPorts ExcludeUIDs Hosts Identities Ingress KeyFile KillSignal KillTimeout ListenerPort Listeners \
    LocalPathPort LogConfig MaxConcurrentRequests MaxConnections MaxFileSizeMB MaxFiles MaxParallel MaxPendingRequests \
    MemoryMB MemoryMaxMB Mesh NUMA Name Namespace NoDNS NodePool OnFailure OutboundPort Partition Path Paths Port \
    Protocol Proxy Regions Remove RequestHeaders Resources ResponseHeaders SDS SNI SecretsMB Services ShutdownDelay \
    Start Strategy TLS TLSMaxVersion TLSMinVersion TaggedTime Terminating Timezone UID User VolumeMounts
    """

  private static let spellings = Dictionary(
    (fields.split(separator: " ").map(String.init) + maps + [table]).map { ($0.lowercased(), $0) }
  ) { first, _ in first }

  /// The same value with Nomad's spelling of the fields that it knows.
  static func respelled(_ value: JSONValue) -> JSONValue {
    if let elements = value.array { return .array(elements.map(respelled)) }
    guard var object = value.object else { return value }
    for (index, member) in object.members.enumerated() {
      let name = spellings[member.name.lowercased()] ?? member.name
      var value = member.value
      if name == table, let entries = value.object?.members {
        value = .object(JSONObject(members: entries.map { .init(name: $0.name, value: respelled($0.value)) }))
      } else if !maps.contains(name) {
        value = respelled(value)
      }
      object.members[index] = .init(name: name, value: value)
    }
    return .object(object)
  }
}

extension OpaqueBlock {
  /// The types that readers of the stored job expect in the block at `path`. They are only checked: nothing is filled
  /// in. Nil for blocks that are refused or dropped anyway.
  static func kind(at path: String) -> Field.Kind? {
    switch path.split(separator: ".").last ?? "" {
    case "Consul": .object(consul)
    case "ExtraClaims": .map
    case "Gateway": .object(gateway)
    case "NUMA": .object(numa)
    // Its members become those of a task.
    case "SidecarTask": .object(Schema.task)
    case "TransparentProxy": .object(transparentProxy)
    default: nil
    }
  }

  private static let consul = Schema("Consul", [.text("Cluster"), .text("Namespace"), .text("Partition")])
  private static let numa = Schema("NUMAResource", [.text("Affinity"), .texts("Devices")])

  private static let transparentProxy = Schema(
    "ConsulTransparentProxy",
    [
      .texts("ExcludeInboundPorts"), .texts("ExcludeOutboundCIDRs"), .texts("ExcludeUIDs"), .flag("NoDNS"),
      .integer("OutboundPort"), .text("UID"),
    ])

  private static let gateway = Schema(
    "ConsulGateway",
    [
      .object("Ingress", Schema("ConsulIngressConfigEntry", [.list("Listeners", listener), .object("TLS", tls)])),
      .object("Mesh", Schema("ConsulMeshConfigEntry", [])),
      .object("Proxy", gatewayProxy),
      .object("Terminating", Schema("ConsulTerminatingConfigEntry", [.list("Services", linkedService)])),
    ])

  private static let gatewayProxy = Schema(
    "ConsulGatewayProxy",
    [
      .duration("ConnectTimeout"), .text("EnvoyDNSDiscoveryType"), .flag("EnvoyGatewayBindTaggedAddresses"),
      .flag("EnvoyGatewayNoDefaultBind"),
      .table(table, Schema("ConsulGatewayBindAddress", [.text("Address"), .integer("Port")])),
    ])

  private static let tls = Schema(
    "ConsulGatewayTLSConfig",
    [
      .texts("CipherSuites"), .flag("Enabled"), .text("TLSMaxVersion"), .text("TLSMinVersion"),
      .object("SDS", Schema("ConsulGatewayTLSSDSConfig", [.text("CertResource"), .text("ClusterName")])),
    ])

  private static let listener = Schema(
    "ConsulIngressListener", [.integer("Port"), .text("Protocol"), .list("Services", ingressService)])

  private static let ingressService = Schema(
    "ConsulIngressService",
    [
      .texts("Hosts"), .integer("MaxConcurrentRequests"), .integer("MaxConnections"), .integer("MaxPendingRequests"),
      .text("Name"), .object("RequestHeaders", headers), .object("ResponseHeaders", headers), .object("TLS", tls),
    ])

  private static let headers = Schema("ConsulHTTPHeaderModifiers", [.map("Add"), .texts("Remove"), .map("Set")])

  private static let linkedService = Schema(
    "ConsulLinkedService", [.text("CAFile"), .text("CertFile"), .text("KeyFile"), .text("Name"), .text("SNI")])
}
