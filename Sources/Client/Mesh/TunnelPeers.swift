import Base
import Wire
import Workload

/// Decides which peers the WireGuard device has and where it sends to them, and judges the probes. Does no I/O.
///
/// Call `follow` with each list of members, `changes` whenever the device has been read, and `probe` at a steady pace.
public struct TunnelPeers: Sendable {
  /// What `wg show DEVICE dump` prints.
  public struct Device: Sendable {
    public private(set) var publicKey = ""
    public private(set) var port: UInt16?
    fileprivate var peers: [String: (endpoint: String, subnet: String, receivedBytes: String)] = [:]

    /// Ignores the lines that it does not know.
    public init(dump: String) {
      for row in dump.split(separator: "\n").map(String.init).map({ $0.split(separator: "\t").map(String.init) }) {
        if row.count == 8 { peers[row[0]] = (row[2], row[3], row[5]) }
        guard row.count == 4 else { continue }
        publicKey = row[1]
        port = UInt16(row[2])
      }
    }
  }

  /// An ICMP echo request or its reply. A full one fills the tunnel's MTU.
  public struct Echo: Hashable, Sendable {
    public let address: IPAddress
    public let isFull: Bool

    public init(_ address: IPAddress, isFull: Bool) {
      self.address = address
      self.isFull = isFull
    }
  }

  private struct Peer {
    let subnet: PrivateNetwork.Subnet
    var member: PrivateNetwork.Member
    /// Which of the member's endpoints the device must be given. Otherwise it keeps the one that it has learnt from
    /// the peer's packets, which is the only one that works behind NAT.
    var endpointToTry: Int?
    var endpointInUse = ""
    /// Nil if the peer has answered since the device was read.
    var receivedBytes: String? = ""
    /// The rounds in a row without any packet, without any echo, and with only the small echo.
    var silentRounds = 0, missedRounds = 0, narrowRounds = 0

    var endpoints: [String] { (member.endpoints + member.observed).filter { !$0.contains("%") } }

    func isAmong(_ replies: Set<Echo>) -> Bool {
      replies.contains(Echo(subnet.node, isFull: false)) || replies.contains(Echo(subnet.node, isFull: true))
    }
  }

  /// WireGuard repeats a handshake after 5 s, and two that start together can take three attempts.
  private static let roundsToReport = 5
  private static let roundsPerEndpoint = 2
  private static let reportedMax = 64

  private var peers: [Peer] = []

  public init() {}

  /// Whether no other node has a tunnel.
  public var isEmpty: Bool { peers.isEmpty }

  /// The addresses of the peers that have answered the last probe.
  public var answering: [IPAddress] { peers.filter { $0.missedRounds == 0 }.map(\.subnet.node) }

  /// Whether `attributes` names a peer whose probes fail.
  public var hasBrokenPath: Bool { peers.contains { max($0.missedRounds, $0.narrowRounds) >= Self.roundsToReport } }

  /// Takes the other nodes that have a tunnel from the servers' list. With `hasMoved`, this host has a new address.
  /// Then every endpoint is set again, because wireguard-go 0.0.20220316 would keep sending from the former address.
  public mutating func follow(
    _ members: [PrivateNetwork.Member], in network: PrivateNetwork, own: PrivateNetwork.Subnet, hasMoved: Bool
  ) {
    let former = Dictionary(peers.map { ($0.subnet, $0) }) { first, _ in first }
    peers = members.compactMap { member in
      // `wg` refuses the whole command for one key that is not in its canonical form.
      guard let subnet = network.subnet(member.subnet), subnet != own, let key = try? Base64.decode(member.key),
        key.count == 32, Base64.encode(key.bytes) == member.key
      else { return nil }
      guard var peer = former[subnet], peer.member.key == member.key else {
        return Peer(subnet: subnet, member: member)
      }
      if hasMoved || peer.member.endpoints != member.endpoints { peer.endpointToTry = 0 }
      peer.member = member
      return peer
    }
  }

  /// The arguments of `wg set DEVICE` that bring it up to date; empty if it is.
  public mutating func changes(to device: Device) -> [String] {
    var words = Set(device.peers.keys).subtracting(peers.map(\.member.key)).sorted().flatMap { ["peer", $0, "remove"] }
    for (index, peer) in peers.enumerated() {
      let isNew = device.peers[peer.member.key]?.subnet != peer.subnet.description
      guard let attempt = peers[index].endpointToTry.take() ?? (isNew ? 0 : nil) else { continue }
      words += ["peer", peer.member.key]
      let endpoints = peer.endpoints
      if !endpoints.isEmpty { words += ["endpoint", endpoints[attempt % endpoints.count]] }
      if isNew { words += ["allowed-ips", peer.subnet.description, "persistent-keepalive", "25"] }
    }
    return words
  }

  /// Whether a peer that has answered so far is not among the replies to the last probe.
  public func missesReply(among replies: Set<Echo>) -> Bool {
    peers.contains { $0.missedRounds == 0 && !$0.isAmong(replies) }
  }

  /// Whether `probe` needs the device beside these replies. It does not for a peer that goes on answering, nor for one
  /// that has been reported and has no other endpoint to try.
  public func needsDevice(after replies: Set<Echo>) -> Bool {
    peers.contains { peer in
      if peer.isAmong(replies) { return peer.missedRounds > 0 || peer.endpointInUse.isEmpty }
      return peer.missedRounds < Self.roundsToReport || peer.endpoints.count > 1
    }
  }

  /// Takes the replies since the last call, and returns the requests to send. `device` is nil if it was not read.
  public mutating func probe(replies: Set<Echo>, _ device: Device?) -> [Echo] {
    peers = peers.map { peer in
      var peer = peer
      let hasFull = replies.contains(Echo(peer.subnet.node, isFull: true))
      let hasAny = peer.isAmong(replies)
      peer.missedRounds = hasAny ? 0 : peer.missedRounds + 1
      peer.narrowRounds = hasAny && !hasFull ? peer.narrowRounds + 1 : 0
      guard let device else {
        if hasAny { peer.receivedBytes = nil }
        // An attempt that came late would replace the endpoint from which the peer has returned.
        peer.endpointToTry = nil
        return peer
      }
      let found = device.peers[peer.member.key]
      if hasAny { peer.endpointInUse = found?.endpoint ?? "" }
      let received = found?.receivedBytes ?? "0"
      let isSilent = peer.receivedBytes.map { ["0", $0].contains(received) } ?? !hasAny
      peer.silentRounds = isSilent ? peer.silentRounds + 1 : 0
      peer.receivedBytes = received
      if peer.silentRounds > 0, peer.silentRounds % Self.roundsPerEndpoint == 0 {
        peer.endpointToTry = peer.silentRounds / Self.roundsPerEndpoint
      }
      return peer
    }
    return peers.flatMap { [Echo($0.subnet.node, isFull: false), Echo($0.subnet.node, isFull: true)] }
  }

  /// What the node reports about its peers.
  public var attributes: [NodeAttribute] {
    let translated = peers.filter { !$0.endpointInUse.isEmpty && !$0.member.endpoints.contains($0.endpointInUse) }
    let unreachable = peers.filter { $0.missedRounds >= Self.roundsToReport }
    let narrow = peers.filter { $0.narrowRounds >= Self.roundsToReport }
    let lists: [(name: String, entries: [String])] = [
      (PrivateNetwork.Attribute.observed, translated.map { "\($0.subnet)=\($0.endpointInUse)" }),
      (PrivateNetwork.Attribute.unreachable, unreachable.map(\.subnet.description)),
      (PrivateNetwork.Attribute.dropsFullPackets, narrow.map(\.subnet.description)),
    ]
    return lists.filter { !$0.entries.isEmpty }.map {
      NodeAttribute($0.name, $0.entries.prefix(Self.reportedMax).joined(separator: ","))
    }
  }
}
