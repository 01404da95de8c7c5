import Base
import Workload

/// The devices of the private network. Firewall rules match them by their prefix.
public enum PrivateDevice {
  /// What all names begin with.
  public static let prefix = "nomad-"
  /// The bridge of the groups, which has the node's address.
  public static let groups = "nomad-br"
  /// The bridge that the container engine makes.
  public static let containers = "nomad-ct"
  /// WireGuard's device.
  public static let tunnel = "nomad-wg"
  /// The three of them.
  public static let all = [groups, containers, tunnel]
  /// The least that IPv6 allows. With WireGuard's usual 1420, large replies stall on paths that are tunnels themselves.
  public static let mtu = 1280
}

/// The rules that keep the private network private, and let it pass the host's own firewall.
///
/// A packet must pass every table. So what is forbidden is in a table of its own, which neither ufw nor firewalld
/// touches, and the rules in their tables can be few and wide.
public struct PrivateFirewall: Equatable, Sendable {
  private let network: PrivateNetwork
  private let subnet: PrivateNetwork.Subnet
  /// The ports of the host that the network may reach.
  public var admitted = Set(HostPort.both(53) + [HostPort(Int(DirectOffer.port), .tcp)])
  /// The ports of the host that only the network may reach.
  public var hidden: Set<HostPort> = []
  /// The public ports of the host's tasks, which its other tasks may reach in spite of ufw. Only IPv4 counts.
  public var published: Set<SocketAddress> = []
  /// The `rules` of a `ServicePlan`.
  public var services = ServiceRules()

  /// The input of `nft -f` that removes the table if it exists.
  public static let removal = "table inet nomadd {}\ndelete table inet nomadd\n"

  /// Tells iptables that a packet goes to one of `published`, so that its rules need not follow the tasks.
  private static let passMark = "0x6e6d0064"

  public init(_ network: PrivateNetwork, _ subnet: PrivateNetwork.Subnet) {
    self.network = network
    self.subnet = subnet
  }

  /// The input of `nft -f` that replaces the table in one step; nil if `ruleset` shows that it is current.
  public func script(replacing ruleset: String) -> String? {
    let (sets, mark) = marked
    if ruleset.contains("elements = { \(mark) }") { return nil }
    return Self.removal + "table inet nomadd {\n" + chains + sets.map(\.declaration).joined() + "}\n"
  }

  /// What makes this table of the former one; nil if they differ in their rules, and `script` is needed.
  public func changes(from former: PrivateFirewall) -> ElementChanges? {
    chains == former.chains ? ElementChanges(from: former.marked.sets, to: marked.sets) : nil
  }

  /// The sets, and one more with a checksum of the whole table. It covers the rules, so that an upgrade replaces them.
  private var marked: (sets: [ElementSet], mark: ElementSet.Value) {
    let bytes = Array((chains + services.sets.map(\.declaration).joined()).utf8)
    let mark = ElementSet.Value.mark(CRC32.checksum(bytes.bytes))
    return (services.sets + [ElementSet("checksum", "mark", [.init(mark)])], mark)
  }

  /// Engines and CNI plugins masquerade whatever leaves their bridge. Only the first translation of a connection
  /// counts, so translating its source to itself lets the receiver see the task's address.
  ///
  /// A hidden port gets the replies to what it has sent, but a stranger who came before it was hidden is cut off.
  /// The ports of mirrors admit only the first address of each subnet, which is the node's own.
  private var chains: String {
    let list = { (ports: Set<HostPort>) in
      "{ \(ports.map { "\($0.transport.rawValue) . \($0.number)" }.sorted().joined(separator: ", ")) }"
    }
    let own = "\"\(PrivateDevice.prefix)*\""
    let port = "meta l4proto { tcp, udp } meta l4proto . th dport"
    let places = published.filter { if case .v4 = $0.host { true } else { false } }.map { "\($0.host) . \($0.port)" }
    let toPublished = "meta l4proto { tcp, udp } ip daddr . th dport { \(places.sorted().joined(separator: ", ")) }"
    let mirrors: String = "\(VolumeMirror.ports.lowerBound)-\(VolumeMirror.ports.upperBound)"
    let fixed = """
        chain guard {
          type filter hook prerouting priority raw
          iifname "\(PrivateDevice.tunnel)" ip daddr != \(subnet) drop
          iifname \(own) accept
          iifname "lo" accept
          ip saddr \(network) drop
          ip daddr \(network) drop
        }
        chain ports {
          type filter hook input priority filter - 1
          ct direction reply accept
          iifname "lo" accept
          \(hidden.isEmpty ? "" : "iifname != \(own) \(port) \(list(hidden)) drop")
          ct state established,related accept
          iifname "\(PrivateDevice.tunnel)" ip saddr & 0.0.1.255 == 0.0.0.1 tcp dport \(mirrors) accept
          ip daddr \(network) \(port) != \(list(admitted)) reject
          \(places.isEmpty ? "" : "iifname \(own) \(toPublished) meta mark set \(Self.passMark)")
        }
        chain sources {
          type nat hook postrouting priority srcnat - 1
          ct status dnat accept
          ip saddr \(subnet) ip daddr \(network) snat ip to ip saddr
        }

      """
    return fixed + services.chains
  }

  /// What ufw and other users of iptables must let through, as `iptables -S` prints it after `-A`.
  public static func passes(for network: PrivateNetwork) -> [String] {
    let own = PrivateDevice.prefix + "+"
    return [
      "INPUT -d \(network) -i \(own)", "FORWARD -i \(own) -o \(own)", "OUTPUT -o \(own)",
      "INPUT -i \(own) -m mark --mark \(passMark)",
    ].map { $0 + " -j ACCEPT" }
  }

  /// The same for firewalld. A zone's target lets packets be forwarded, whereas its rules concern only the host.
  public static func zone(for network: PrivateNetwork) -> String {
    """
    <?xml version="1.0" encoding="utf-8"?>
    <zone target="ACCEPT">
      <short>nomadd</short>
      <description>The tasks of nomadd's private network.</description>
      <source address="\(network)"/>
      <service name="http"/>
      <service name="https"/>
      <rule family="ipv4"><destination address="\(network)"/><accept/></rule>
      <rule priority="32767"><reject/></rule>
    </zone>

    """
  }

  /// The firewall in `nft list ruleset inet` that only the operator can open, and how; nil if there is none.
  public static func obstacle(in ruleset: String) -> NetworkFault? {
    let own = "\"\(PrivateDevice.prefix)*\""
    let needs = [
      ("input", "iifname \(own)"), ("output", "oifname \(own)"), ("forward", "iifname \(own)"),
      ("forward", "oifname \(own) ct state established,related"), ("forward", "oifname \(own) ct status dnat"),
    ]
    for table in ("\n" + ruleset).split(separator: "\ntable inet ") {
      let name = table.prefix { $0 != " " }
      if name == "firewalld" {
        guard table.contains("chain filter_INPUT"), !table.contains("chain filter_IN_nomadd") else { continue }
        return NetworkFault(.firewalldBlocks)
      }
      var commands: [String] = []
      for chain in table.split(separator: "\n\tchain ") where chain.contains("policy drop;") {
        // The operator's rule may be in a chain that this one calls.
        let rules = chain.contains("jump ") || chain.contains("goto ") ? table : chain
        guard !rules.contains("\"\(PrivateDevice.prefix)") else { continue }
        for (hook, match) in needs where chain.contains("hook \(hook) ") {
          commands.append("insert rule inet \(name) \(chain.prefix { $0 != " " }) \(match) accept")
        }
      }
      guard !commands.isEmpty else { continue }
      return NetworkFault(.tableBlocks, String(name), command: "nft '\(commands.joined(separator: "; "))'")
    }
    return nil
  }
}
