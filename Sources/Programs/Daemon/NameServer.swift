import Base
import Client
import Reactor
import Region

/// Answers DNS queries for services from the catalog, and forwards other queries to the host's name server, so that a
/// task needs only one resolver.
final class NameServer {
  private struct Requester {
    let question: DNSQuery
    let socket: DatagramSocket
    let address: SocketAddress

    func send(_ answer: [UInt8]) { socket.send(answer, to: address) }
  }

  /// A call to the servers that is under way.
  private struct Lookup {
    let key: [String]
    /// Nil once the query has been answered from `lastReplies`.
    var requester: Requester?
    let timer: DelayedCall
  }

  private let loop: Loop
  private let lookUp: (_ service: String, _ namespace: String) -> LocalCallID
  private var sockets: [SocketAddress: DatagramSocket] = [:]
  private var waiting: [LocalCallID: Lookup] = [:]
  /// The last reply for each service and namespace. As in RFC 8767, it is used only while no server answers.
  private var lastReplies: [[String]: [UInt8]] = [:]
  /// Shuffles the instances in an answer and picks cache entries to evict; not used for security.
  private var random: RandomSource
  private var relays: [ObjectIdentifier: (socket: DatagramSocket, timer: DelayedCall)] = [:]
  /// The upstream name server in use; advances when a forwarded query times out.
  private var upstreamIndex = 0

  /// The limit on pending queries, applied separately to service lookups and to forwarded queries.
  private static let waitingCountMax = 128
  private static let relayTimeout = Interval.seconds(4)
  private static let serverTimeout = Interval.milliseconds(500)
  private static let repliesMax = 256, replyBytesMax = 64 << 10

  init(on loop: Loop, seed: UInt64, lookUp: @escaping (String, String) -> LocalCallID) {
    random = RandomSource(seed: seed)
    self.loop = loop
    self.lookUp = lookUp
  }

  func listen(at address: SocketAddress) throws(LoopError) {
    sockets[address] = try DatagramSocket(at: address, on: loop) { [weak self] socket, bytes, from in
      guard let question = DNSQuery(bytes) else { return }
      self?.serve(Requester(question: question, socket: socket, address: from), bytes)
    }
  }

  /// `reply` is nil if the call has failed.
  func finish(_ call: LocalCallID, _ reply: [UInt8]?) {
    guard let lookup = waiting.removeValue(forKey: call) else { return }
    lookup.timer.cancel()
    if let reply {
      lastReplies[lookup.key] = reply.count <= Self.replyBytesMax ? reply : nil
      if lastReplies.count > Self.repliesMax, let evicted = lastReplies.keys.randomElement(using: &random) {
        lastReplies[evicted] = nil
      }
    }
    if let requester = lookup.requester { answer(requester, from: reply ?? lastReplies[lookup.key]) }
  }

  private func answer(_ requester: Requester, from reply: [UInt8]?) {
    requester.send(
      reply.map { requester.question.answer(from: $0, using: &random) } ?? requester.question.answer(.failure))
  }

  func close() {
    for socket in sockets.values { socket.close() }
    for lookup in waiting.values { lookup.timer.cancel() }
    for relay in relays.values { endRelay(relay.socket) }
  }

  private func serve(_ requester: Requester, _ query: [UInt8]) {
    // The sender may be forged, and an open resolver multiplies the traffic of an attack.
    guard requester.address.host.isLoopback || requester.address.host.isPrivate else {
      return requester.send(requester.question.answer(.refused))
    }
    switch requester.question.subject {
    case .service(let name, _, let namespace):
      let key = [name, namespace]
      guard waiting.count < Self.waitingCountMax else { return answer(requester, from: lastReplies[key]) }
      let call = lookUp(name, namespace)
      let timer = DelayedCall(on: loop, after: Self.serverTimeout) { [weak self] in
        guard let self, let reply = lastReplies[key] else { return }
        waiting[call]?.requester = nil
        answer(requester, from: reply)
      }
      waiting[call] = Lookup(key: key, requester: requester, timer: timer)
    case .local: requester.send(requester.question.localAnswer)
    case .foreign: relay(query, for: requester)
    }
  }

  /// Each query leaves from a port of its own, which makes answers hard to forge.
  private func relay(_ query: [UInt8], for requester: Requester) {
    let servers = upstreams
    guard !servers.isEmpty, relays.count < Self.waitingCountMax else {
      return requester.send(requester.question.answer(.failure))
    }
    let index = upstreamIndex % servers.count
    let local = SocketAddress(servers[index].host.networkBytes.count == 4 ? .any4 : .any6, port: 0)
    do throws(LoopError) {
      let socket = try DatagramSocket(at: local, on: loop) { [weak self] socket, answer, from in
        guard from == servers[index], answer.starts(with: query.prefix(2)) else { return }
        requester.send(answer)
        self?.endRelay(socket)
      }
      let timer = DelayedCall(on: loop, after: Self.relayTimeout) { [weak self] in
        self?.upstreamIndex = index + 1
        self?.endRelay(socket)
      }
      relays[ObjectIdentifier(socket)] = (socket, timer)
      socket.send(query, to: servers[index])
    } catch {
      requester.send(requester.question.answer(.failure))
    }
  }

  private func endRelay(_ socket: DatagramSocket) {
    relays.removeValue(forKey: ObjectIdentifier(socket))?.timer.cancel()
    socket.close()
  }

  private var upstreams: [SocketAddress] {
    HostStatistics.read("/etc/resolv.conf").split(separator: "\n").compactMap { line in
      let words = line.split(whereSeparator: \.isWhitespace)
      guard words.count > 1, words[0] == "nameserver", let host = IPAddress(String(words[1])) else { return nil }
      let address = SocketAddress(host, port: 53)
      return sockets[address] == nil ? address : nil
    }
  }
}
