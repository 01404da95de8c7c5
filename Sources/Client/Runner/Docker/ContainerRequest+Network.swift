import Base
import Client
import HTTP
import Workload

/// Containers in the network of their group.
extension ContainerRequest {
  /// A container's own `network_mode` wins.
  var groupNetwork: GroupNetwork? { (config.texts["network_mode"] ?? "").isEmpty ? specification.network : nil }

  /// Docker gives a container the name of the one whose network it joins. Podman 4.3.1 and 5.8.2 must be told.
  var hostname: String? {
    let own = config.texts["hostname"] ?? ""
    return own.isEmpty && isPodman ? groupNetwork?.hostname : own
  }

  /// The task's part of the group's `/etc/hosts`. The engine's file would lack the address that CNI assigned.
  func hosts() throws(TaskFailure) -> GroupHosts? {
    guard let network = groupNetwork else { return nil }
    var hosts = GroupHosts(own: "\(network.address.isEmpty ? "127.0.0.1" : network.address) \(network.hostname)")
    for entry in config.extraHosts {
      let parts = entry.split(separator: ":", maxSplits: 1).map(String.init)
      guard parts.count == 2, IPAddress(parts[1]) != nil else {
        throw TaskFailure(.driver, "failed to build mount for /etc/hosts: invalid IP address \"\(entry)\"")
      }
      hosts.extra.append("\(parts[1]) \(parts[0])")
    }
    return hosts
  }

  // MARK: Name servers

  /// The keys about name servers that the task sets, each with the word for it in a `resolv.conf`.
  var resolverKeys: [(key: String, word: String, values: [String])] {
    [
      ("dns_servers", "nameserver", config.dnsServers.filter { IPAddress($0) != nil }),
      ("dns_search_domains", "search", config.dnsSearches), ("dns_options", "options", config.dnsOptions),
    ].filter { !$0.2.isEmpty }
  }

  /// A container that joins a network gets the `resolv.conf` of the network's owner, whatever it asks for. The owner
  /// has the mode `none`, for which Docker 20.10.24 writes the host's servers, and Podman 4.3.1 and 5.8.2 nothing.
  private var needsOwnResolver: Bool {
    groupNetwork != nil && !specification.hasResolver && (isPodman || !resolverKeys.isEmpty)
  }

  /// Whether the container's `resolv.conf` is a file in the task's directory.
  var hasResolver: Bool { specification.hasResolver || needsOwnResolver }

  /// The task's keys, and for the rest the host's settings. `host` reads a file of the host.
  func resolverFile(host: (String) -> String?) -> TaskSpecification.File? {
    guard needsOwnResolver else { return nil }
    let values = { (text: String?, word: String) -> [[String]] in
      (text ?? "").split(separator: "\n").map { $0.split(whereSeparator: \.isWhitespace).map(String.init) }
        .filter { $0.first == word }.map { Array($0.dropFirst()) }
    }
    let file = host("/etc/resolv.conf")
    // Nothing listens on the loopback addresses of the group's network. Behind its own, systemd-resolved has these.
    let servers = [file, host("/run/systemd/resolve/resolv.conf")].map { text in
      values(text, "nameserver").compactMap(\.first).filter { IPAddress($0)?.isLoopback == false }
    }
    var settings: NameMap<[String]> = [
      "nameserver": servers.first { !$0.isEmpty } ?? [],
      "search": values(file, "search").last ?? values(file, "domain").last ?? [],
      "options": values(file, "options").flatMap(\.self),
    ]
    for given in resolverKeys { settings[given.word] = given.values }
    var text = (settings["nameserver"] ?? []).map { "nameserver \($0)\n" }.joined()
    for word in ["search", "options"] {
      if let list = settings[word], !list.isEmpty { text += "\(word) \(list.joined(separator: " "))\n" }
    }
    return TaskSpecification.File(path: TaskSpecification.resolverPath, bytes: Array(text.utf8))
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
