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
      let ports = Self.ports(of: instance, tags)
      try checkIsNoProxy(ports, at: address)
      let probed = tags.services.values.compactMap { $0["loadbalancer.healthcheck.port"].flatMap { Int($0) } }
      guard (ports + probed).allSatisfy(instance.allows) else {
        problem = .foreignAddress
        continue
      }
      routable.append(instance)
    }
    guard !routable.isEmpty else { throw problem }
    return routable
  }

  /// Returns the definitions of a backend, without the means to send the proxies elsewhere if it is a tenant's.
  static func confining(_ definitions: [String], of instances: [ServiceRegistrationView]) throws(IngressProblem)
    -> [String]
  {
    guard instances.contains(where: \.isLimited) else { return definitions }
    let health = ".loadbalancer.healthcheck."
    var (kept, probing) = ([String](), Set<Substring>())
    for tag in definitions {
      let key = tag.prefix { $0 != "=" }
      // Traefik would look the name up and connect by itself.
      if key.hasSuffix(".forwardauth.address") { throw .forwardAuth }
      if key.hasPrefix("traefik.http.services."), let range = key.firstRange(of: health) {
        probing.insert(key[..<range.upperBound])
      }
      if !key.hasSuffix(health + "followredirects") { kept.append(tag) }
    }
    return kept + probing.sorted().map { $0 + "followredirects=false" }
  }

  /// The ports to which the proxies would send requests.
  private static func ports(of instance: ServiceRegistrationView, _ tags: ServiceTags) -> [Int] {
    let tagged = instance.tags.compactMap(ServiceTags.port).compactMap { Int($0.port) }
    let usesOwn = tagged.isEmpty || tags.services.values.contains { $0[ServiceTags.portOption] == nil }
    return tagged + (usesOwn ? [Int(instance.port)] : [])
  }

  private func checkIsNoProxy(_ ports: [Int], at address: IPAddress) throws(IngressProblem) {
    guard let port = ports.first(where: proxyPorts[address, default: []].contains) else { return }
    throw IngressProblem(
      "The service leads to port \(port) of \(address), where the ingress itself listens.",
      remedy: "Remove the tag \(ServiceTags.portOption), and name the application's port in the service block.")
  }
}

/// The servers add `ServiceRegistration.Limits` to a tenant's instances.
extension ServiceRegistrationView {
  fileprivate var isLimited: Bool { json["Limits"]?.object != nil }

  fileprivate func allows(port: Int) -> Bool {
    guard isLimited, let limits = json["Limits"], limits["AllPorts"]?.bool != true else { return true }
    return limits["Ports"]?.array?.contains { $0.integer == Int64(port) } == true
  }
}

extension IngressProblem {
  static let foreignAddress = Self(
    "The service leads to an address or a port that no running task of its job has.",
    remedy: "Name the job's own port in the service block, and no address. Anything else needs the operator's "
      + "'nomad network allow JOB jobs hosts'.")

  static let forwardAuth = Self(
    "The service uses forwardauth, with which the proxies would connect to any address.",
    remedy: "Remove it, or ask the operator for 'nomad network allow JOB jobs hosts metadata'.")

  static let bridgeAddress = Self(
    "The service has a bridge network address. On other hosts, that address may belong to a different container.",
    remedy: "Map a port and set address_mode = \"host\", or add the tag \(AddressPolicy.routableTag) if all hosts "
      + "reach the service at that address.")

  fileprivate static let metadataAddress = Self(
    "The service has the address of a cloud's metadata service, which holds the credentials of the proxy's host.",
    remedy: "Register the address of the application.")

  fileprivate static let noAddress = Self(
    "The service has no port, or no IP address other than a loopback or link-local one.",
    remedy: "Give it a port on an address that all hosts can reach.")
}
