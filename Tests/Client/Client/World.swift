import Base
import RPC
import Wire
import Workload

@testable import Client

/// One client and some scripted servers on a virtual network with a virtual clock.
final class World {
  var now = Instant.start
  var client: ClientMachine
  var clientEffects: Effects
  var servers: [SocketAddress: FakeServer] = [:]
  var events: [ClientEvent] = []
  /// Number of timeouts handled by the client, to check how busy it is.
  var turns = 0
  /// The test answers `.synchronise` itself.
  var isDiskStalled = false
  private var queue: [(at: Instant, order: Int, action: Action)] = []
  private var order = 0
  /// Streams with their names on both sides.
  private var links: [Link] = []

  static let latency = Interval.milliseconds(1)

  private enum Action {
    case connected(Link)
    case refused(ConnectionID, StreamEnd)
    case toServer(Link, [UInt8])
    case toClient(Link, [UInt8])
    case serverEnd(Link)
    case clientEnd(Link, StreamEnd)
  }

  private struct Link: Equatable {
    let client: ConnectionID
    let server: ConnectionID
    let address: SocketAddress
  }

  init(_ configuration: ClientConfiguration, restoring: ClientPersistedState = World.identity, seed: UInt64 = 1) {
    clientEffects = Effects(seed: seed, logLevelMin: .trace)
    client = ClientMachine(configuration: configuration, restoring: restoring, at: now, effects: &clientEffects)
  }

  static let identity = ClientPersistedState(
    nodeID: "11111111-2222-3333-4444-555555555555", secretID: "66666666-7777-8888-9999-000000000000")

  static func address(_ number: Int) -> SocketAddress {
    SocketAddress(.v4(0x7F00_0000 + UInt32(number)), port: 4647)
  }

  static func configuration(_ numbers: [Int], names: [String] = []) -> ClientConfiguration {
    var node = NodeDescription(id: "", secretID: "", name: "n1", datacenter: "dc1", httpAddress: "127.0.0.9:4646")
    node.attributes = [NodeAttribute("kernel.name", "linux")]
    var configuration = ClientConfiguration(node: node)
    configuration.servers = numbers.map { address($0) }
    configuration.serverNames = names
    return configuration
  }

  @discardableResult
  func addServer(_ number: Int, list: [Int]) -> FakeServer {
    let server = FakeServer(number, list: list)
    servers[server.address] = server
    return server
  }

  /// Runs for the given time.
  func run(_ interval: Interval) {
    let end = now + interval
    drain()
    while true {
      var next = queue.map { ($0.at, $0.order) }.min { $0 < $1 }?.0
      next = earliest(next, client.deadline)
      for server in servers.values { next = earliest(next, server.rpc.deadline) }
      guard let next, next <= end else { break }
      now = max(now, next)
      step()
    }
    now = end
  }

  private func step() {
    let due = queue.filter { $0.at <= now }.sorted { ($0.at, $0.order) < ($1.at, $1.order) }
    queue.removeAll { $0.at <= now }
    for item in due { carryOut(item.action) }
    if let deadline = client.deadline, deadline <= now {
      turns += 1
      client.handleTimeout(at: now, effects: &clientEffects)
    }
    for server in servers.values.sorted(by: { $0.number < $1.number }) {
      if let deadline = server.rpc.deadline, deadline <= now {
        server.rpc.handleTimeout(at: now, effects: &server.effects)
      }
    }
    drain()
  }

  private func carryOut(_ action: Action) {
    switch action {
    case .connected(let link):
      guard let server = servers[link.address], server.isUp else { return }
      links.append(link)
      server.rpc.handleAccepted(link.server, from: Self.address(200), at: now, effects: &server.effects)
      client.handleConnected(link.client, at: now, effects: &clientEffects)
    case .refused(let id, let end):
      client.handleDisconnected(id, end, at: now, effects: &clientEffects)
    case .toServer(let link, let bytes):
      guard let server = servers[link.address], links.contains(link), !server.isSilent else { return }
      server.rpc.handleReceived(link.server, bytes.bytes, at: now, effects: &server.effects)
    case .toClient(let link, let bytes):
      guard links.contains(link) else { return }
      client.handleReceived(link.client, bytes.bytes, at: now, effects: &clientEffects)
    case .serverEnd(let link):
      guard let server = servers[link.address], links.contains(link) else { return }
      links.removeAll { $0 == link }
      server.rpc.handleDisconnected(link.server, .finished, at: now, effects: &server.effects)
    case .clientEnd(let link, let end):
      guard links.contains(link) else { return }
      links.removeAll { $0 == link }
      client.handleDisconnected(link.client, end, at: now, effects: &clientEffects)
    }
  }

  /// Carries out the machines' directives until there are none left.
  private func drain() {
    for server in servers.values.sorted(by: { $0.number < $1.number }) { server.answer(at: now) }
    takeClient()
    for server in servers.values.sorted(by: { $0.number < $1.number }) { take(server) }
    let raised = client.takeEvents()
    events += raised
    for case .task(.hook(let id, .synchronise)) in raised where !isDiskStalled {
      client.handleTask(id, .hook(.synchronised), at: now, effects: &clientEffects)
      drain()
    }
    for case .task(.hook(let id, .render(let work))) in raised {
      client.handleTask(
        id, .hook(.rendered(work.evaluate(with: InProcessInterpreter()))), at: now, effects: &clientEffects)
      drain()
    }
  }

  private func after(_ interval: Interval, _ action: Action) {
    order += 1
    queue.append((now + interval, order, action))
  }

  private func takeClient() {
    let outbox = clientEffects.outbox
    clientEffects.outbox.removeAll()
    for directive in outbox.directives {
      switch directive {
      case .connect(let id, let address, let within):
        guard let server = servers[address], server.isUp else {
          after(Self.latency, .refused(id, .refused))
          continue
        }
        if server.isUnreachable {
          after(within, .refused(id, .timedOut))
        } else {
          after(
            Self.latency + server.distance,
            .connected(Link(client: id, server: server.effects.outbox.makeConnectionID(), address: address)))
        }
      case .send(let id, let range):
        if let link = links.first(where: { $0.client == id }) {
          after(Self.latency, .toServer(link, Array(outbox.arena[range])))
        }
      case .close(let id), .abort(let id):
        if let link = links.first(where: { $0.client == id }) { after(Self.latency, .serverEnd(link)) }
      case .datagram, .pauseReading, .resumeReading: break
      case .sendLarge, .secure: preconditionFailure("this network carries small, plain messages only")
      }
    }
  }

  private func take(_ server: FakeServer) {
    let outbox = server.effects.outbox
    server.effects.outbox.removeAll()
    for directive in outbox.directives {
      switch directive {
      case .send(let id, let range):
        if let link = links.first(where: { $0.server == id && $0.address == server.address }) {
          // In pieces, as a socket delivers them.
          for start in stride(from: range.lowerBound, to: range.upperBound, by: 16 << 10) {
            let piece = Array(outbox.arena[start..<min(start + 16 << 10, range.upperBound)])
            after(Self.latency + server.distance, .toClient(link, piece))
          }
        }
      case .close(let id), .abort(let id):
        if let link = links.first(where: { $0.server == id && $0.address == server.address }) {
          after(Self.latency, .clientEnd(link, .finished))
        }
      case .connect, .datagram, .pauseReading, .resumeReading: break
      case .sendLarge, .secure: preconditionFailure("this network carries small, plain messages only")
      }
    }
  }

  /// Ends a server's process, and with it its connections.
  func kill(_ number: Int) {
    guard let server = servers[Self.address(number)] else { return }
    server.isUp = false
    for link in links where link.address == server.address { after(Self.latency, .clientEnd(link, .reset)) }
  }

  /// Drops all bytes to and from the server from now on.
  func silence(_ number: Int) { servers[Self.address(number)]?.isSilent = true }

  var logs: [LogLine] {
    var lines: [LogLine] = []
    clientEffects.log.drain { lines.append($0) }
    return lines
  }

  /// Number of requests of one kind received by all servers.
  func count(_ method: RPCMethod) -> Int { servers.values.reduce(0) { $0 + $1.count(method) } }
}

/// A server that answers like a real region, or as the test specifies.
final class FakeServer {
  let number: Int
  let address: SocketAddress
  var rpc = RPCMachine()
  var effects: Effects
  var isUp = true
  /// Dials time out.
  var isUnreachable = false
  var isSilent = false
  /// The time that a dial and each answer take beyond `World.latency`.
  var distance = Interval.zero
  /// The region's servers, as listed in answers.
  var list: [Int]
  var ttl = Interval.seconds(10)
  /// Whether the region knows the node.
  var knowsNode = false
  /// The Raft cluster ID of a nomadd server, which compares it. Empty for a server that names no cluster.
  var raftCluster = ""
  /// The servers of `list` that do not follow its leader.
  var absent: [Int] = []
  /// Error strings to answer with, by method.
  var errors: [RPCMethod: String] = [:]
  /// Replies to give, by method.
  var replies: [RPCMethod: Tree] = [:]
  /// Whether answers are values that are not valid responses.
  var garbles = false
  /// Methods whose requests are never answered.
  var holds: Set<RPCMethod> = []
  var allocationIndex: UInt64 = 1
  /// The node's allocations; nil omits them from responses.
  var allocations: [TestAllocation]?
  /// Bytes that an allocation adds to an answer, by its ID.
  var padding: (String) -> Int = { _ in 0 }
  /// Reports that contain this allocation are refused.
  var refusedReport: String?
  var answersPollsAtOnce = false
  var updateIndex: UInt64 = 0
  /// Sent in answers by servers from 1.11 on.
  var signedIdentity = ""
  private(set) var requests: [(method: RPCMethod, at: Instant, body: [UInt8])] = []
  private(set) var session: SessionID?
  private(set) var pushAnswers = 0
  /// The error strings in the client's responses; empty on success.
  private(set) var answers: [String] = []
  private(set) var streamBytes: [UInt8] = []
  private var batch = RPCEventBatch()

  init(_ number: Int, list: [Int]) {
    self.number = number
    self.list = list
    address = World.address(number)
    effects = Effects(seed: UInt64(number))
  }

  func count(_ method: RPCMethod) -> Int { requests.count { $0.method == method } }

  func answer(at now: Instant) {
    while rpc.hasEvents {
      rpc.takeEvents(into: &batch)
      for event in batch.events {
        switch event {
        case .request(let id, let session, let method, let range):
          self.session = session
          requests.append((method, now, batch.bytes(range).copy()))
          answer(id, method, batch.bytes(range).copy(), at: now)
        case .response(_, .reply):
          pushAnswers += 1
          answers.append("")
        case .response(_, .remoteError(let range)): answers.append(batch.bytes(range).text())
        case .streamBytes(let handle, let range):
          streamBytes += batch.bytes(range).copy()
          rpc.creditStream(handle, range.count, at: now, effects: &effects)
        case .response: break
        default: break
        }
      }
    }
  }

  private func answer(_ id: RequestID, _ method: RPCMethod, _ body: [UInt8], at now: Instant) {
    if holds.contains(method) { return }
    if garbles { return rpc.respond(to: id, at: now, effects: &effects) { $0.pack("garbage") } }
    if let error = errors[method] { return rpc.fail(id, error: error, at: now, effects: &effects) }
    let key = "\(ClusterMismatch.raftField)".packed
    if !raftCluster.isEmpty, body.contains(key), !body.contains(key + raftCluster.packed) {
      let refusal = ClusterMismatch(
        cluster: "state", raftCluster: raftCluster, servers: list.map(World.address), absent: absent.map(World.address))
      return rpc.fail(id, error: refusal.text, at: now, effects: &effects)
    }
    if let reply = replies[method] { return rpc.respond(to: id, at: now, effects: &effects) { reply.pack(into: &$0) } }
    switch method {
    case .nodeRegister:
      knowsNode = true
      respond(id, at: now)
    case .nodeUpdateStatus:
      guard knowsNode else { return rpc.fail(id, error: "rpc error: node not found", at: now, effects: &effects) }
      respond(id, at: now)
    case .nodeGetClientAllocations:
      var reader = MessagePackReader(body.bytes)
      let wanted = (try? QueryOptions(&reader))?.minQueryIndex ?? 0
      guard wanted < allocationIndex || answersPollsAtOnce else { return }
      respondWithList(id, at: now)
    case .allocationGetAllocations:
      let list = (allocations ?? []).filter { body.contains($0.id.utf8) }
      let extra = list.reduce(0) { $0 + padding($1.id) }
      rpc.respond(to: id, at: now, effects: &effects) { bytes in
        bytes.packMapHeader(3)
        bytes.pack("Padding")
        bytes.pack(raw: [UInt8](repeating: 0, count: extra))
        bytes.pack("Allocs")
        bytes.packArrayHeader(list.count)
        for allocation in list { allocation.pack(into: &bytes) }
        bytes.pack("Index")
        bytes.pack(unsigned: allocationIndex)
      }
    case .nodeUpdateAllocation:
      if let refusedReport, body.contains(refusedReport.utf8) {
        return rpc.fail(id, error: "invalid report", at: now, effects: &effects)
      }
      rpc.respond(to: id, at: now, effects: &effects) { WriteMeta(index: allocationIndex).pack(into: &$0) }
    default:
      rpc.reject(id, at: now, effects: &effects)
    }
  }

  private func respondWithList(_ id: RequestID, at now: Instant) {
    let meta = QueryMeta(index: allocationIndex, knownLeader: true)
    rpc.respond(to: id, at: now, effects: &effects) { bytes in
      guard let allocations else { return meta.pack(into: &bytes) }
      EncodedFields("Allocs", Pairs(allocations.map { ($0.id, $0.index) }), .neverNil).pack(with: meta, into: &bytes)
    }
  }

  private func respond(_ id: RequestID, at now: Instant) {
    var response = NodeUpdateResponse()
    response.heartbeatTTL = ttl
    response.index = updateIndex
    response.numNodes = 1
    response.leaderRPCAddress = "127.0.0.1:4647"
    response.servers = infos
    response.cluster = raftCluster.isEmpty ? "" : "state"
    response.raftCluster = raftCluster
    var encoded: [UInt8] = []
    response.pack(into: &encoded)
    if !signedIdentity.isEmpty {
      // One more pair than in the header of the fixed map.
      encoded[0] += 1
      encoded.pack("SignedIdentity")
      encoded.pack(signedIdentity)
    }
    rpc.respond(to: id, at: now, effects: &effects) { $0.append(contentsOf: encoded) }
  }

  private var infos: [ServerInfo] {
    list.map { ServerInfo(rpcAdvertiseAddress: World.address($0).description, datacenter: "dc1") }
  }

  /// Calls the client over its session.
  func call(_ method: RPCMethod, _ fields: Tree = [:], at now: Instant) {
    guard let session else { return }
    _ = rpc.call(method, overSession: session, deadline: now + .minutes(5), at: now, effects: &effects) {
      fields.pack(into: &$0)
    }
  }

  func openStream(_ method: RPCMethod, at now: Instant) -> StreamHandle? {
    session.flatMap { rpc.openStream(named: method.name, overSession: $0, at: now, effects: &effects) }
  }

  func send(_ handle: StreamHandle, _ fields: Tree, at now: Instant) {
    rpc.sendStream(handle, at: now, effects: &effects) { fields.pack(into: &$0) }
  }

  func close(_ handle: StreamHandle, at now: Instant) { rpc.resetStream(handle, at: now, effects: &effects) }

  func push(_ list: [Int], index: UInt64, at now: Instant) {
    self.list = list
    guard let session else { return }
    let push = ServersChanged(servers: infos, leaderRPCAddress: "127.0.0.2:4647", index: index)
    _ = rpc.call(.clientServersChanged, overSession: session, deadline: now + .seconds(5), at: now, effects: &effects) {
      push.pack(into: &$0)
    }
  }
}
