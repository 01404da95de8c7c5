import Base
import Foundation
import Gossip
import Harness
import RPC
import Raft
import Wire

/// One attack as a value: each new finding adds another one.
struct HostileMessage: Sendable {
  enum Port: Sendable {
    case http, rpc
    /// Port 4648, over TCP and UDP.
    case gossipStream, gossipDatagram
  }

  let name: String
  let port: Port
  let bytes: [UInt8]
  /// Number of connections that send it, or how often the datagram is sent.
  var times = 1
  /// Connections stay open and unread until the attack is over; otherwise they are closed after sending.
  var stays = false
}

extension HostileMessage {
  /// Returns all messages, aimed at one server of a region.
  static func all(against victim: AgentProcess, of servers: [AgentProcess]) -> [HostileMessage] {
    http + rpc(region: victim.settings.region) + raft(against: victim) + gossip(against: servers)
  }

  // MARK: HTTP

  private static let http: [HostileMessage] = {
    let page =
      "Host: 127.0.0.1:4646\r\nOrigin: https://evil.example\r\nSec-Fetch-Site: cross-site\r\n"
      + "Content-Type: text/plain\r\nContent-Length: 0\r\n\r\n"
    let pages = [
      "agent/leave?force=true", "agent/force-leave?node=server2.global", "agent/join?address=127.0.0.66",
      "agent/reload", "operator/snapshot", "system/gc",
    ].map {
      HostileMessage(
        name: "a web page asks for \($0)", port: .http, bytes: text("POST /v1/\($0) HTTP/1.1\r\n\(page)"))
    }
    let large = "Host: h\r\nContent-Length: 268435456\r\n\r\n"
    let query = "GET /v1/nodes?index=999999999&wait=300s HTTP/1.1\r\nHost: h\r\n\r\n"
    return pages + [
      HostileMessage(name: "silence", port: .http, bytes: [], times: 30, stays: true),
      HostileMessage(name: "half a head", port: .http, bytes: text("GET /v1/nodes HT"), times: 20, stays: true),
      HostileMessage(
        name: "a body that never comes", port: .http,
        bytes: text("PUT /v1/operator/snapshot HTTP/1.1\r\n" + large) + zeros(4 << 20), times: 10, stays: true),
      HostileMessage(
        name: "a large body where none belongs", port: .http,
        bytes: text("PUT /v1/operator/snapshotted HTTP/1.1\r\n" + large) + zeros(1 << 20)),
      HostileMessage(
        name: "blocking queries without end", port: .http, bytes: text(repeated(query, 500)), times: 10, stays: true),
      HostileMessage(
        name: "requests with unread answers", port: .http,
        bytes: text(repeated("GET /v1/agent/self HTTP/1.1\r\nHost: h\r\n\r\n", 3000)), times: 30, stays: true),
      HostileMessage(
        name: "two lengths", port: .http,
        bytes: text(
          "POST /v1/x HTTP/1.1\r\nHost: h\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n")),
      HostileMessage(name: "noise", port: .http, bytes: noise(64 << 10, seed: 1), times: 20),
    ]
  }()

  // MARK: RPC

  private static func rpc(region: String) -> [HostileMessage] {
    var registration: [UInt8] = []
    RPCRequestHeader.encode(method: "Node.Register", sequence: 1, into: &registration)
    registration.packMapHeader(2)
    registration.pack("Region" as StaticString)
    registration.pack(region)
    registration.pack("Node" as StaticString)
    registration.packMapHeader(2)
    registration.pack("ID" as StaticString)
    registration.pack("11111111-2222-3333-4444-555555555555")
    registration.pack("Name" as StaticString)
    registration.pack(raw: [UInt8](repeating: 0x61, count: 4 << 20))
    var list: [UInt8] = []
    RPCRequestHeader.encode(method: "Status.Members", sequence: 1, into: &list)
    QueryOptions(region: region, allowStale: true).pack(into: &list)
    return [
      HostileMessage(
        name: "pipelined lists", port: .rpc, bytes: [1] + repeatElement(list, count: 2000).joined(), times: 30,
        stays: true),
      HostileMessage(name: "an unknown first byte", port: .rpc, bytes: [0x47, 0x45], times: 200),
      HostileMessage(name: "TLS where there is none", port: .rpc, bytes: [4, 0x16, 3, 1], times: 20),
      HostileMessage(name: "silence", port: .rpc, bytes: [], times: 30, stays: true),
      HostileMessage(name: "silent streaming RPCs", port: .rpc, bytes: [5], times: 60, stays: true),
      HostileMessage(
        name: "half a message", port: .rpc, bytes: [1, 0x82, 0xA1, 0x53, 0xDB, 3, 0, 0, 0] + zeros(4 << 20), times: 10,
        stays: true),
      HostileMessage(name: "a node of four megabytes", port: .rpc, bytes: [1] + registration),
      HostileMessage(
        name: "thousands of blocking queries", port: .rpc, bytes: blockingQueries(region), times: 4, stays: true),
      HostileMessage(name: "noise in a session", port: .rpc, bytes: [6] + noise(64 << 10, seed: 2), times: 20),
      HostileMessage(
        name: "promises for invented partners", port: .rpc, bytes: bootstrap(region)),
    ]
  }

  /// Every write wakes all waiting queries. A debug build takes seconds to check 16,384 of them and loses its
  /// leadership, so the full number is only used for release builds, whose directory is set by `.ci/gates/hostile`.
  private static let streams: UInt32 = ProcessInfo.processInfo.environment["NOMADD_BIN_DIR"] == nil ? 256 : 4096

  /// Returns one session with many streams, each with a waiting query.
  private static func blockingQueries(_ region: String) -> [UInt8] {
    var options = QueryOptions(region: region, allowStale: true)
    options.minQueryIndex = 999_999_999
    options.maxQueryTime = .seconds(300)
    var question: [UInt8] = [1]
    RPCRequestHeader.encode(method: "Node.List", sequence: 1, into: &question)
    options.pack(into: &question)
    var bytes: [UInt8] = [6]
    for number in 0..<streams {
      YamuxHeader(.windowUpdate, flags: .synchronize, stream: 2 * number + 1).encode(into: &bytes)
      YamuxHeader(.data, stream: 2 * number + 1, length: UInt32(question.count)).encode(into: &bytes)
      bytes += question
    }
    return bytes
  }

  private static func bootstrap(_ region: String) -> [UInt8] {
    var bytes: [UInt8] = [1]
    RPCRequestHeader.encode(method: "Nomadd.Bootstrap", sequence: 1, into: &bytes)
    bytes.packMapHeader(7)
    for (key, value) in [
      ("Kind", "accept"), ("Proposer", "evil"), ("SenderID", "evil"), ("SenderAddress", "127.0.0.66:4647"),
      ("Region", region),
    ] {
      bytes.pack(key)
      bytes.pack(value)
    }
    bytes.pack("Counter" as StaticString)
    bytes.pack(unsigned: 1_000_000)
    bytes.pack("Expect" as StaticString)
    bytes.pack(unsigned: 3)
    return bytes
  }

  // MARK: Raft

  private static func raft(against victim: AgentProcess) -> [HostileMessage] {
    let header = RaftHeader(protocolVersion: 3)
    let liar = "127.0.0.66:4647"
    func message(_ request: RaftRequest) -> [UInt8] {
      var bytes: [UInt8] = [RaftWire.streamByte]
      request.encode(into: &bytes)
      return bytes
    }
    let contradiction = AppendEntriesRequest(
      header: header, term: 1000, leader: liar, previousIndex: 1, previousTerm: 999)
    let configuration = RaftConfiguration([RaftServer(id: "evil", address: liar)])
    let snapshot = InstallSnapshotRequest(
      header: header, term: 1000, leader: liar, lastIndex: 1_000_000, lastTerm: 999, configuration: configuration,
      configurationIndex: 1, state: [1, 2, 3])
    let lastTerm = AppendEntriesRequest(header: header, term: Term(.max), leader: liar)
    var entries: [UInt8] = [RaftWire.streamByte, 0]
    entries.packMapHeader(2)
    entries.pack("Term" as StaticString)
    entries.pack(unsigned: 1)
    entries.pack("Entries" as StaticString)
    entries.packArrayHeader(4 << 20)
    entries += [UInt8](repeating: 0xC0, count: 4 << 20)
    return [
      HostileMessage(
        name: "a contradiction to the log", port: .rpc, bytes: message(.appendEntries(contradiction))),
      HostileMessage(
        name: "a state of three bytes", port: .rpc, bytes: message(.installSnapshot(snapshot))),
      HostileMessage(
        name: "the last term", port: .rpc, bytes: message(.appendEntries(lastTerm))),
      HostileMessage(
        name: "four million empty entries", port: .rpc, bytes: entries, times: 4),
      HostileMessage(
        name: "noise for Raft", port: .rpc, bytes: [RaftWire.streamByte, 9] + noise(4096, seed: 3), times: 20),
    ]
  }

  // MARK: Gossip

  private static func gossip(against servers: [AgentProcess]) -> [HostileMessage] {
    var messages = [
      HostileMessage(name: "noise in a stream", port: .gossipStream, bytes: noise(4096, seed: 4), times: 20),
      HostileMessage(name: "half a stream", port: .gossipStream, bytes: [6, 0x83], times: 10, stays: true),
    ]
    for seed: UInt64 in 10..<60 {
      messages.append(HostileMessage(name: "noise", port: .gossipDatagram, bytes: noise(400, seed: seed)))
    }
    for server in servers {
      var dead: [UInt8] = []
      AccusationMessage.encode(
        .dead, incarnation: .max, node: Array(server.memberName.utf8), from: Array("evil.global".utf8), into: &dead)
      messages.append(
        HostileMessage(
          name: "\(server.name) is dead", port: .gossipDatagram, bytes: dead))
      var moved: [UInt8] = []
      AliveMessage.encode(
        incarnation: .max, node: Array(server.memberName.utf8), address: server.settings.serfAddress, metadata: [],
        versions: .nomad, into: &moved)
      messages.append(
        HostileMessage(
          name: "\(server.name) is another", port: .gossipDatagram, bytes: moved))
    }
    return messages
  }

  // MARK: Bytes

  private static func text(_ text: String) -> [UInt8] { Array(text.utf8) }
  private static func repeated(_ text: String, _ count: Int) -> String { String(repeating: text, count: count) }
  private static func zeros(_ count: Int) -> [UInt8] { [UInt8](repeating: 0, count: count) }

  private static func noise(_ count: Int, seed: UInt64) -> [UInt8] {
    var random = RandomSource(seed: seed)
    return (0..<count).map { _ in UInt8(truncatingIfNeeded: random.next()) }
  }
}
