import Base
import Configuration
import Daemon
import Flags
import Glibc
import Reactor
import Runner
import State
import Workload

/// What `init` and `join` do about the private network. The agent builds it.
extension SetUp {
  private static let setting = "private_network"

  /// For `init`: takes the flag's range, else the one in use, else the backup's, else the standard one.
  mutating func choosePrivateNetwork() throws {
    if let range = try flags.ifGiven("private-network", flags.string) ?? configuration().privateRange {
      return try usePrivateNetwork(range)
    }
    let given: AgentConfiguration = try configuration()
    guard geteuid() == 0, try given.awaitsAddress || !ResolvedAddresses(given).advertiseHTTP.host.isLoopback else {
      printNote("Tasks get no private network, which needs root and an address other than loopback.")
      return try usePrivateNetwork("")
    }
    var ranges: [String] = []
    try backup?.state().forEachNode { ranges.append($0.attribute(PrivateNetwork.Attribute.range) ?? "") }
    try usePrivateNetwork(ranges.max() ?? PrivateNetwork.standardRange)
  }

  /// Sets the range, which is empty for none. Throws if it would take addresses from one of the host's networks.
  mutating func usePrivateNetwork(_ range: String) throws {
    let former = try configuration().server.privateNetwork
    try options.set(Self.setting, range.isEmpty ? "off" : range)
    let given = try configuration()
    guard let network = given.server.privateNetwork else { return }
    if network != former, let route = PrivateHost(network).collision {
      let free = ["10.212.0.0/14", "172.28.0.0/14", "192.168.128.0/17"].compactMap(PrivateNetwork.init).first {
        PrivateHost($0).collision == nil
      }
      throw StartFailure(
        sentence: "the private network \(network) collides with this host's route to \(route). Choose another range "
          + "with `nomadd init --private-network \(free?.description ?? "RANGE")`, or none with `off`. In a running "
          + "cluster, do that on each server, and repeat `nomadd join` on each client. With a secret, set "
          + "private_network in the configuration of each server")
    }
    guard given.isClient else { return }
    if let reason = PrivateHost.unavailableReason {
      return printNote("Note: The ports of tasks will be open on this host's address, because \(reason).")
    }
    if network != former { printNote("Tasks run in the private network \(network).") }
    for limit in PrivateHost.limitsOfIPv6 { printNote("Note: \(limit)") }
    // The command that `printFirewallCommand` names may be run before the agent has a subnet.
    try PrivateHost(network).writeZone()
  }

  /// Says how to open the cluster's ports, if a firewall is on.
  func printFirewallCommand() {
    let ufw = ProgramCall(["iptables", "-S", "ufw-user-input"], within: .seconds(5))
    let opening = "To let the other hosts through this host's firewall, run: "
    if ufw.isSuccess {
      printNote(opening + "ufw allow 4646:4648/tcp && ufw allow 4647:4648/udp")
    } else if ProgramCall(["firewall-cmd", "--state"], within: .seconds(10)).isSuccess {
      printNote(
        opening + "firewall-cmd --permanent --add-port=4646-4648/tcp --add-port=4647-4648/udp && firewall-cmd --reload")
    }
  }
}
