import Base
import Raft

/// The servers that gossip shows, of every region: which can be called, and which clients are told about. The lists are
/// cached, since reads far outnumber changes.
public struct ServerDirectory: Sendable {
  /// All entries, sorted by gossip name.
  public private(set) var all: [ServerEntry] = []
  /// Servers of our own region, whatever their status, except those of another cluster.
  public private(set) var local: [ServerEntry] = []
  /// Alive servers of our own region.
  public private(set) var localAlive: [ServerEntry] = []
  /// Servers of our own region that belong to another cluster.
  public private(set) var inOtherCluster: [ServerEntry] = []
  /// The regions of the alive servers that are not in ours, by RPC address. They cannot claim one of our addresses.
  public private(set) var otherRegions: [SocketAddress: String] = [:]
  private var otherClusterNames: Set<String> = []
  private var raftAddresses: [SocketAddress] = []
  let ownRegion: String

  /// Every change costs time in proportion to the entries, and gossip can invent ten thousand members.
  static let entriesMax = 1024

  public init(ownRegion: String) { self.ownRegion = ownRegion }

  /// The server with this gossip name (`<server>.<region>`), in any region and status.
  public subscript(name: String) -> ServerEntry? {
    let position = self.position(of: name)
    return position < all.count && all[position].gossipName == name ? all[position] : nil
  }

  /// True when something has changed.
  @discardableResult
  public mutating func update(_ entry: ServerEntry) -> Bool {
    let position = self.position(of: entry.gossipName)
    if position < all.count, all[position].gossipName == entry.gossipName {
      guard all[position] != entry else { return false }
      all[position] = entry
    } else {
      all.insert(entry, at: position)
    }
    refresh()
    return true
  }

  /// Whether `entry` may be stored. In a full directory a live server evicts one that is not alive, and a Raft peer
  /// evicts any. Raft peers and this server, whose gossip name is `own`, are never evicted.
  mutating func makeRoom(for entry: ServerEntry, own: String) -> Bool {
    guard all.count >= Self.entriesMax, self[entry.gossipName] == nil else { return true }
    let peers = Set(raftAddresses)
    let isPeer = peers.contains(entry.address)
    guard isPeer || entry.status == .alive else { return false }
    let evicted = all.first { (isPeer || $0.status != .alive) && !peers.contains($0.address) && $0.gossipName != own }
    guard let evicted else { return false }
    return remove(evicted.gossipName)
  }

  /// Removes the server with this gossip name; false if there was none.
  @discardableResult
  public mutating func remove(_ name: String) -> Bool {
    let position = self.position(of: name)
    guard position < all.count, all[position].gossipName == name else { return false }
    all.remove(at: position)
    refresh()
    return true
  }

  /// Sets which servers belong to another cluster, by gossip name.
  mutating func exclude(_ names: Set<String>) {
    guard names != otherClusterNames else { return }
    otherClusterNames = names
    refresh()
  }

  /// Sets the addresses of the Raft configuration, which stay in our region whatever gossip says.
  mutating func reserve(_ addresses: [SocketAddress]) {
    guard addresses != raftAddresses else { return }
    raftAddresses = addresses
    refresh()
  }

  private func position(of name: String) -> Int {
    var low = 0
    var high = all.count
    while low < high {
      let middle = (low + high) / 2
      if all[middle].gossipName < name { low = middle + 1 } else { high = middle }
    }
    return low
  }

  private mutating func refresh() {
    inOtherCluster = all.filter { otherClusterNames.contains($0.gossipName) }
    local = all.filter { $0.region == ownRegion && !otherClusterNames.contains($0.gossipName) }
    localAlive = local.filter { $0.status == .alive }
    otherRegions = [:]
    for server in all where server.region != ownRegion && server.status == .alive {
      otherRegions[server.address] = server.region
    }
    for address in localAlive.map(\.address) + raftAddresses { otherRegions[address] = nil }
  }

  /// The alive servers of a region; empty if the region is unknown. A member whose address belongs to a different
  /// region is left out: the server there would pass the TLS check and forward each request again, without end.
  public func alive(inRegion region: String) -> [ServerEntry] {
    if region == ownRegion { return localAlive }
    return all.filter { $0.region == region && $0.status == .alive && otherRegions[$0.address] == region }
  }

  /// Sorted names of the regions with an alive server, and of our own.
  public var regions: [String] { Set(all.filter { $0.status == .alive }.map(\.region) + [ownRegion]).sorted() }

  /// The gossip addresses of the alive servers of all regions.
  var presentAddresses: Set<SocketAddress> { Set(all.filter { $0.status == .alive }.map(\.gossipAddress)) }

  /// The gossip addresses of the failed servers of all regions, unless an alive one has taken their place.
  var failedAddresses: [SocketAddress] {
    let present = presentAddresses
    return all.filter { $0.status == .failed && !present.contains($0.gossipAddress) }.map(\.gossipAddress)
  }

  /// Where to look for the Raft peers at whose address no server is alive, assuming our gossip port if theirs is not
  /// known. Our own former address is among them, because another server may have been given it.
  func gossipAddresses(ofMissing peers: [RaftServer], _ own: RegionConfiguration) -> [SocketAddress] {
    let alive = Set(localAlive.map(\.address) + [own.raftAddress])
    return peers.compactMap { SocketAddress($0.address) }.filter { !alive.contains($0) }.map { address in
      server(address: address)?.gossipAddress ?? SocketAddress(address.host, port: own.gossipAdvertise.port)
    }
  }

  /// Whether gossip shows any server of the region, alive or not.
  public func hasServer(ofRegion region: String) -> Bool { all.contains { $0.region == region } }

  /// Whether a server of any region has this address.
  public func hasServer(at host: IPAddress) -> Bool {
    all.contains { $0.address.host == host || $0.clientAddress.host == host }
  }

  /// The server of our own region with this ID, if any.
  public func server(id: String) -> ServerEntry? { local.first { $0.id == id } }
  /// The server of our own region with this Raft address, if any.
  public func server(address: SocketAddress) -> ServerEntry? { local.first { $0.address == address } }
}
