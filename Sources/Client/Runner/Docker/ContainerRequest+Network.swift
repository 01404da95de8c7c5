import Base
import Client
import HTTP
import Workload

/// Containers in the network of their group.
extension ContainerRequest {
  /// A container's own `network_mode` wins.
  var groupNetwork: GroupNetwork? { (config.texts["network_mode"] ?? "").isEmpty ? specification.network : nil }

  /// The engine's `/etc/hosts` would lack the address that CNI assigned. Each task has its own `extra_hosts`.
  func hostsFile() throws(TaskFailure) -> TaskSpecification.File? {
    guard let network = groupNetwork else { return nil }
    var lines = [
      "127.0.0.1 localhost", "::1 localhost", "::1 ip6-localhost ip6-loopback", "fe00::0 ip6-localnet",
      "ff00::0 ip6-mcastprefix", "ff02::1 ip6-allnodes", "ff02::2 ip6-allrouters", "ff02::3 ip6-allhosts", "",
      "\(network.address.isEmpty ? "127.0.0.1" : network.address) \(network.hostname)",
    ]
    for entry in config.extraHosts {
      let parts = entry.split(separator: ":", maxSplits: 1).map(String.init)
      guard parts.count == 2, IPAddress(parts[1]) != nil else {
        throw TaskFailure(.driver, "failed to build mount for /etc/hosts: invalid IP address \"\(entry)\"")
      }
      lines.append("\(parts[1]) \(parts[0])")
    }
    return TaskSpecification.File(path: "hosts", bytes: Array((lines.joined(separator: "\n") + "\n").utf8))
  }
}

extension ContainerAddress {
  /// Reads the result of inspecting a container; nil if it has no network of its own.
  init?(_ container: JSONValue, prefersIPv6: Bool) {
    for network in container["NetworkSettings"]?["Networks"]?.object?.sorted.members ?? [] {
      guard let host = network.value[prefersIPv6 ? "GlobalIPv6Address" : "IPAddress"]?.string, !host.isEmpty else {
        continue
      }
      self.init(host: host, isAdvertised: prefersIPv6 || !["bridge", "podman"].contains(network.name))
      return
    }
    return nil
  }
}
