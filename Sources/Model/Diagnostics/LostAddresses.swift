import Base

/// The addresses on which allocations have ports, and which their host has not had for a while.
public struct LostAddresses: Sendable {
  /// The value of `attribute`: the addresses, separated by commas.
  public private(set) var text = ""
  private var missingSince: [IPAddress: Instant] = [:]

  /// The node attribute by which the leader learns of them.
  public static let attribute = "unique.nomadd.lost-addresses"
  /// A link that is down usually comes back with the same address.
  private static let gracePeriod = Interval.seconds(15)

  public init() {}

  /// Takes the addresses that are missing now, and returns whether `text` has changed.
  public mutating func update(missing: Set<IPAddress>, at now: Instant) -> Bool {
    // A host answers on all loopback addresses, although its interface lists only one.
    let relevant = missing.filter { !$0.isLoopback && !$0.isUnspecified }
    missingSince = Dictionary(uniqueKeysWithValues: relevant.map { ($0, missingSince[$0] ?? now) })
    let former = text
    text = missingSince.filter { now - $0.value >= Self.gracePeriod }.map { "\($0.key)" }.sorted().joined(
      separator: ",")
    return text != former
  }
}
