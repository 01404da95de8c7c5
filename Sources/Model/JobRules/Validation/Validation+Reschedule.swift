import Base
import JSON
import JobSchema

extension Validation {
  func errors(inReschedule policy: ReschedulePolicy?) -> ErrorList {
    guard let policy else { return ErrorList() }
    if runsOnEveryNode { return ErrorList(["System or sysbatch jobs should not have a reschedule policy"]) }
    let delays = RescheduleDelays(policy)
    guard delays.attempts > 0 || policy.isUnlimited else { return ErrorList() }
    var list = ErrorList()
    let interval = policy.interval
    func text(_ interval: Interval) -> String { GoDuration.text(interval) }
    if delays.attempts > 0, policy.isUnlimited {
      list.add(
        "Reschedule Policy with Attempts = \(delays.attempts), Interval = \(text(interval)), "
          + "and Unlimited = true is ambiguous")
      list.add("If Attempts >0, Unlimited cannot also be set to true")
    }
    guard ["constant", "exponential", "fibonacci"].contains(delays.function) else {
      list.add(
        "Invalid delay function \(delays.function.quoted), must be one of [\"constant\" \"exponential\" \"fibonacci\"]")
      return list
    }
    list.add("Delay cannot be less than 1s (got \(text(delays.first)))", if: delays.first < .seconds(1))
    list.add(
      "Max Delay cannot be less than Delay \(text(delays.first)) (got \(text(delays.ceiling)))",
      if: delays.function != "constant" && delays.ceiling < delays.first)
    guard !policy.isUnlimited, list.isEmpty else { return list }
    list.add("Interval must be a non zero value if Attempts > 0", if: interval == .zero)
    list.add("Interval cannot be less than 15s (got \(text(interval)))", if: interval < .seconds(15))
    let needed = delays.requiredInterval(for: delays.attempts)
    if needed > interval {
      let rest = delays.function == "constant" ? "" : ", and delay ceiling \(text(delays.ceiling))"
      list.add(
        "Nomad can only make \(delays.possibleAttempts(in: interval)) attempts in \(text(interval)) with initial delay "
          + "\(text(delays.first)), delay function \(delays.function.quoted)\(rest)")
      list.add("Set the interval to at least \(text(needed)) to accommodate \(delays.attempts) attempts")
    }
    return list
  }
}

/// How long the attempts of a reschedule policy take.
private struct RescheduleDelays {
  let attempts: Int64
  let function: String
  let first: Interval
  let ceiling: Interval

  init(_ policy: ReschedulePolicy) {
    attempts = policy[exact: \.attempts]
    function = policy[json: \.delayFunction].string ?? ""
    first = policy.delay
    ceiling = policy.maxDelay
  }

  /// The interval needed for this many attempts: the delay before the last one while delays grow, and the ceiling for
  /// each further one.
  func requiredInterval(for count: Int64) -> Interval {
    guard count > 0, first > .zero else { return .zero }
    if function == "constant" { return first * Int(count) }
    var delay = first
    var before = Interval.zero
    // Grows at least as fast as the Fibonacci sequence, so it passes any ceiling in under 100 steps.
    for number in 1..<count {
      let next = function == "exponential" ? delay + delay : delay + (before == .zero ? first : before)
      guard next < ceiling else { return ceiling * Int(count - number) }
      before = delay
      delay = next
    }
    return delay
  }

  /// The most attempts that fit into `interval`, found by binary search.
  func possibleAttempts(in interval: Interval) -> Int64 {
    var low: Int64 = 0
    var high = attempts
    while low < high {
      let middle = high - (high - low) / 2
      if requiredInterval(for: middle) <= interval { low = middle } else { high = middle - 1 }
    }
    return low
  }
}
