import Base
import Client
import Discovery
import Glibc
import Reactor
import Workload

/// The I/O layer of a `DiscoveryMachine`, in the agent and in the standby process. Its owner passes on the events of
/// the streams, and calls `endTurn`.
final class DiscoveryShell {
  private(set) var machine: DiscoveryMachine
  var effects: Effects
  /// Carries out a `.call` directive.
  var call: (CatalogCall) -> Void = { _ in }
  /// Fills in the agent's node and servers. The owner of this shell sets it.
  var describe: (inout DiscoveryHost) -> Void = { _ in }
  /// Where the tasks' name server listens.
  private(set) var taskAddresses: [SocketAddress] = []
  /// The UDP sockets of the previous process, which `listenForDNS` uses instead of binding new ones.
  var inherited: [SocketAddress: Int32] = [:]

  private let loop: Loop
  private let network: NetworkShell
  private var sockets: [SocketAddress: DatagramSocket] = [:]
  /// The closures that close the sockets of each forwarded query.
  private var forwards: [UInt64: [() -> Void]] = [:]
  private var hostExpiresAt = Instant.start

  init(_ settings: DiscoverySettings, network: NetworkShell, seed: UInt64) {
    loop = network.loop
    self.network = network
    machine = DiscoveryMachine(settings, at: loop.wall)
    effects = Effects(seed: seed)
  }

  /// The descriptors of the UDP sockets at `taskAddresses`.
  var taskSockets: [SocketAddress: Int32] {
    sockets.filter { entry in taskAddresses.contains(entry.key) }.mapValues(\.descriptor)
  }

  /// Answers DNS over UDP and TCP, unless it does so already. The address need not exist yet.
  func listenForDNS(at address: SocketAddress, forTasks: Bool, overTCP: Bool = true) throws {
    if sockets[address] == nil {
      let socket = try DatagramSocket(at: address, inherited: inherited[address], on: loop) {
        [unowned self] _, bytes, peer in
        refreshHost()
        machine.handleDatagram(
          bytes, from: peer, to: address, on: forTasks ? .taskDNS : .dns, at: loop.now, effects: &effects)
      }
      do {
        if overTCP { try network.listen(forTasks ? .taskDNS : .dns, at: [address]) }
      } catch {
        socket.close()
        throw error
      }
      sockets[address] = socket
    }
    if forTasks, !taskAddresses.contains(address) { taskAddresses.append(address) }
  }

  func changeHost(_ change: (inout DiscoveryHost) -> Void) {
    var host = machine.host
    change(&host)
    machine.setHost(host, at: loop.now)
  }

  func declare(_ services: Set<String>?, forJob label: String) { machine.declaredServices[label] = services }

  func setPrivateNames(_ names: PrivateNames) { machine.setPrivateNames(names, at: loop.now, effects: &effects) }

  func restore(_ shards: [CatalogShard]) { machine.restore(shards, at: loop.now) }

  func follow() { machine.follow(at: loop.now) }

  func keepFollowing() { machine.keepFollowing(at: loop.now) }

  func expireCatalog() { machine.expireCatalog() }

  func accepted(_ id: ConnectionID, from peer: SocketAddress, on listener: DiscoveryMachine.Listener) {
    refreshHost()
    machine.handleAccepted(id, from: peer, on: listener, at: loop.now, effects: &effects)
  }

  func received(_ id: ConnectionID, _ bytes: RawSpan) {
    refreshHost()
    machine.handleReceived(id, bytes, at: loop.now, effects: &effects)
  }

  func disconnected(_ id: ConnectionID, _ end: StreamEnd) {
    machine.handleDisconnected(id, end, at: loop.now, effects: &effects)
  }

  func replied(_ reply: [UInt8], isPart: Bool = false) {
    machine.handleReply(reply, isPart: isPart, at: loop.now, effects: &effects)
  }

  func callFailed(_ reason: String) { machine.handleCallFailure(reason, at: loop.now, effects: &effects) }

  func endTurn() {
    machine.endTurn(at: loop.now, effects: &effects)
    while case let directives = machine.takeDirectives(), !directives.isEmpty {
      for directive in directives { carryOut(directive) }
    }
    if !effects.outbox.isEmpty { network.perform(&effects.outbox) }
  }

  func close() {
    // A loop that is stopping reads queries once more after its last turn has ended. Run one more turn to answer those
    // queries, without calling the servers.
    call = { _ in }
    endTurn()
    for (address, socket) in sockets {
      socket.close()
      network.stopListening(as: address)
    }
    for close in forwards.values.joined() { close() }
  }

  private func carryOut(_ directive: DiscoveryDirective) {
    switch directive {
    case .send(let bytes, let peer, let local): sockets[local]?.send(bytes, to: peer)
    case .forward(let id, let query, let server, overTCP: false): forwardDatagram(id, query, to: server)
    case .forward(let id, let query, let server, overTCP: true): forwardStream(id, query, to: server)
    case .endForward(let id): for close in forwards.removeValue(forKey: id) ?? [] { close() }
    case .call(let request): call(request)
    }
  }

  /// Each query is sent from its own source port, which makes responses hard to forge.
  private func forwardDatagram(_ id: UInt64, _ query: [UInt8], to server: SocketAddress) {
    let local = SocketAddress(server.host.networkBytes.count == 4 ? .any4 : .any6, port: 0)
    do throws(LoopError) {
      let socket = try DatagramSocket(at: local, on: loop) { [unowned self] _, response, peer in
        forwarded(id, response, from: peer)
      }
      forwards[id, default: []].append(socket.close)
      socket.send(query, to: server)
    } catch {
      effects.log.logRateLimited(.warn, "discovery", "cannot forward a DNS query", ["error": "\(error)"], at: loop.now)
      forwarded(id, nil, from: server)
    }
  }

  private func forwardStream(_ id: UInt64, _ query: [UInt8], to server: SocketAddress) {
    var stream = DNSStream()
    let connection = PipeEndpoint(on: loop, isTCP: true) { [unowned self] bytes in
      for response in stream.receive(bytes) { forwarded(id, response, from: server) }
    } ended: { [unowned self] _ in
      forwarded(id, nil, from: server)
    }
    forwards[id, default: []].append(connection.close)
    connection.write(DNSStream.frame(query))
    connection.connect(to: server) {}
  }

  private func forwarded(_ id: UInt64, _ response: [UInt8]?, from server: SocketAddress) {
    machine.handleForwarded(id, response, from: server, at: loop.now, effects: &effects)
  }

  /// A link-local name server comes with the name of its interface, as in `fe80::1%eth0`.
  private static func address(ofServer text: String) -> IPAddress? {
    let parts = text.fields(separatedBy: "%")
    guard parts.count == 2, UInt32(parts[1]) == nil else { return IPAddress(text) }
    let index = unsafe if_nametoindex(parts[1])
    return IPAddress("\(parts[0])%\(index)")
  }

  /// Reads the host's name servers again, at most once a second, and only when a query arrives.
  private func refreshHost() {
    guard hostExpiresAt <= loop.now else { return }
    hostExpiresAt = loop.now + .seconds(1)
    let resolver = ResolverSettings(file: HostStatistics.read("/etc/resolv.conf"))
    let servers = resolver.servers
    let upstreams = servers.compactMap(Self.address).map { host in SocketAddress(host, port: 53) }
    changeHost { host in
      host.upstreams = Array(upstreams.filter { address in sockets[address] == nil }.prefix(3))
      host.searchDomains = resolver.searches
      describe(&host)
    }
  }
}
