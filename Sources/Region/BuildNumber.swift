/// The numbers of a version, as servers of the original compare them: what stands behind them does not count.
public struct BuildNumber: Hashable, Comparable, Sendable, CustomStringConvertible {
  private var parts: [UInt16]

  /// Clients from this one on answer requests over their own connection.
  public static let firstWithClientRPC = BuildNumber([0, 8, 0])

  private init(_ parts: [UInt16]) { self.parts = parts }

  /// Nil unless the text starts with one to three numbers.
  public init?(_ text: String) {
    parts = []
    for part in text.split(separator: ".", maxSplits: 2, omittingEmptySubsequences: false) {
      let digits = part.utf8.prefix { (0x30...0x39).contains($0) }
      guard let number = UInt16(String(Substring(digits))) else { break }
      parts.append(number)
      if digits.count < part.utf8.count { break }
    }
    guard !parts.isEmpty else { return nil }
    while parts.count < 3 { parts.append(0) }
  }

  public var description: String { parts.map(String.init).joined(separator: ".") }
  public static func < (a: BuildNumber, b: BuildNumber) -> Bool { a.parts.lexicographicallyPrecedes(b.parts) }
}

extension ServerDirectory {
  /// The build that a server of ours announces. Servers of the original switch features off while any server is older
  /// than they need, so ours are never the oldest: as old as the oldest of theirs in the region, or else in the pool.
  /// Those that failed count too, as some of the original's questions count them.
  func build(atLeast own: String) -> String {
    let theirs = all.filter { $0.isNomad && $0.status != .left }
    let near = theirs.filter { $0.region == ownRegion }
    let lowest = (near.isEmpty ? theirs : near).compactMap { BuildNumber($0.build) }.min()
    guard let lowest, let number = BuildNumber(own), lowest > number else { return own }
    return lowest.description
  }
}
