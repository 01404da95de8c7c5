extension Schema {
  static let service = Schema(
    "Service",
    [
      .text("Address"),
      .text("AddressMode", orEmpty: "auto"),
      .map("CanaryMeta"),
      .texts("CanaryTags"),
      .object("CheckRestart", checkRestart, .posted),
      .list("Checks", check),
      .text("Cluster", orEmpty: "default"),
      .object("Connect", connect),
      .flag("EnableTagOverride"),
      .object("Identity", identity),
      .text("Kind"),
      .map("Meta"),
      .text("Name"),
      .text("Namespace", "", .late),
      .text("OnUpdate", orEmpty: "require_healthy"),
      .text("PortLabel"),
      .text("Provider", orEmpty: "consul"),
      .map("TaggedAddresses"),
      .texts("Tags"),
      .text("TaskName"),
      .object("Weights", Schema("ServiceWeights", [.integer("Passing", 1), .integer("Warning", 1)])),
    ])

  static let check = Schema(
    "ServiceCheck",
    [
      .text("AddressMode"),
      .text("Advertise", "", .posted),
      .texts("Args"),
      .text("Body"),
      .object("CheckRestart", checkRestart),
      .text("Command"),
      .flag("Expose"),
      .integer("FailuresBeforeCritical"),
      .integer("FailuresBeforeWarning"),
      .text("GRPCService"),
      .flag("GRPCUseTLS"),
      .lists("Header"),
      .text("InitialStatus"),
      .duration("Interval"),
      .text("Method"),
      .text("Name"),
      .text("Notes"),
      .text("OnUpdate", orEmpty: "require_healthy"),
      .text("Path"),
      .text("PortLabel"),
      .text("Protocol"),
      .integer("SuccessBeforePassing"),
      .text("TLSServerName"),
      .flag("TLSSkipVerify"),
      .text("TaskName"),
      .duration("Timeout"),
      .text("Type"),
    ])

  static let checkRestart = Schema(
    "CheckRestart", [.duration("Grace", 1_000_000_000), .flag("IgnoreWarnings"), .integer("Limit")])

  static let connect = Schema(
    "ConsulConnect",
    [.any("Gateway"), .flag("Native"), .object("SidecarService", sidecar), .any("SidecarTask")])

  static let sidecar = Schema(
    "ConsulSidecarService",
    [.flag("DisableDefaultTCPCheck"), .map("Meta"), .text("Port"), .object("Proxy", proxy), .texts("Tags")])

  static let proxy = Schema(
    "ConsulProxy",
    [
      .tree("Config"),
      .object("Expose", Schema("ConsulExposeConfig", [.any("Path", .posted), .list("Paths", exposedPath)])),
      .any("ExposeConfig", .posted),
      .text("LocalServiceAddress"),
      .integer("LocalServicePort"),
      .any("TransparentProxy"),
      .list("Upstreams", upstream),
    ])

  static let exposedPath = Schema(
    "ConsulExposePath",
    [.text("ListenerPort"), .integer("LocalPathPort"), .text("Path"), .text("Protocol")])

  static let upstream = Schema(
    "ConsulUpstream",
    [
      .tree("Config"),
      .text("Datacenter"),
      .text("DestinationName"),
      .text("DestinationNamespace"),
      .text("DestinationPartition"),
      .text("DestinationPeer"),
      .text("DestinationType"),
      .text("LocalBindAddress"),
      .integer("LocalBindPort"),
      .text("LocalBindSocketMode"),
      .text("LocalBindSocketPath"),
      .part("MeshGateway", Schema("ConsulMeshGateway", [.text("Mode")]), .late),
    ])
}
