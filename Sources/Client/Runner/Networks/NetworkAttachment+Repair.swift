import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Compares a fully set up network with its record, and undoes external changes. The inside of the namespace is
/// compared only if no task may change it: a task such as a VPN changes it on purpose.
extension NetworkAttachment {
  /// Whether the plugins have all succeeded, and the namespace has not gone since, as it does at a reboot.
  var isLive: Bool { record["completeFor"] != nil && NetworkNamespace.exists(path) }

  private var hostDevices: [String] {
    let interfaces = record["result"]?["interfaces"]?.array ?? []
    return interfaces.filter { $0["sandbox"] == nil }.compactMap { $0["name"]?.string }
  }

  /// The host ends of the veth pairs into the namespace. Their names are random, and they vanish with the namespace.
  private var hostVeths: [String] { hostDevices.filter { $0.hasPrefix("veth") } }

  private func plugin(ofType type: String) -> JSONValue? { plugins.first { $0["type"]?.string == type } }

  /// Mounts the namespace at `path` again if that file was deleted while tasks run in it. Returns whether it did.
  func restoreNamespace() throws(TaskFailure) -> Bool {
    // The kernel reuses the inode of a destroyed namespace, so a veth device must prove that this one still exists.
    guard record["completeFor"] != nil, !NetworkNamespace.exists(path), let inode = record["namespace"]?.string,
      let veth = hostVeths.first, try Self.device(veth) != nil,
      let process = UInt64(inode).flatMap({ HostNetwork.processesByNamespace()[$0] }),
      let file = OpenedFile(onHost: "\(process)/ns/net"), file.status.map({ "\($0.st_ino)" }) == inode
    else { return false }
    defer { withExtendedLifetime(file) {} }
    try mountNamespace(file.descriptorPath)
    return true
  }

  /// What is wrong with the devices on either side, as a sentence; nil if nothing is.
  func deviceFault() throws(TaskFailure) -> String? {
    // An interrupted repair needs its own flag, because plugins such as `macvlan` have no host device to check.
    if record["isReconnecting"] != .none { return "an earlier repair had not been finished" }
    var master: NetworkDevice?
    if let bridgeName { master = try Self.device(bridgeName) }
    for name in hostDevices {
      guard let device = try Self.device(name) else { return "the device \(name) was gone" }
      guard device.isUp else { return "the device \(name) was down" }
      if let master, hostVeths.contains(name), device.master != master.index { return "\(name) was not on its bridge" }
    }
    if let address = gateway?.address, !HostNetwork.has(address) { return "the bridge had lost its address \(address)" }
    guard let wanted = record["inside"]?.array?.compactMap(\.string) else { return nil }
    let found = try HostNetwork.addressesAndRoutes(in: path)
    guard let missing = wanted.first(where: { !found.contains($0) }) else { return nil }
    return missing.hasPrefix("route") ? "its namespace had lost a route" : "its namespace had lost the \(missing)"
  }

  /// Records the namespace's current addresses and routes as the desired state. Plugins other than `bridge` may have a
  /// daemon that changes them.
  mutating func recordAddressesAndRoutes() throws(TaskFailure) {
    guard record["comparesInside"]?.bool == true, bridgeName != nil else { return }
    record["inside"] = .array(try HostNetwork.addressesAndRoutes(in: path).map(JSONValue.string))
  }

  /// Restores the host's route to the bridge's subnet. Returns whether it has done so. The plugins cannot: the kernel
  /// makes that route only when the bridge gets its address.
  func restoreRoute() throws(TaskFailure) -> Bool {
    // The routes of a bridge that belongs to a VRF are not in the main table.
    guard let gateway, case .v4(let address)? = IPAddress(gateway.address), let bridgeName,
      let bridge = try Self.device(bridgeName), bridge.master == 0
    else { return false }
    do throws(LoopError) { return try bridge.restoreRoute(from: address, prefixLength: gateway.prefixLength) } catch {
      throw TaskFailure(.setup, "the bridge \(bridgeName): \(error)")
    }
  }

  /// Enables the bridge's own `forwarding` sysctl, which `ip_forward` does not reflect. Returns whether it was off.
  func restoreForwarding() throws(TaskFailure) -> Bool {
    guard needsForwarding, let bridgeName else { return false }
    let file = "/proc/sys/net/ipv4/conf/\(bridgeName)/forwarding"
    // Turning `ip_forward` on enables forwarding on all devices.
    guard FileBytes.read(file) == "0\n", FileBytes.read(HostNetwork.ipForwardPath) != "0\n" else { return false }
    guard FileBytes.overwriteInPlace(file, with: Array("1".utf8)) else {
      throw TaskDirectory.failure("turn forwarding on for the bridge \(bridgeName)")
    }
    return true
  }

  private var bridgeName: String? { plugin(ofType: "bridge").map { $0["bridge"]?.string ?? "cni0" } }

  /// The IPv4 address of the bridge, if the plugin gives it one.
  private var gateway: (address: String, prefixLength: Int)? {
    for entry in needsForwarding ? record["result"]?["ips"]?.array ?? [] : [] {
      guard let address = entry["gateway"]?.string, !address.contains(":"),
        let length = entry["address"]?.string?.split(separator: "/").last.flatMap({ Int($0) })
      else { continue }
      return (address, length)
    }
    return nil
  }

  static func device(_ name: String) throws(TaskFailure) -> NetworkDevice? {
    do throws(LoopError) { return try NetworkDevice.named(name) } catch { throw TaskFailure(.setup, "\(error)") }
  }

  /// Calls the plugins again in the same namespace, so that the tasks keep their sockets, and if possible their
  /// address. The record marks the repair as in progress until it succeeds, so a failed or interrupted attempt is
  /// retried.
  mutating func reconnect() throws(TaskFailure) {
    let arguments = record["arguments"]?.string ?? "IgnoreUnknown=true"
    record["isReconnecting"] = true
    try store()
    var next = self
    next.record["isReconnecting"] = nil
    if isBridge { next.record["plugins"] = .array(settings.withCurrentSubnet(plugins)) }
    // `DEL` fails for resources that are already gone. Only the result of `ADD` matters.
    _ = deletePlugins()
    do throws(TaskFailure) {
      // `host-local` takes the address to assign from the argument `IP`.
      try next.addPlugins(arguments: address.isEmpty ? arguments : "\(arguments);IP=\(address)", isRecorded: false)
    } catch {
      _ = next.deletePlugins()
      try next.addPlugins(arguments: arguments, isRecorded: false)
    }
    try next.store()
    self = next
  }

  /// Writes the lease of `host-local` again if it is gone, or another group could get the same address. Returns whether
  /// it has done so.
  func restoreLease() throws(TaskFailure) -> Bool {
    guard !address.isEmpty, let directory = plugins.compactMap(NetworkSettings.leaseDirectory).first,
      FileTree.status("\(directory)/\(address)") == nil
    else { return false }
    for place in ["\(directory)/..".canonicalPath, directory] { unsafe mkdir(place, 0o755) }
    let lease = Array("\(allocation)\r\n\(GroupNetwork.interface)".utf8)
    guard FileBytes.truncateAndWrite("\(directory)/\(address)", with: lease) else {
      throw TaskDirectory.failure("write \(directory)/\(address)")
    }
    return true
  }

  /// Whether the host must forward packets for this network.
  var needsForwarding: Bool { plugin(ofType: "bridge")?["isGateway"]?.bool == true }

  // MARK: The firewall

  /// The rules that the plugins have written; nil if they could not be read when the network was made.
  var recordedRules: (own: [FirewallRules.Rule], shared: [FirewallRules.Rule])? {
    guard let own = record["ownRules"]?.string, let shared = record["sharedRules"]?.string else { return nil }
    // A network without rules of its own has recorded no shared ones, but needs the loopback guards too.
    let recorded = FirewallRules(saved: shared).rules
    return (FirewallRules(saved: own).rules, recorded + loopbackGuards.filter { !recorded.contains($0) })
  }

  private var loopbackGuards: [FirewallRules.Rule] {
    guard let bridgeName, plugin(ofType: "portmap") != nil else { return [] }
    return FirewallRules.loopbackGuards(bridge: bridgeName)
  }

  /// Adds the missing loopback guards. Must run before the plugins, which make the host's loopback addresses reachable
  /// from the bridge.
  func guardLoopback() throws(TaskFailure) {
    let guards = loopbackGuards
    guard !guards.isEmpty else { return }
    try HostNetwork.withHostLock { () throws(TaskFailure) in
      let firewall = try HostNetwork.firewall()
      let missing = guards.filter { !firewall.rules.contains($0) }
      if !missing.isEmpty { try HostNetwork.changeFirewall(firewall.script(removing: [], adding: missing)) }
    }
  }

  /// Records the network's current rules as the desired state. Call `store` afterwards.
  mutating func recordRules(in firewall: FirewallRules) {
    let own = firewall.rules(of: allocation, address: address)
    record["ownRules"] = .string(FirewallRules.saved(own))
    record["sharedRules"] = .string(
      FirewallRules.saved(own.isEmpty ? [] : firewall.sharedRules(bridge: settings.bridgeName)))
    // If the namespace's file has just been deleted, keep the recorded inode, which is needed to restore it.
    if let inode = HostNetwork.inode(of: path) { record["namespace"] = .string("\(inode)") }
  }

  /// Deletes the network's UDP conntrack entries. A sender with a fixed source port would otherwise keep its stale NAT
  /// translation for as long as it sends.
  func resetConntrack() throws(TaskFailure) {
    let mappings = plugins.flatMap { $0["runtimeConfig"]?["portMappings"]?.array ?? [] }
    let ports = mappings.compactMap { $0["hostPort"]?.integer.flatMap { UInt16(exactly: $0) } }
    guard case .v4(let source)? = IPAddress(address) else { return }
    do throws(LoopError) { try Conntrack.deleteUDP(from: source, orTo: ports) } catch {
      throw TaskFailure(.setup, "\(error)")
    }
  }

  /// Whether a `bridge` network lacks rules in `filter` or `nat`. This rough check is for when no rules are recorded.
  func lacksRules(in firewall: FirewallRules) -> Bool {
    isBridge && Set(firewall.rules(of: allocation, address: address).map(\.table)) != ["filter", "nat"]
  }
}
