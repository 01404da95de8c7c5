import Base

/// Regions that were detached from ours, with the time of the latest command for each.
///
/// The snapshot lines are a nomadd extension; Serf skips lines it does not know.
public struct Detachments: Hashable, Sendable {
  private var verdicts: [String: Verdict] = [:]

  private struct Verdict: Hashable, Sendable {
    /// Lamport time of the event. Commands may arrive in any order and more than once.
    var time: UInt64
    var isDetached: Bool
  }

  /// A pool has few regions, so a flood of region names achieves nothing.
  static let maximumRegions = 256

  public init() {}

  /// Whether no region is detached now; records of earlier commands may remain.
  public var isEmpty: Bool { !verdicts.values.contains { $0.isDetached } }
  /// Sorted.
  public var regions: [String] { verdicts.filter { $0.value.isDetached }.keys.sorted() }

  /// Whether the latest command for this region detached it.
  public func contains(_ region: String) -> Bool { verdicts[region]?.isDetached ?? false }

  /// Records a command. Returns false if it changes nothing.
  mutating func note(_ region: String, isDetached: Bool, at time: UInt64) -> Bool {
    if let known = verdicts[region] {
      guard time > known.time else { return false }
    } else if verdicts.count >= Self.maximumRegions {
      return false
    }
    let wasDetached = contains(region)
    verdicts[region] = Verdict(time: time, isDetached: isDetached)
    return wasDetached != isDetached
  }

  // MARK: Lines

  private static let detached = "detached: "
  private static let attached = "attached: "

  var lines: [String] { verdicts.keys.sorted().compactMap { line(of: $0) } }

  func line(of region: String) -> String? {
    verdicts[region].map { ($0.isDetached ? Self.detached : Self.attached) + "\($0.time) \(region)" }
  }

  /// Applies any line of a snapshot; lines of other kinds are skipped.
  public mutating func replay(_ line: String) {
    for (prefix, isDetached) in [(Self.detached, true), (Self.attached, false)] where line.hasPrefix(prefix) {
      let words = line.dropFirst(prefix.count).split(separator: " ", maxSplits: 1)
      guard words.count == 2, let time = UInt64(words[0]) else { return }
      _ = note(String(words[1]), isDetached: isDetached, at: time)
    }
  }
}
