import Base
import State
import Wire
import Workload

/// A node that the servers no longer hear from. Its machine may still run, and serve visitors from its volumes.
struct SilentNode {
  let name: String
  /// The ways to its machine: each of its addresses, with the ports that a firewall is likely to let through.
  let addresses: [SocketAddress]

  private static let hostsMax = 8, portsMax = 16

  /// Nil if the node is ready, or has been removed.
  init?(_ id: NodeID?, in state: StateStore) {
    guard let node = id.flatMap(state.node), node.status != Node.ready else { return nil }
    name = node.name
    var hosts = Self.hosts(of: node)
    // A replacement may have its address, and all hosts have that of the engine's bridge.
    state.forEachNode { if $0.status == Node.ready { hosts.removeAll(where: Self.hosts(of: $0).contains) } }
    let published = state.allocations(on: node.id).flatMap { $0.group?.networks ?? [] }.flatMap { $0.reservedPorts }
    let agent = node.httpAddress.split(separator: ":").last.flatMap { UInt16($0) } ?? 4646
    var ports = [443, 80, agent, 22]
    for port in published.map({ UInt16(clamping: $0.value) }).sorted() where !ports.contains(port) {
      ports.append(port)
    }
    addresses = hosts.prefix(Self.hostsMax).flatMap { host in
      ports.prefix(Self.portsMax).map { SocketAddress(host, port: $0) }
    }
  }

  /// The addresses that it has registered, and those that its cloud has told it. The public ones come first.
  private static func hosts(of node: Node) -> [IPAddress] {
    // What cannot be decoded names no address.
    let attributes = ((try? node.attributes.decoded()) ?? [:]).filter {
      $0.name.hasPrefix("unique.network.") || $0.name.hasPrefix("unique.platform.")
    }
    let interfaces = ((try? node.capacity.decoded())?.interfaces ?? []).flatMap(\.addressTexts)
    var seen: Set<IPAddress> = []
    let all = ([node.address] + attributes.map(\.value) + interfaces).compactMap { IPAddress($0) }
      .filter { ($0.isPublic || $0.isPrivate) && seen.insert($0).inserted }
    return all.filter(\.isPublic) + all.filter { !$0.isPublic }
  }

  /// Why nothing may replace its volumes.
  func refusal(answeringAt address: some CustomStringConvertible) -> String {
    "\(name) still answers at \(address), so its tasks may still take writes, which would be lost. Start its agent or "
      + "repair its link, or else switch it off and repeat the command. If that is another machine, add -force"
  }
}
