import APIClient
import Base

/// Decides to which addresses the proxies may send requests. A job can register any address.
struct AddressPolicy {
  /// With this tag a service declares that every client can reach it at its registered address.
  static let routableTag = "nomadd.ingress.routable=true"

  /// Routes to these networks are refused, because they would publish the loopback ports of the proxy's host, or a
  /// cloud's metadata service.
  private static let hostLocalNetworks = ["0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "::/127", "fe80::/10"]
    .compactMap { IPNetwork($0) }
  /// The default bridge subnets of nomadd, Docker and Podman. A registration does not include its `address_mode`, so a
  /// bridge address can be recognized only by its subnet.
  private static let defaultBridges = ["172.26.64.0/20", "172.17.0.0/16", "10.88.0.0/16"].compactMap { IPNetwork($0) }
  /// The ranges from which Docker and Podman take further bridges.
  private static let bridgePools = ((18...31).map { "172.\($0).0.0/16" } + ["10.89.0.0/16"])
    .compactMap { IPNetwork($0) }
  /// The metadata services whose addresses are not link-local: those of AWS and Google over IPv6, Alibaba and Azure.
  private static let metadataServices = [
    "fd00:ec2::254/128", "fd20:ce::254/128", "100.100.100.200/32", "168.63.129.16/32",
  ].compactMap { IPNetwork($0) }

  private var proxyPorts: [IPAddress: [Int]] = [:]
  private let bridges: [IPNetwork]
  private let privateNetwork: IPNetwork?

  init(proxies: [ServiceRegistrationView], _ settings: IngressSettings) {
    for proxy in proxies {
      for text in [proxy.address, proxy.tag(IngressJob.publicAddressTag) ?? ""] {
        guard let address = IPAddress(text) else { continue }
        proxyPorts[address, default: []] += [Int(proxy.port), proxy.httpsPort ?? settings.httpsPort]
      }
    }
    privateNetwork = settings.privateRange.flatMap { IPNetwork($0) }
    // Cloud providers use the same ranges for hosts. A range that contains the address of a proxy is therefore taken to
    // be a network of hosts, not a bridge.
    let hosts = Array(proxyPorts.keys)
    let suspects = Self.defaultBridges + (hosts.isEmpty ? [] : Self.bridgePools)
    bridges = suspects.filter { network in !hosts.contains(where: network.contains) }
  }

  /// Returns the instances that may get requests. Throws if there is none, or if one leads back to a proxy.
  func routable(
    _ instances: [ServiceRegistrationView], _ tags: ServiceTags
  ) throws(IngressProblem) -> [ServiceRegistrationView] {
    let hasPortTag = tags.services.values.contains { $0[ServiceTags.portOption] != nil }
    var routable: [ServiceRegistrationView] = []
    var problem = IngressProblem.noAddress
    for instance in instances where instance.port > 0 || hasPortTag {
      // An IPv6 zone has a meaning on one host only, and would hide that the address is a proxy's.
      guard let address = IPAddress(instance.address), !instance.address.contains("%"),
        !Self.hostLocalNetworks.contains(where: { $0.contains(address) })
      else { continue }
      if Self.metadataServices.contains(where: { $0.contains(address) }) {
        problem = .metadataAddress
        continue
      }
      let isRoutable = privateNetwork?.contains(address) == true || instance.tags.contains(Self.routableTag)
      if !isRoutable, bridges.contains(where: { $0.contains(address) }) {
        problem = .bridgeAddress
        continue
      }
      try checkIsNoProxy(instance, at: address, tags)
      routable.append(instance)
    }
    guard !routable.isEmpty else { throw problem }
    return routable
  }

  private func checkIsNoProxy(
    _ instance: ServiceRegistrationView, at address: IPAddress, _ tags: ServiceTags
  ) throws(IngressProblem) {
    var ports = instance.tags.compactMap(ServiceTags.port).compactMap { Int($0.port) }
    if ports.isEmpty || tags.services.values.contains(where: { $0[ServiceTags.portOption] == nil }) {
      ports.append(Int(instance.port))
    }
    guard let port = ports.first(where: proxyPorts[address, default: []].contains) else { return }
    throw IngressProblem(
      "The service leads to port \(port) of \(instance.address), where the ingress itself listens.",
      remedy: "Remove the tag \(ServiceTags.portOption), and name the application's port in the service block.")
  }
}

extension IngressProblem {
  static let bridgeAddress = Self(
    "The service has a bridge network address. On other clients, that address may belong to a different container.",
    remedy: "Map a port and set address_mode = \"host\", or add the tag \(AddressPolicy.routableTag) if all clients "
      + "reach the service at that address.")

  fileprivate static let metadataAddress = Self(
    "The service has the address of a cloud's metadata service, which holds the credentials of the proxy's host.",
    remedy: "Register the address of the application.")

  fileprivate static let noAddress = Self(
    "The service has no port, or no IP address other than a loopback or link-local one.",
    remedy: "Give it a port on an address that all clients can reach.")
}
