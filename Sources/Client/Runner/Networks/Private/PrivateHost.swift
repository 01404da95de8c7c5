import Base
import Client
import Glibc
import Mesh
import Reactor
import Workload

/// The host's devices, routes and rules for the private network. Each function changes only what differs, so the same
/// call builds and repairs. All of them block.
public struct PrivateHost: Sendable {
  let network: PrivateNetwork

  private static let zonePath = "/etc/firewalld/zones/nomadd.xml"

  public init(_ network: PrivateNetwork) { self.network = network }

  // MARK: Looking

  /// Why this host cannot take part, and the remedy; nil if it can.
  public static var unavailableReason: String? {
    guard geteuid() == 0 else { return "the private network needs root; run the agent as root" }
    return ProgramCall(["nft", "list", "tables"]).isSuccess && ProgramCall(["ip", "-V"]).isSuccess
      ? nil : "the private network needs nft and ip; install nftables and iproute2, and restart the agent"
  }

  /// Keeps other agents of this host from managing the devices until this process ends. False if one does already.
  public static func claim() -> Bool {
    let path = "/var/run/nomadd-network-\(HostNetwork.inode(of: "/proc/self/ns/net") ?? 0).lock"
    let lock = unsafe open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
    // Where there can be no lock, as on a full /run, tasks must still not become public.
    return lock < 0 || lockf(lock, F_TLOCK, 0) == 0
  }

  /// A route or an address of the host that the network would take addresses from, as `NETWORK on DEVICE`.
  public var collision: String? {
    guard let range = IPNetwork(network.description) else { return nil }
    // A wider route, such as a company's to 10.0.0.0/8, says as little about the range as the default route does.
    let route = HostNetwork.routes.first {
      $0.network.prefixLength >= range.prefixLength && $0.device != "*"
        && !$0.device.hasPrefix(PrivateDevice.prefix) && network.overlaps($0.network)
    }
    if let route { return "\(route.network) on \(route.device)" }
    return HostSystem.interfaces().first { !$0.name.hasPrefix(PrivateDevice.prefix) && range.contains($0.address) }
      .map { "\($0.address) on \($0.name)" }
  }

  /// What tasks cannot do over this host's IPv6, and the remedies, as sentences.
  public static var limitsOfIPv6: [String] {
    guard HostNetwork.hasIPv6 else { return [] }
    let noWayOut =
      "Containers and bridge groups will not reach the internet: they use IPv4, for which this host has no default "
      + "route. Add one, as with clatd behind NAT64, or run such tasks on the host's network."
    let noWayIn = "The public ports of containers and bridge groups answer over IPv6 only once Docker is installed."
    let hasRoute = HostNetwork.routes.contains { $0.network.prefixLength <= 1 && $0.device != "*" }
    return (hasRoute ? [] : [noWayOut]) + (NetworkAttachment.relayProgram == nil ? [noWayIn] : [])
  }

  // MARK: The firewall

  /// Adds `PrivateFirewall.passes`. `saved` is what `iptables-save` prints.
  func addPasses(missingFrom saved: String) throws(TaskFailure) {
    let lines = saved.split(separator: "\n")
    for pass in PrivateFirewall.passes(for: network) where !lines.contains("-A \(pass)") {
      let rule = pass.fields(separatedBy: " ")
      // Only a missing rule gives 1. A host without iptables has nothing there to pass.
      guard ProgramCall(["iptables", "-w", "-C"] + rule).exitCode == 1 else { continue }
      try Self.run(["iptables", "-w", "-I"] + rule)
    }
  }

  /// Gives firewalld, if it is installed, a zone for its next start or reload. The operator's additions to it stay.
  public func writeZone() throws(TaskFailure) {
    guard FileTree.status("/etc/firewalld/zones") != nil, FileBytes.read(Self.zonePath)?.contains("\(network)") != true,
      !FileBytes.replaceAtomically(Self.zonePath, with: Array(PrivateFirewall.zone(for: network).utf8))
    else { return }
    throw TaskDirectory.failure("write \(Self.zonePath)")
  }

  // MARK: Devices

  /// A script that hardens the host may have turned it off, which cuts every container off.
  func enableForwarding() throws(TaskFailure) {
    let path = HostNetwork.ipForwardPath
    guard FileBytes.read(path) == "0\n", !FileBytes.overwriteInPlace(path, with: Array("1".utf8)) else { return }
    throw TaskDirectory.failure("turn net.ipv4.ip_forward on")
  }

  /// Makes the bridge that has the node's address.
  func makeBridge(for subnet: PrivateNetwork.Subnet) throws(TaskFailure) {
    let name = PrivateDevice.groups
    // The CNI plugin makes the bridge too if it is missing.
    try HostNetwork.withHostLock { () throws(TaskFailure) in
      var commands: [String] = []
      if try NetworkAttachment.device(name) == nil {
        // A bridge without an address of its own takes that of a port, and changes it when that port goes.
        commands.append("link add \(name) address 02:6e:6d:64:00:01 mtu \(PrivateDevice.mtu) type bridge")
      }
      for own in HostNetwork.ownAddresses ?? []
      where PrivateDevice.all.contains(own.device) && !subnet.contains(.v4(own.host)) {
        commands.append("address flush dev \(own.device) to \(IPAddress.v4(own.host))")
      }
      // Without this route, packets for other nodes would leave in the clear while there is no tunnel.
      if !hasRoute(through: "*") { commands.append("route replace unreachable \(network) metric 4000") }
      try Self.change(commands + raising(name, address: subnet.node, prefixLength: 24))
    }
  }

  /// Makes the WireGuard device, and returns its index; nil if the host has no WireGuard.
  func makeTunnel() throws(TaskFailure) -> Int? {
    let name = PrivateDevice.tunnel
    if let device = try NetworkAttachment.device(name) { return Int(device.index) }
    if !ProgramCall(["ip", "link", "add", name, "type", "wireguard"]).isSuccess {
      // It goes into the background, outlives the agent, and ends when its device is deleted.
      guard ProgramCall(["setsid", "--wait", "wireguard-go", name]).isSuccess else { return nil }
    }
    return try NetworkAttachment.device(name).map { Int($0.index) }
  }

  /// Gives the WireGuard device its key and its peers. Returns it as it was found.
  func configureTunnel(key: TunnelKey, peers: inout TunnelPeers) throws(TaskFailure) -> TunnelPeers.Device {
    let name = PrivateDevice.tunnel
    let device = TunnelPeers.Device(dump: try Self.run(["wg", "show", name, "dump"]))
    var words = device.publicKey == key.publicKey ? [] : ["private-key", "/dev/stdin"]
    if device.port != PrivateNetwork.tunnelPort { words += ["listen-port", "\(PrivateNetwork.tunnelPort)"] }
    words += peers.changes(to: device)
    if !words.isEmpty { try Self.run(["wg", "set", name] + words, key.secret) }
    return device
  }

  /// Gives the WireGuard device its address and its route.
  func raiseTunnel(for subnet: PrivateNetwork.Subnet) throws(TaskFailure) {
    let name = PrivateDevice.tunnel
    // Podman refuses a subnet that the prefix of an address covers, so the range is only a route.
    var commands = try raising(name, address: subnet.node, prefixLength: 32)
    if !commands.isEmpty || !hasRoute(through: name) {
      commands.append("route replace \(network) dev \(name) src \(subnet.node)")
    }
    try Self.change(commands)
  }

  func removeTunnel() throws(TaskFailure) {
    if try NetworkAttachment.device(PrivateDevice.tunnel) != nil {
      try Self.change(["link delete \(PrivateDevice.tunnel)"])
    }
  }

  /// Undoes everything but the bridges, on which tasks may still run.
  func leave() throws(TaskFailure) {
    try removeTunnel()
    try Self.change(Self.routing(nil, from: .any4))
    if hasRoute(through: "*") { try Self.change(["route delete unreachable \(network) metric 4000"]) }
    for rule in PrivateFirewall.passes(for: network) {
      ProgramCall(["iptables", "-w", "-D"] + rule.fields(separatedBy: " "))
    }
    unsafe unlink(Self.zonePath)
    try Self.run(["nft", "-f", "-"], PrivateFirewall.removal)
  }

  private func hasRoute(through device: String) -> Bool {
    HostNetwork.routes.contains { $0.device == device && $0.network.description == network.description }
  }

  /// The commands that give a device its address and bring it up; empty if it is so.
  private func raising(_ name: String, address: IPAddress, prefixLength: Int) throws(TaskFailure) -> [String] {
    let hasAddress = HostNetwork.ownAddresses?.contains { $0.device == name && .v4($0.host) == address } == true
    if hasAddress, try NetworkAttachment.device(name)?.isUp == true { return [] }
    return ["address replace \(address)/\(prefixLength) dev \(name)", "link set \(name) mtu \(PrivateDevice.mtu) up"]
  }

  static func change(_ commands: [String]) throws(TaskFailure) {
    if !commands.isEmpty { try run(["ip", "-batch", "-"], commands.map { $0 + "\n" }.joined()) }
  }

  @discardableResult static func run(_ words: [String], _ input: String = "") throws(TaskFailure) -> String {
    let call = ProgramCall(words, input: Array(input.utf8), outputBytesMax: 1 << 20)
    guard call.isSuccess else {
      let reason = call.errors.prefix { $0 != "\n" }
      throw TaskFailure(.setup, "\(words[0]) has failed with \"\(reason)\"")
    }
    return String(decoding: call.output, as: UTF8.self)
  }
}
