/// A port list as nodes report it: `22,80,8500-8600`.
public struct PortRanges: Hashable, Sendable {
  /// Both ends are included; a single port is a range of one.
  public private(set) var ranges: [ClosedRange<Int>] = []

  /// The empty list.
  public init() {}

  /// Invalid parts are skipped, so that one error does not invalidate the whole list.
  public init(_ text: String) {
    for part in text.split(separator: ",") {
      let ends = part.split(separator: "-", omittingEmptySubsequences: false).map { Int($0.filter { $0 != " " }) }
      guard let first = ends.first ?? nil, let last = ends.last ?? nil, ends.count <= 2,
        0...65_535 ~= first, first...65_535 ~= last
      else { continue }
      ranges.append(first...last)
    }
  }

  /// Whether any range has the port. Linear in the number of ranges.
  public func contains(_ port: Int) -> Bool { ranges.contains { $0.contains(port) } }
}
