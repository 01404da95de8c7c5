import Base
import Configuration
import Glibc
import Reactor

/// Keeps the other users of this host from the rights that its addresses have where no credential is checked. Such a
/// user could otherwise run a job as root.
///
/// Trusted are root, the agent's user, the members of its group, and the user who has started it with sudo.
struct LocalUsers {
  private let owners: SocketOwners
  private let listeners: Set<ListenerTag>
  private let addresses: Set<IPAddress>
  private let trustedNetworks: [IPNetwork]
  private let trusted: Set<UInt32>

  /// Has the network report the connections of other users as coming from `IPAddress.localUser`. Returns false if the
  /// kernel does not tell who owns a socket.
  static func separate(on network: NetworkShell, _ given: AgentConfiguration, probing listener: SocketAddress) -> Bool {
    var listeners: Set<ListenerTag> = given.acl.isEnabled ? [] : [.http]
    if !given.tls.rpc { listeners.formUnion([.rpc, .gossip]) }
    guard !listeners.isEmpty else { return true }
    guard let owners = SocketOwners(probing: listener) else { return false }
    let sudoUser: UInt32 = ProcessEnvironment.all["SUDO_UID"].flatMap { UInt32($0) } ?? 0
    let users = LocalUsers(
      owners: owners, listeners: listeners, addresses: Set(given.agent.hostAddresses),
      trustedNetworks: given.agent.api.trustedNetworks, trusted: [0, geteuid(), sudoUser])
    network.attributeSource = users.source
    return true
  }

  private func source(_ from: SocketAddress, to local: () -> SocketAddress, on tag: ListenerTag) -> SocketAddress {
    guard listeners.contains(tag), from.host.isLoopback || addresses.contains(from.host),
      !trustedNetworks.contains(where: { $0.contains(from.host) || $0.contains(.loopback) })
    else { return from }
    let user: UInt32? = owners.owner(ofSocketAt: from, connectedTo: local())
    if let user, trusted.contains(user) || Self.isInOwnGroup(user) { return from }
    return SocketAddress(.localUser(user), port: from.port)
  }

  private static func isInOwnGroup(_ user: UInt32) -> Bool {
    guard let entry = unsafe getpwuid(user) else { return false }
    var groups = [gid_t](repeating: 0, count: 256)
    var count = Int32(groups.count)
    guard unsafe getgrouplist(entry.pointee.pw_name, entry.pointee.pw_gid, &groups, &count) >= 0 else { return false }
    return groups.prefix(Int(count)).contains(getegid())
  }
}
