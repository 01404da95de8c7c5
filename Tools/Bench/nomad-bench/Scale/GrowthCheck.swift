import Base
import Flags
import Harness

/// `nomad-bench scale -growth`: whether a request whose answer stays the same size costs more in a larger state.
///
/// Both servers run at the same time and take turns, so that other work on the host slows both alike.
struct GrowthCheck {
  let small: (size: ScaleSize, requests: EverydayRequests)
  let large: (size: ScaleSize, requests: EverydayRequests)

  private static let ratioMax = 2.0
  private static let turns = 7
  private static let timeForTurn = Interval.milliseconds(40)
  /// This request visits every allocation. If its growth goes unseen, so would that of any other.
  private static let control = "filtered allocations"

  /// Prints the server's processor time for each request in both states. Throws if one has grown too much.
  func run(_ flags: Flags) throws {
    var inSmall: [(figure: Figure, value: Double)] = []
    var inLarge: [(figure: Figure, value: Double)] = []
    var grown: [String] = []
    for (first, second) in try zip(reads(of: small.requests), reads(of: large.requests)) {
      var median = try medianCosts(of: first.value, and: second.value)
      // A snapshot or a scheduled backup may have run meanwhile. A cost that has grown is the same after it.
      if median.large > Self.ratioMax * median.small {
        try large.requests.awaitRest()
        median = try medianCosts(of: first.value, and: second.value)
      }
      let figure = Figure(name: "processor: \(first.key)", unit: "ms")
      inSmall.append((figure, median.small))
      inLarge.append((figure, median.large))
      if median.large > Self.ratioMax * median.small { grown.append(first.key) }
    }
    let larger = "with \(ScaleResult.rounded(Double(large.size.allocations)))"
    let results = [
      ScaleResult(agent: "that state", column: 0, size: small.size, figures: inSmall),
      ScaleResult(agent: larger, column: 1, size: large.size, figures: inLarge),
    ]
    try tell(text: ScaleResult.table(results) + "\n", of: results, flags)
    guard grown.contains(Self.control) else {
      throw LoadFailure.refused("not even \(Self.control.quoted) has grown, so this run shows nothing; raise -growth")
    }
    grown.removeAll { $0 == Self.control }
    guard grown.isEmpty else {
      throw LoadFailure.refused(
        "these cost more than twice as much in the larger state: \(grown.joined(separator: ", "))")
    }
  }

  /// The costs in that turn whose ratio is the median.
  private func medianCosts(of inSmall: HTTPLoad.Request, and inLarge: HTTPLoad.Request) throws
    -> (small: Double, large: Double)
  {
    let costs = try (0..<Self.turns).map { _ in
      (
        small: try small.requests.cost(of: inSmall, during: Self.timeForTurn),
        large: try large.requests.cost(of: inLarge, during: Self.timeForTurn)
      )
    }
    return costs.sorted { $0.large / $0.small < $1.large / $1.small }[Self.turns / 2]
  }

  private func reads(of requests: EverydayRequests) throws -> [(key: String, value: HTTPLoad.Request)] {
    let bounded = try Array(requests.boundedReads()) + Array(requests.readsOfSmallNamespace())
    return bounded + requests.wholeTableReads.filter { $0.key == Self.control }
  }
}
