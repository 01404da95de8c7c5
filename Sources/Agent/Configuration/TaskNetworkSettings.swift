import Base

/// Task networking and service discovery settings of a client.
public struct TaskNetworkSettings: Hashable, Sendable {
  /// Colon-separated CNI plugin directories.
  public var pluginPath: String?
  public var configurationDirectory: String?
  public var bridgeName: String?
  public var bridgeSubnet: String?
  public var usesHairpin: Bool
  /// Listen addresses for service DNS; `nil` when not configured.
  public var dnsAddresses: [SocketAddress]?
  /// `nil` when Consul cannot be reached in a way that nomadd supports.
  public var consulAddress: SocketAddress?
  public var consulToken: String

  public static let defaultDNSPort: UInt16 = 4653

  init(_ settings: inout Settings) throws(ConfigurationError) {
    pluginPath = settings.text("client.cni_path")
    configurationDirectory = settings.text("client.cni_config_dir")
    bridgeName = settings.text("client.bridge_network_name")
    bridgeSubnet = settings.text("client.bridge_network_subnet")
    if let bridgeSubnet, IPNetwork(bridgeSubnet) == nil {
      throw settings.refused(
        "bridge_network_subnet is \(bridgeSubnet.quoted), which is not a network; write it like \"172.26.64.0/20\"",
        "client.bridge_network_subnet")
    }
    usesHairpin = settings.boolean("client.bridge_network_hairpin_mode") ?? false
    if settings.place("client.dns_addresses") != nil { dnsAddresses = [] }
    for entry in settings.list("client.dns_addresses") {
      guard let address = SocketAddress(entry.text) else {
        throw ConfigurationError(
          "dns_addresses has \(entry.text.quoted); write an IP address and a port, like \"127.0.0.1:53\"",
          at: entry.place)
      }
      dnsAddresses?.append(address)
    }
    consulToken = settings.text("consul.token") ?? ""
    let consul = settings.text("consul.address") ?? "127.0.0.1:8500"
    consulAddress = SocketAddress(String(consul.trimmingPrefix("http://")).replacing("localhost:", with: "127.0.0.1:"))
    if consulAddress == nil || settings.boolean("consul.ssl") == true {
      consulAddress = nil
      settings.warn("services are not registered with Consul: nomadd requires plain HTTP and an ip:port address")
    }
  }
}

extension BlockSchema {
  /// Only job services are registered in Consul. Agents neither register themselves nor find each other there.
  static let consul = BlockSchema(
    repeats: true, ["address": .text, "token": .text, "ssl": .boolean], silent: ["name", "timeout"],
    ignored: [
      "allow_unauthenticated", "auth", "auto_advertise", "ca_file", "cert_file", "checks_use_advertise",
      "client_auto_join", "client_failures_before_critical", "client_failures_before_warning",
      "client_http_check_name", "client_service_name", "grpc_address", "grpc_ca_file", "key_file", "namespace",
      "server_auto_join", "server_failures_before_critical", "server_failures_before_warning",
      "server_http_check_name", "server_rpc_check_name", "server_serf_check_name", "server_service_name",
      "service_auth_method", "service_identity", "share_ssl", "tags", "task_auth_method", "task_identity", "verify_ssl",
    ])
}
