import Base
import Flags

/// The sizes, rates and limits of `nomad-bench load`.
struct LoadPlan {
  /// The number of clients in each stage.
  let sizes: [Int]
  let isRamp: Bool
  /// The time for which each stage is measured.
  let duration: Interval
  /// The limit on the 99th percentile of each operation.
  let limit: Interval
  /// The same for the time until all clients have a change, which includes the pause between two replies.
  let changeLimit: Interval
  let followersMax: Int
  let gapLimit: Interval
  let outagesMax: Int
  let heartbeatMax: Interval
  private let allocationsPerClient: Int
  /// The users' requests a second in the first stage, if it was given.
  private let firstRate: Double?
  private let shares: [LoadOperation: Double]

  init(_ flags: Flags) throws(FlagError) {
    isRamp = flags.bool("ramp") || flags.isGiven("up-to") || flags.isGiven("step")
    var sizes = [flags.integer("clients")]
    let largest = flags.integer("up-to")
    guard largest >= sizes[0] else { throw .misuse("-up-to is below the \(sizes[0]) of -clients") }
    while isRamp, let last = sizes.last, last < largest {
      sizes.append(min(largest, last + max(1, last * flags.integer("step") / 100)))
    }
    self.sizes = sizes
    duration = flags.duration("duration")
    guard duration >= .seconds(1), duration <= .hours(24) else { throw .misuse("-duration must be from 1s to 24h") }
    limit = flags.duration("limit")
    changeLimit = flags.duration("change-limit")
    followersMax = flags.ifGiven("followers", flags.integer) ?? .max
    gapLimit = flags.duration("gap-limit")
    outagesMax = flags.ifGiven("outages", flags.integer) ?? (isRamp ? 0 : 1)
    heartbeatMax = flags.ifGiven("heartbeat", flags.duration) ?? .hours(1)
    guard heartbeatMax >= .milliseconds(100) else { throw .misuse("-heartbeat must be at least 100ms") }
    allocationsPerClient = flags.integer("allocations")
    firstRate = flags.ifGiven("rate", flags.integer).map { Double($0) }
    let parts = flags.string("mix").split(separator: ":").map { UInt16($0).map { Double($0) } ?? .nan }
    let sum = parts.reduce(0, +)
    guard parts.count == 3, sum > 0 else { throw .misuse("-mix must be three whole numbers, such as 88:10:2") }
    shares = [.read: parts[0] / sum, .dispatch: parts[1] / sum, .deploy: parts[2] / sum]
  }

  /// The users' requests a second beside a fleet of this size.
  func rate(at size: Int) -> Double {
    firstRate.map { $0 * Double(size) / Double(sizes[0]) } ?? max(10, Double(size) / 50)
  }

  func rate(of operation: LoadOperation, at size: Int) -> Double { rate(at: size) * shares[operation, default: 0] }

  func services(at size: Int) -> Int { max(1, size * allocationsPerClient / RunScope.serviceSize) }

  /// How many allocations fit on a node: enough that none waits for room, and few enough that they are spread.
  var slotsPerClient: Int {
    let passing = 4 * Double(RunScope.serviceSize) + 10 * rate(of: .dispatch, at: sizes[0])
    return 2 * allocationsPerClient + Int((passing / Double(sizes[0])).rounded(.up))
  }
}
