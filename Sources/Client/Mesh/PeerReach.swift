import Base

/// Decides within four seconds which peers do not answer, and how far the others are. Does no I/O.
///
/// It counts unanswered probes, and not time, so a pause of this host raises no alarm. Call `probe` after each `pause`.
public struct PeerReach: Sendable {
  /// How many peers are asked at once without a suspicion. Further ones take turns, and their loss is noticed later.
  public static let turnMax = 32
  private static let missesMax = 5
  /// The least of so many round trips counts, because a handshake or a queue only ever adds to one.
  private static let samplesCount = 8

  /// The round trip to each peer that is not next door. It follows only changes that could matter to `Distance`.
  public private(set) var distances: [IPAddress: Interval] = [:]
  private var samples: [IPAddress: [Interval]] = [:]

  private var peers: [IPAddress] = []
  private var position = 0
  private var asked: Set<IPAddress> = []
  private var misses: [IPAddress: Int] = [:]

  public init() {}

  /// The peers that have left five probes in a row unanswered.
  public var unreached: Set<IPAddress> { Set(misses.filter { $0.value == Self.missesMax }.keys) }

  /// The time until the next `probe`; nil without peers.
  public var pause: Interval? { peers.isEmpty ? nil : .milliseconds(suspects.isEmpty ? 1000 : 500) }

  private var suspects: [IPAddress] { misses.filter { $0.value < Self.missesMax }.map(\.key) }

  /// Sets the peers to watch, and forgets the others.
  public mutating func follow(_ addresses: [IPAddress]) {
    let kept = Set(addresses)
    peers = addresses
    asked.formIntersection(kept)
    misses = misses.filter { kept.contains($0.key) }
    samples = samples.filter { kept.contains($0.key) }
    distances = distances.filter { kept.contains($0.key) }
  }

  /// Takes the round trip of a probe.
  public mutating func record(_ roundTrip: Interval, to peer: IPAddress) {
    guard misses[peer] != nil || asked.contains(peer) else { return }
    let recent = Array((samples[peer, default: []] + [roundTrip]).suffix(Self.samplesCount))
    samples[peer] = recent
    guard recent.count == Self.samplesCount, let least = recent.min() else { return }
    let known = distances[peer] ?? .zero
    let tolerance = Distance.negligible.nanoseconds / 2 + known.nanoseconds / 4
    if abs((least - known).nanoseconds) > tolerance { distances[peer] = least }
  }

  /// Takes the peers that have answered since the last call, however late, and returns those to ask now.
  public mutating func probe(answered: Set<IPAddress>) -> [IPAddress] {
    for peer in asked { misses[peer] = min(misses[peer, default: 0] + 1, Self.missesMax) }
    for peer in answered { misses[peer] = nil }
    asked = Set(suspects)
    for _ in 0..<min(peers.count, Self.turnMax) {
      position = (position + 1) % peers.count
      asked.insert(peers[position])
    }
    return peers.filter(asked.contains)
  }
}
