import Base
import RPC
import Wire

/// The calls that the client makes for its HTTP interface.
struct Forwards: Sendable {
  private struct Forward {
    let method: String
    let body: [UInt8]
    let deadline: Instant
    let host: IPAddress?
    /// Servers not asked yet.
    var queue: [SocketAddress]
    var call: CallID?
  }

  private var forwards: [ForwardID: Forward] = [:]
  private var countsByAddress = PerAddressCounter()
  private var bytesByAddress = PerAddressCounter()

  /// The limit on forwarded calls in flight; further calls get an error.
  static let countMax = 2048
  private static let perAddressMin = 64
  private static let bytesMax = 128 << 20
  private static let smallBodyBytes = 8 << 10

  /// Bodies are kept before any token is checked. An address may add a large one while it holds less than a quarter of
  /// the limit. Tasks are exempt, because their tokens have been checked.
  private func hasRoom(for body: [UInt8], from host: IPAddress?) -> Bool {
    guard let host, !host.isTaskSocket, body.count > Self.smallBodyBytes else { return true }
    return bytesByAddress.total < Self.bytesMax && bytesByAddress[host] < Self.bytesMax / 4
  }

  /// Once half of the slots are taken, an address gets another only while it has less than its share. The last
  /// sixteenth is reserved for task API sockets, so that remote callers cannot starve tasks.
  private func hasCapacity(for host: IPAddress?) -> Bool {
    guard let host, forwards.count >= Self.countMax / 2 else { return forwards.count < Self.countMax }
    return forwards.count < (host.isTaskSocket ? Self.countMax : Self.countMax / 16 * 15)
      && countsByAddress[host] < countsByAddress.share(of: Self.countMax / 2, atLeast: Self.perAddressMin)
  }

  /// `host` is the caller's address; nil if the call has no external caller.
  mutating func start(
    _ method: String, body: [UInt8], from host: IPAddress?, deadline: Instant, _ core: inout ClientCore,
    _ effects: inout Effects
  ) -> ForwardID {
    let id = core.makeForwardID()
    if core.isStopped || core.servers.isEmpty {
      end(id, .error(core.lastFailure.isEmpty ? "no servers" : "no servers: \(core.lastFailure)"), &core)
    } else if !hasCapacity(for: host) || !hasRoom(for: body, from: host) {
      let text = "this client agent is forwarding too many requests for this address; ask a server directly"
      end(id, .error(RPCErrorText.coded(429, text)), &core)
    } else {
      forwards[id] = Forward(method: method, body: body, deadline: deadline, host: host, queue: core.servers.addresses)
      if let host {
        countsByAddress.add(1, to: host)
        bytesByAddress.add(body.count, to: host)
      }
      _ = tryNextServer(id, &core, &effects)
    }
    return id
  }

  mutating func finish(
    _ id: ForwardID, _ answer: Answer, from server: SocketAddress, _ core: inout ClientCore, _ effects: inout Effects
  ) {
    switch answer {
    case .reply(let bytes): end(id, .reply(bytes), &core)
    case .remoteError(let text): end(id, .error(RPCErrorText.relayed(text)), &core)
    case .failure(.dial, _), .failure(.noStream, _):
      core.servers.moveToEnd(server)
      if core.now < forwards[id]?.deadline ?? core.now, tryNextServer(id, &core, &effects) { return }
      end(id, .error(answer.errorText), &core)
    case .failure:
      // `errorText` imitates Go's messages, which name no address. Add the address, or the heartbeats' diagnosis if no
      // server is reachable.
      let detail = core.servers.first == nil && !core.lastFailure.isEmpty ? core.lastFailure : "server \(server)"
      end(id, .error("\(answer.errorText) (\(detail))"), &core)
    }
  }

  mutating func cancel(_ id: ForwardID, _ core: inout ClientCore, _ effects: inout Effects) {
    core.cancel(remove(id)?.call, &effects)
  }

  mutating func stop(_ core: inout ClientCore, _ effects: inout Effects) {
    for id in forwards.keys.sorted(by: { $0.number < $1.number }) { cancel(id, &core, &effects) }
  }

  /// False if all servers have been asked.
  private mutating func tryNextServer(_ id: ForwardID, _ core: inout ClientCore, _ effects: inout Effects) -> Bool {
    guard var forward = forwards[id], !forward.queue.isEmpty else { return false }
    let server = forward.queue.removeFirst()
    let body = forward.body
    forward.call = core.call(
      forward.method, to: server, for: .forward(id), within: forward.deadline - core.now, &effects
    ) {
      $0 += body
    }
    forwards[id] = forward
    return true
  }

  private mutating func end(_ id: ForwardID, _ answer: ForwardAnswer, _ core: inout ClientCore) {
    remove(id)
    core.emit(.answered(id, answer))
  }

  @discardableResult private mutating func remove(_ id: ForwardID) -> Forward? {
    let forward = forwards.removeValue(forKey: id)
    if let forward, let host = forward.host {
      countsByAddress.add(-1, to: host)
      bytesByAddress.add(-forward.body.count, to: host)
    }
    return forward
  }
}

extension IPAddress {
  /// Callers on a task's `secrets/api.sock` have no IP address, so they get a synthetic one with these upper 64 bits.
  /// The prefix is 100::/64, which RFC 6666 reserves for discarded traffic.
  public static let taskSocketPrefix: UInt64 = 0x0100 << 48

  /// Whether this address stands for the peers of a task's API socket.
  public var isTaskSocket: Bool { network == IPAddress(high: Self.taskSocketPrefix, low: 0, zone: 0) }
}
