import Base
import Client
import HTTP
import Workload

/// Containers in the network of their group.
extension ContainerRequest {
  /// The group's network; nil if there is none, or if the task overrides it with `network_mode`.
  var groupNetwork: GroupNetwork? { (config.texts["network_mode"] ?? "").isEmpty ? specification.network : nil }

  /// Docker gives a container the hostname of the container whose network it joins. Podman 4.3.1 and 5.8.2 need it set
  /// explicitly.
  var hostname: String? {
    let own = config.texts["hostname"] ?? ""
    return own.isEmpty && isPodman ? groupNetwork?.hostname : own
  }

  /// The task's part of the group's `/etc/hosts`. The engine's file would lack the address that CNI assigned.
  func hosts() throws(TaskFailure) -> GroupHosts? {
    guard let network = groupNetwork else { return nil }
    let address = network.address.isEmpty ? "127.0.0.1" : network.address
    var hosts = GroupHosts(own: "\(address) \(network.hostname)")
    // Only Podman lets a container that joins another container's network have its own hostname.
    if isPodman, let hostname, hostname != network.hostname { hosts.extra.append("\(address) \(hostname)") }
    for entry in config.extraHosts {
      let parts = entry.unicodeScalars.split(separator: ":" as Unicode.Scalar, maxSplits: 1).map { String($0) }
      guard parts.count == 2, IPAddress(parts[1]) != nil else {
        throw TaskFailure(.driver, "failed to build mount for /etc/hosts: invalid IP address \"\(entry)\"")
      }
      hosts.extra.append("\(parts[1]) \(parts[0])")
    }
    return hosts
  }

  // MARK: Name servers

  /// The DNS settings in the task's `config`.
  private var requestedResolver: ResolverSettings {
    var asked = ResolverSettings()
    asked.servers = config.dnsServers.filter { IPAddress($0) != nil }
    asked.searches = config.dnsSearches
    asked.options = config.dnsOptions
    return asked
  }

  /// The names of the `dns_*` keys that the task sets.
  var resolverKeys: [String] {
    let asked = requestedResolver
    let lists = [
      ("dns_servers", asked.servers), ("dns_search_domains", asked.searches), ("dns_options", asked.options),
    ]
    return lists.filter { !$0.1.isEmpty }.map(\.0)
  }

  /// A container that joins a network gets the `resolv.conf` of the network's owner, whatever it asks for. The owner
  /// has the mode `none`, for which Docker 20.10.24 writes the host's servers, and Podman 4.3.1 and 5.8.2 nothing.
  private var needsOwnResolver: Bool {
    groupNetwork != nil && !specification.hasResolver && (isPodman || !resolverKeys.isEmpty)
  }

  /// Whether the container's `resolv.conf` is a file in the task's directory.
  var hasResolver: Bool { specification.hasResolver || needsOwnResolver || clientResolver != nil }

  /// Whether the job leaves the choice of name servers to the client.
  var acceptsClientResolver: Bool {
    !specification.hasResolver && resolverKeys.isEmpty && !hasOwnMount(at: HostResolver.path)
  }

  /// The task's DNS settings, completed from the host's; nil if no `resolv.conf` needs to be generated from them.
  private var ownResolver: ResolverSettings? {
    guard needsOwnResolver, clientResolver == nil, !hasOwnMount(at: HostResolver.path) else { return nil }
    return requestedResolver.completed(by: HostResolver.forOtherNamespaces())
  }

  func resolverFile() -> TaskSpecification.File? {
    ownResolver.map { TaskSpecification.File(path: TaskSpecification.resolverPath, bytes: Array($0.file.utf8)) }
      ?? clientResolver
  }

  /// The text of a task event if the generated `resolv.conf` has no name server although the host has one.
  var resolverWarning: String? { HostResolver.warning(about: ownResolver, of: specification) }
}

extension ContainerAddress {
  /// Reads the result of inspecting a container; nil if it has no network of its own.
  init?(_ container: JSONValue, prefersIPv6: Bool) {
    for network in container["NetworkSettings"]?["Networks"]?.object?.sorted.members ?? [] {
      guard let host = network.value[prefersIPv6 ? "GlobalIPv6Address" : "IPAddress"]?.string, !host.isEmpty else {
        continue
      }
      self.init(
        host: host, isAdvertised: prefersIPv6 || !["bridge", "podman", EngineNetwork.name].contains(network.name))
      return
    }
    return nil
  }
}
