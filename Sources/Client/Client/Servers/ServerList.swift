import Base

/// The addresses of a client's servers, and what it has learned about them.
///
/// Servers list the addresses that they advertise. Behind NAT or a tunnel those are unreachable or belong to other
/// hosts, so an address is used for other calls only after a heartbeat has been answered there.
struct ServerList: Hashable, Sendable {
  /// The advertised addresses, in the order in which they are tried. Until a server responds, the configured ones.
  private(set) var listed: [SocketAddress] = []
  /// The server for the client's own calls. It answered the last heartbeat and has stayed connected since.
  private(set) var first: SocketAddress?
  /// The last address that answered, if the servers do not list it.
  private(set) var unlistedServer: SocketAddress?
  /// Listed addresses that failed while `unlistedServer` worked. They are asked last.
  private var unreachable: Set<SocketAddress> = []
  /// Addresses at which another cluster answers. Only heartbeats go there, and last.
  private(set) var inOtherCluster: Set<SocketAddress> = []
  /// The server that runs in the same agent.
  let own: SocketAddress?
  /// The servers that are much farther than another.
  private(set) var far: Set<SocketAddress> = []

  init(_ addresses: [SocketAddress], own: SocketAddress? = nil) {
    listed = Self.unique(addresses)
    self.own = own
  }

  var isEmpty: Bool { addresses.isEmpty }

  /// The addresses for forwarded calls, which cannot wait for a successful heartbeat. The most promising is first.
  var addresses: [SocketAddress] {
    Self.unique([first, unlistedServer].compactMap(\.self) + usableServers + listed).filter {
      !inOtherCluster.contains($0)
    }
  }

  /// The order of a heartbeat round: the head of the list, to spread clients, then the addresses known to work.
  var heartbeatOrder: [SocketAddress] {
    let usableServers = usableServers
    return Self.unique([usableServers.first, first, unlistedServer].compactMap(\.self) + usableServers)
  }

  private var usableServers: [SocketAddress] {
    listed.filter { !unreachable.contains($0) && !inOtherCluster.contains($0) }
  }

  // MARK: Heartbeat results

  /// Records a successful heartbeat. Call it after adopting the response's server list. `failed` are the addresses at
  /// which this round failed.
  mutating func answered(at address: SocketAddress, failed: [SocketAddress]) {
    first = address
    inOtherCluster.remove(address)
    unreachable.remove(address)
    unlistedServer = listed.contains(address) ? nil : address
    moveToFront(address)
    if unlistedServer != nil { unreachable.formUnion(failed.filter(listed.contains)) }
  }

  mutating func failed(at address: SocketAddress) {
    if first == address { first = nil }
    moveToEnd(address)
  }

  mutating func markOtherCluster(at address: SocketAddress) {
    inOtherCluster.insert(address)
    if unlistedServer == address { unlistedServer = nil }
    failed(at: address)
  }

  /// Gives every address another chance.
  mutating func forgetFailures() {
    unreachable = []
    inOtherCluster = []
  }

  // MARK: Order and members

  mutating func moveToEnd(_ address: SocketAddress) {
    guard let position = listed.firstIndex(of: address) else { return }
    listed.append(listed.remove(at: position))
  }

  private mutating func moveToFront(_ address: SocketAddress) {
    guard let position = listed.firstIndex(of: address), position > 0 else { return }
    listed.insert(listed.remove(at: position), at: 0)
  }

  /// Draws an order among the servers that are equally near.
  mutating func shuffle(using random: inout RandomSource) {
    listed.shuffle(using: &random)
    putLast(far)
  }

  /// Adopts a measurement of the distances.
  mutating func putLast(_ farServers: Set<SocketAddress>) {
    far = farServers.intersection(listed)
    listed = listed.filter { !far.contains($0) } + listed.filter(far.contains)
    if let own { moveToFront(own) }
  }

  /// Replaces the old addresses of a DNS name with its new ones.
  mutating func replace(_ old: [SocketAddress], with new: [SocketAddress]) {
    listed = Self.unique(listed.filter { !old.contains($0) } + new)
  }

  /// Adopts a list from a server; true if it changed anything. A list with the same members keeps the current order.
  /// Otherwise the list is shuffled to spread clients, but the server in use stays first if it is included, because
  /// moving would break a working session.
  mutating func replace(with list: [SocketAddress], using random: inout RandomSource) -> Bool {
    let members = Set(list)
    guard members != Set(listed) else { return false }
    let current = listed.first
    listed = Self.unique(list)
    shuffle(using: &random)
    unreachable.formIntersection(members)
    if let current { moveToFront(current) }
    return true
  }

  /// Adopts an operator's list in its order.
  mutating func replace(with list: [SocketAddress]) {
    listed = Self.unique(list)
    unlistedServer = nil
    forgetFailures()
  }

  static func unique(_ list: [SocketAddress]) -> [SocketAddress] {
    var seen: Set<SocketAddress> = []
    return list.filter { seen.insert($0).inserted }
  }
}
