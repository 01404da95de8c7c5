import Base

/// Choosing one of several addresses. A *preference* is the value of `prefer_network`: the name of an interface, or a
/// network in CIDR notation. Unlike an address, it stays true when DHCP hands out another lease.
extension HostFacts {
  /// The addresses that other hosts may reach, the best first: private ones, then those on the default route, then
  /// IPv4. Local bridges are left out, because their addresses are the same on every host.
  public var candidates: [InterfaceAddress] { ranked.filter { !$0.isLocalBridge } }

  /// The address to advertise when nothing is configured.
  public var defaultAddress: IPAddress? { candidates.first?.address }

  /// The best guess for a first server, which has no peer to ask. It passes over two kinds of address that usually lead
  /// nowhere, if another network card has a private one.
  public var addressForFirstServer: IPAddress? {
    let all = candidates
    guard let usual = all.first else { return nil }
    // VirtualBox and QEMU give every guest 10.0.2.15.
    let isOnEveryGuest = usual.address == .v4(0x0A00_020F)
    // DigitalOcean puts a private "anchor" address beside the public one.
    let isBesidePublic = all.contains { $0.name == usual.name && $0.isIPv4 && !$0.address.isPrivate }
    let other = all.first {
      $0.name != usual.name && $0.isIPv4 && $0.address.isPrivate && ["eth", "en"].contains(where: $0.name.hasPrefix)
    }
    return (isOnEveryGuest || isBesidePublic ? other ?? usual : usual).address
  }

  /// The address from which the host reaches its peers; nil if no route leads to another host from a candidate.
  /// `source` is the host's own address on the route to a peer.
  ///
  /// All hosts of a cluster must come to the same network, so the order of the peers does not count. IPv4 comes first,
  /// then a private peer, then one that needs no router.
  public func address(toReach peers: [IPAddress], source: (IPAddress) -> IPAddress?) -> IPAddress? {
    let all = candidates
    let routes: [(rank: [Int], address: IPAddress)] = peers.compactMap { peer in
      guard let own = source(peer), let position = all.firstIndex(where: { $0.address == own }) else { return nil }
      let isNeighbour = IPNetwork("\(own)/\(all[position].prefixLength)")?.contains(peer) ?? false
      return ([all[position].isIPv4, peer.isPrivate, isNeighbour].map { $0 ? 0 : 1 } + [position], own)
    }
    return routes.min { $0.rank.lexicographicallyPrecedes($1.rank) }?.address
  }

  /// The best address that matches a preference; nil if the host has none.
  public func address(preferring preference: String) -> IPAddress? {
    let network = IPNetwork(preference)
    return ranked.first { network?.contains($0.address) ?? ($0.name == preference) }?.address
  }

  /// The preference that leads to an address: its interface if that is enough, else its network. Nil unless the host
  /// has that address, and routers forward it.
  public func preference(for wanted: IPAddress) -> String? {
    guard let entry = ranked.first(where: { $0.address == wanted }) else { return nil }
    return address(preferring: entry.name) == wanted ? entry.name : "\(wanted)/\(entry.prefixLength)"
  }

  private var ranked: [InterfaceAddress] {
    let usable = interfaces.filter { $0.isForwardable && $0.isUp }.preferred
    return usable.filter(\.address.isPrivate) + usable.filter { !$0.address.isPrivate }
  }
}
