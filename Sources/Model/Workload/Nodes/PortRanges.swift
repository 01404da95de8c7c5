import Base

/// A port list as nodes report it: `22,80,8500-8600`.
public struct PortRanges: Hashable, Sendable {
  /// Both ends are included; a single port is a range of one. The ranges are sorted and do not overlap.
  public private(set) var ranges: [ClosedRange<Int>] = []

  /// The empty list.
  public init() {}

  /// Invalid parts are skipped, so that one error does not invalidate the whole list.
  public init(_ text: String) {
    var listed: [ClosedRange<Int>] = []
    for part in text.split(separator: ",") {
      let ends = part.split(separator: "-", omittingEmptySubsequences: false).map { Int($0.filter { $0 != " " }) }
      guard let first = ends.first ?? nil, let last = ends.last ?? nil, ends.count <= 2,
        0...65_535 ~= first, first...65_535 ~= last
      else { continue }
      listed.append(first...last)
    }
    for range in listed.sorted(by: { $0.lowerBound < $1.lowerBound }) {
      if let previous = ranges.last, previous.overlaps(range) {
        ranges[ranges.count - 1] = previous.lowerBound...max(previous.upperBound, range.upperBound)
      } else {
        ranges.append(range)
      }
    }
  }

  /// Whether any range has the port. The search is binary, since the scheduler may ask about every port.
  public func contains(_ port: Int) -> Bool {
    let index = firstPosition(of: ranges.count) { ranges[$0].upperBound >= port }
    return index < ranges.count && ranges[index].contains(port)
  }
}
