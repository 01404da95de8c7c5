import Base
import Wire
import Workload

@testable import Discovery

/// Plays the I/O layer of a `DiscoveryMachine`.
struct Driver {
  var machine: DiscoveryMachine
  var effects = Effects(seed: 1)
  var now = Instant.start
  var directives: [DiscoveryDirective] = []

  static let task = IPAddress.v4(0xAC11_0002)
  static let upstreams = [1, 2].map { number in SocketAddress(.v4(0xC000_0200 + number), port: 53) }

  /// With `instances`, a server has already sent them.
  init(_ instances: [CatalogShard.Instance]?, settings: DiscoverySettings = DiscoverySettings()) {
    machine = DiscoveryMachine(settings, at: WallTime(unixNanoseconds: 0))
    var host = DiscoveryHost()
    host.networks = [TaskNetwork(subnet: "172.17.0.0/16")].compactMap(\.self)
    host.node.id = "here"
    host.searchDomains = ["Example.org."]
    host.upstreams = Self.upstreams
    machine.setHost(host, at: now)
    guard let instances else { return }
    ask("db.service.nomad")
    reply(instances, index: 10)
  }

  static func instance(_ name: String, _ number: Int, in namespace: String = "default") -> CatalogShard.Instance {
    var instance = CatalogShard.Instance()
    instance.registration.key = ScopedName("\(name)-\(number)", in: namespace)
    instance.registration.name = name
    instance.registration.address = "10.0.0.\(number)"
    instance.registration.tags = ["example"]
    return instance
  }

  static func query(_ name: String) -> [UInt8] {
    let header: [UInt8] = [0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0]
    return header + (DNSResponse.encode(name) ?? [0]) + [0, 1, 0, 1]
  }

  /// The datagram that the last turn has sent.
  var response: [UInt8]? {
    for case .send(let bytes, _, _) in directives { return bytes }
    return nil
  }

  var status: DNSResponse.Status? { response.flatMap { bytes in DNSResponse.Status(rawValue: bytes[3] & 15) } }

  var call: CatalogCall? {
    for case .call(let call) in directives { return call }
    return nil
  }

  var forwardedTo: SocketAddress? {
    for case .forward(_, _, let server, _) in directives { return server }
    return nil
  }

  var streamText: String { String(decoding: effects.outbox.arena, as: UTF8.self) }

  mutating func wait(_ time: Interval) {
    now += time
    machine.endTurn(at: now, effects: &effects)
    directives = machine.takeDirectives()
  }

  mutating func send(_ bytes: [UInt8], from peer: IPAddress = task) {
    machine.handleDatagram(
      bytes, from: SocketAddress(peer, port: 999), to: SocketAddress(.loopback, port: 53), on: .taskDNS, at: now,
      effects: &effects)
    wait(.zero)
  }

  /// Returns the last byte of each address in an immediate response.
  @discardableResult
  mutating func ask(_ name: String, from peer: IPAddress = task) -> [UInt8] {
    send(Self.query(name), from: peer)
    return (DNSQuery(Self.query(name))?.addresses(in: response ?? []) ?? []).map { $0.networkBytes[3] }.sorted()
  }

  mutating func reply(_ instances: [CatalogShard.Instance], index: UInt64, hasMore: Bool = false) {
    var changes = CatalogChanges()
    changes.isSupported = true
    changes.hasMore = hasMore
    var shards = CatalogScan(namespaces: [], startedAt: now).shards
    for instance in instances {
      shards[CatalogShard.number(of: instance.registration.name)].instances.append(instance)
    }
    changes.shards = shards.map { Encoded($0) }
    reply(changes, index: index)
  }

  mutating func reply(_ changes: CatalogChanges, index: UInt64) {
    var fields = EncodedFields(of: changes)
    fields.append("Index", index)
    machine.handleReply(fields.packed, at: now, effects: &effects)
    wait(.milliseconds(50))
  }

  /// Returns the immediate response, which is empty if the request blocks.
  mutating func request(_ line: String, headers: String = "Host: localhost", from peer: IPAddress = task) -> String {
    effects.outbox.removeAll()
    let id = effects.outbox.makeConnectionID()
    let bytes = Array("\(line) HTTP/1.1\r\n\(headers)\r\n\r\n".utf8)
    machine.handleAccepted(id, from: SocketAddress(peer, port: 999), on: .catalog, at: now, effects: &effects)
    machine.handleReceived(id, bytes.bytes, at: now, effects: &effects)
    wait(.zero)
    return streamText
  }
}
