import Client
import Glibc
import HTTP
import Mesh
import Wire
import Workload

/// The networks available to groups on this host, as lists of CNI plugins.
extension NetworkSettings {
  private static let bridgePlugins = ["bridge", "firewall", "host-local", "loopback", "portmap"]
  /// The CNI network name for the mode `bridge`.
  static let bridgeNetwork = "nomad"
  /// Where operators put their own rules.
  static let adminChain = "NOMAD-ADMIN"

  /// Why bridge mode is unavailable.
  public var unavailableReason: String? {
    guard getuid() == 0 else { return "bridge networks need an agent that runs as root" }
    let missing = Self.bridgePlugins.filter { Self.find($0, in: pluginPath) == nil }
    guard !missing.isEmpty else { return nil }
    return "bridge networks need the CNI plugins \(missing.joined(separator: ", ")) in \(pluginPath); "
      + "install containernetworking-plugins and restart the agent"
  }

  /// The network modes on offer: `bridge` if nothing prevents it and, for root, `cni/NAME` for each configured list.
  public var modes: [String] {
    (unavailableReason == nil ? ["bridge"] : []) + (getuid() == 0 ? operatorLists.names.map { "cni/\($0)" } : [])
  }

  /// Debian's plugins do not report their version, so this is the version of the CNI protocol used to call them.
  public var attributes: [NodeAttribute] {
    guard unavailableReason == nil else { return [] }
    return Self.bridgePlugins.map { NodeAttribute("plugins.cni.version.\($0)", "0.4.0") }
      + [NodeAttribute("nomad.bridge.hairpin_mode", "\(usesHairpin)")]
  }

  /// The CNI network names, which appear in the comments of firewall rules and in the paths of leases.
  var networkNames: [String] { [Self.bridgeNetwork] + operatorLists.names }

  /// Where `host-local` keeps the leases of all networks.
  var leaseDirectories: [String] {
    ([bridge] + operatorLists.values).flatMap { Self.plugins(in: $0).compactMap(Self.leaseDirectory) }
  }

  /// Nil unless the plugin takes its addresses from `host-local`, which has a file for each with the allocation's ID.
  static func leaseDirectory(of plugin: JSONValue) -> String? {
    guard plugin["ipam"]?["type"]?.string == "host-local", let name = plugin["name"]?.string else { return nil }
    return "\(plugin["ipam"]?["dataDir"]?.string ?? "/var/lib/cni/networks")/\(name)"
  }

  static func find(_ plugin: String, in path: String) -> String? {
    path.split(separator: ":").map { "\($0)/\(plugin)" }.first { unsafe access($0, X_OK) == 0 }
  }

  /// Each plugin's configuration, in the order in which they are called.
  func plugins(for request: NetworkRequest) throws(TaskFailure) -> [JSONValue] {
    if request.mode == "none" { return [] }
    if request.mode == "bridge", let unavailableReason { throw TaskFailure(.setup, unavailableReason) }
    if request.mode == "bridge", privateNetwork != nil, privateSubnet == nil {
      throw TaskFailure(.setup, "the node has no subnet of the private network yet", isFinal: false)
    }
    guard let list = request.mode == "bridge" ? bridge : operatorLists[String(request.mode.dropFirst("cni/".count))]
    else {
      throw TaskFailure(.setup, "no file in \(configurationDirectory) defines the network \"\(request.mode)\"")
    }
    var mappings: [JSONValue] = []
    for port in request.ports {
      for kind in ["tcp", "udp"] {
        mappings.append([
          "hostPort": .integer(Int64(port.value)), "containerPort": .integer(Int64(port.to > 0 ? port.to : port.value)),
          "protocol": .string(kind), "hostIP": .string(request.publishesEverywhere ? "" : port.hostIP),
        ])
      }
    }
    return Self.plugins(in: list).map { plugin in
      var config = plugin.object ?? JSONObject()
      if plugin["capabilities"]?["portMappings"]?.bool == true {
        config["runtimeConfig"] = ["portMappings": .array(mappings)]
      }
      return .object(config)
    }
  }

  /// The recorded plugins of a network of the mode `bridge`, with the subnet that is configured now. The bridge has one
  /// address, so networks with different subnets would take it from each other at every repair.
  func withCurrentSubnet(_ recorded: [JSONValue]) -> [JSONValue] {
    // The operator may have configured a network with the same name, which must not be changed.
    guard operatorLists[Self.bridgeNetwork] == nil else { return recorded }
    return recorded.map { plugin in
      guard plugin["type"]?.string == "bridge", var config = plugin.object else { return plugin }
      config["ipam"] = bridgeIPAM
      return .object(config)
    }
  }

  /// The value of `CNI_ARGS`.
  ///
  /// All jobs share the bridge, and a job could cut another allocation off by claiming its address. So the bridge's
  /// plugins get only the agent's own arguments. The only other arguments that they would use are `IP` and `MAC`.
  func arguments(for request: NetworkRequest) throws(TaskFailure) -> String {
    let isBridge = request.mode == "bridge"
    if isBridge, let name = request.arguments.names.first(where: ["IP", "MAC"].contains) {
      throw TaskFailure(
        .setup, "the bridge takes no \(name) in cni { args }; remove it, or use a network of the mode \"cni/NAME\"")
    }
    let plain = { (text: String) in String(text.unicodeScalars.filter { $0 != ";" && $0 != "=" }) }
    return request.arguments.filter { !isBridge || $0.name == "IgnoreUnknown" || $0.name.hasPrefix("NOMAD_") }
      .map { "\(plain($0.name))=\(plain($0.value))" }.joined(separator: ";")
  }

  private static func plugins(in list: JSONValue) -> [JSONValue] {
    (list["plugins"]?.array ?? [list]).map { plugin in
      var config = plugin.object ?? JSONObject()
      for key in ["name", "cniVersion"] { config[key] = list[key] }
      return .object(config)
    }
  }

  private var bridgeIPAM: JSONValue {
    [
      "type": "host-local", "ranges": [[["subnet": .string(bridgeSubnet)]]], "routes": [["dst": "0.0.0.0/0"]],
      "dataDir": "/var/run/cni",
    ]
  }

  /// Packets that exceed the MTU of the host's default route are lost wherever ICMP is filtered. The value is capped at
  /// Ethernet's MTU, because the groups that are already on the bridge would drop larger frames.
  private var bridgeMTU: Int64 {
    Int64(privateNetwork == nil ? min(HostNetwork.defaultRouteMTU ?? 1500, 1500) : PrivateDevice.mtu)
  }

  private var bridge: JSONValue {
    let plugins: [JSONValue] = [
      ["type": "loopback"],
      [
        "type": "bridge", "bridge": .string(bridgeName), "ipMasq": true, "isGateway": true, "forceAddress": true,
        "hairpinMode": .bool(usesHairpin), "ipam": bridgeIPAM, "mtu": .integer(bridgeMTU),
      ],
      ["type": "firewall", "backend": "iptables", "iptablesAdminChainName": .string(Self.adminChain)],
      ["type": "portmap", "capabilities": ["portMappings": true], "snat": true],
    ]
    return ["cniVersion": "0.4.0", "name": .string(Self.bridgeNetwork), "plugins": .array(plugins)]
  }

  /// The operator's CNI configurations by network name. Of two files with the same network, the first by name wins.
  private var operatorLists: NameMap<JSONValue> {
    var lists = NameMap<JSONValue>()
    for file in FileTree.names(in: configurationDirectory).reversed() {
      guard [".conflist", ".conf", ".json"].contains(where: { file.hasSuffix($0) }),
        let list = FileBytes.readAll("\(configurationDirectory)/\(file)").flatMap(EndpointRequest.json),
        let name = list["name"]?.string
      else { continue }
      lists[name] = list
    }
    return lists
  }
}
