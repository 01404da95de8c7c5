import APIClient
import Base
import HTTP

/// The result of `nomad-bench load`. Its JSON has the names of the stored properties.
struct LoadReport: Equatable {
  var run = ""
  var label = ""
  var cluster = ""
  var startedAt = ""
  var limitMillis = 0.0
  var isRamp = false
  var stages: [StageReport] = []
  /// How the test differed from a real fleet.
  var notes: [String] = []
  var hasPassed = false
  var verdict = ""

  var json: String { properties(of: self).text(pretty: true) }

  /// The largest stage that has passed, or else the first.
  var main: StageReport { stages.last(where: \.hasPassed) ?? stages.first ?? StageReport() }

  mutating func conclude(wasInterrupted: Bool) {
    let size = quantity(main.clients, "client")
    let kept = "the p99 of every request within \(timeText(limitMillis)), with no failure and no node marked down"
    hasPassed = main.hasPassed && !wasInterrupted
    if wasInterrupted {
      verdict = "INTERRUPTED: \(size) had been measured for \(timeText(main.seconds * 1000))."
    } else if !hasPassed {
      verdict = "FAIL: with \(size), \(main.problems.joined(separator: "; "))."
    } else if let last = stages.last, !last.hasPassed {
      verdict =
        "PASS: the largest fleet that kept the limits had \(size). With \(numberText(last.clients)), "
        + last.problems.joined(separator: "; ") + "."
    } else {
      verdict = "PASS: \(size) kept \(kept)." + (isRamp ? " The ramp ended before anything gave way." : "")
    }
  }
}

/// What was measured for one size of the fleet.
struct StageReport: Equatable {
  /// One operation. The latencies leave out failed requests, and those that an outage has held up.
  struct Row: Equatable {
    var name = ""
    var count = 0
    var failed = 0
    /// Requests outside of outages that needed more than one attempt.
    var retried = 0
    /// The error of a request that has failed, or else of one that was retried.
    var error = ""
    var p50Millis = 0.0
    var p90Millis = 0.0
    var p99Millis = 0.0
    var maxMillis = 0.0

    mutating func setLatencies(_ times: LatencyHistogram) {
      p50Millis = times.quantile(0.5).milliseconds
      p90Millis = times.quantile(0.9).milliseconds
      p99Millis = times.quantile(0.99).milliseconds
      maxMillis = times.maximum.milliseconds
    }
  }

  /// The loss of a server or a change of leader.
  struct Outage: Equatable {
    var events = ""
    var fromSecond = 0.0
    var toSecond = 0.0
    /// The longest time in which no client had a heartbeat answered.
    var gapMillis = 0.0
    var requests = 0
    var longestWaitMillis = 0.0
  }

  struct Point: Equatable {
    let second: Double
    let perSecond: Double
    let p50Millis: Double
    let p99Millis: Double
  }

  /// A server's mean use of processors, and its largest resident memory.
  struct Usage: Equatable {
    let name: String
    let cores: Double
    let residentBytes: Double
  }

  var clients = 0
  var connections = 0
  var allocations = 0
  var userRate = 0.0
  var joinsPerSecond = 0.0
  var seconds = 0.0
  var nodesDown = 0
  var toolCores = 0.0
  /// The 99th percentile of how late the tool has sent its requests.
  var toolLagMillis = 0.0
  /// What gave way.
  var problems: [String] = []
  var rows: [Row] = []
  var outages: [Outage] = []
  var servers: [Usage] = []
  var timeline: [Point] = []

  var hasPassed: Bool { problems.isEmpty && !rows.isEmpty }
  var worstMillis: Double { rows.filter { $0.name != LoadOperation.spread.rawValue }.map(\.p99Millis).max() ?? 0 }
  /// The 99th percentile of the time until all clients had a change, which has a limit of its own.
  var changeMillis: Double { rows.first { $0.name == LoadOperation.spread.rawValue }?.p99Millis ?? 0 }
  var failed: Int { rows.reduce(0) { $0 + $1.failed } }
  /// Of the server that needed most, because any of them may become the leader.
  var serverCores: Double { servers.map(\.cores).max() ?? 0 }
  var serverBytes: Double { servers.map(\.residentBytes).max() ?? 0 }

  var slowest: String {
    "the p99 of \((rows.first { $0.p99Millis == worstMillis }?.name ?? "").quoted) was \(timeText(worstMillis))"
  }

  mutating func judge(by plan: LoadPlan) {
    let limit = plan.limit.milliseconds
    if nodesDown > 0 { problems.append("the servers marked \(quantity(nodesDown, "node")) down") }
    if let row = rows.first(where: { $0.failed > 0 }) {
      problems.append("\(quantity(failed, "request")) failed (\(row.name): \(row.error))")
    } else if worstMillis == 0 {
      problems.append("no request was measured outside of an outage")
    }
    if worstMillis > limit { problems.append("\(slowest), above the limit of \(timeText(limit))") }
    if changeMillis > plan.changeLimit.milliseconds {
      let allowed = timeText(plan.changeLimit.milliseconds)
      problems.append("changes took \(timeText(changeMillis)) to reach all clients, above the limit of \(allowed)")
    }
    if let last = outages.last, outages.count > plan.outagesMax {
      problems.append("clients saw \(quantity(outages.count, "outage")) (\(last.events))")
    }
    if let wait = outages.map({ max($0.gapMillis, $0.longestWaitMillis) }).max(), wait > plan.gapLimit.milliseconds {
      problems.append("an outage held clients up for \(timeText(wait)), above \(timeText(plan.gapLimit.milliseconds))")
    }
    // A timer is a millisecond or two late even on an idle host.
    guard !problems.isEmpty, toolCores > 0.9 || toolLagMillis > max(10, limit / 2, worstMillis / 4) else { return }
    problems.insert(
      "the tool itself gave way (it ran \(timeText(toolLagMillis)) late on \(coresText(toolCores))), so the servers "
        + "may hold more", at: 0)
  }
}

extension LoadReport {
  /// Nil unless the value is such a report.
  init?(_ json: JSONValue) {
    self.init(
      run: json.text("run"), label: json.text("label"), cluster: json.text("cluster"),
      startedAt: json.text("startedAt"), limitMillis: json.figure("limitMillis"), isRamp: json.flag("isRamp"),
      stages: json.rows("stages").map { StageReport($0) }, notes: json.texts("notes"),
      hasPassed: json.flag("hasPassed"), verdict: json.text("verdict"))
    if stages.isEmpty || verdict.isEmpty { return nil }
  }
}

extension StageReport {
  fileprivate init(_ json: JSONValue) {
    self.init(
      clients: json.tally("clients"), connections: json.tally("connections"), allocations: json.tally("allocations"),
      userRate: json.figure("userRate"), joinsPerSecond: json.figure("joinsPerSecond"), seconds: json.figure("seconds"),
      nodesDown: json.tally("nodesDown"), toolCores: json.figure("toolCores"),
      toolLagMillis: json.figure("toolLagMillis"), problems: json.texts("problems"))
    rows = json.rows("rows").map {
      Row(
        name: $0.text("name"), count: $0.tally("count"), failed: $0.tally("failed"), retried: $0.tally("retried"),
        error: $0.text("error"), p50Millis: $0.figure("p50Millis"), p90Millis: $0.figure("p90Millis"),
        p99Millis: $0.figure("p99Millis"), maxMillis: $0.figure("maxMillis"))
    }
    outages = json.rows("outages").map {
      Outage(
        events: $0.text("events"), fromSecond: $0.figure("fromSecond"), toSecond: $0.figure("toSecond"),
        gapMillis: $0.figure("gapMillis"), requests: $0.tally("requests"),
        longestWaitMillis: $0.figure("longestWaitMillis"))
    }
    servers = json.rows("servers").map {
      Usage(name: $0.text("name"), cores: $0.figure("cores"), residentBytes: $0.figure("residentBytes"))
    }
    timeline = json.rows("timeline").map {
      Point(
        second: $0.figure("second"), perSecond: $0.figure("perSecond"), p50Millis: $0.figure("p50Millis"),
        p99Millis: $0.figure("p99Millis"))
    }
  }
}

extension JSONValue {
  /// A member as a number that can be printed and drawn, whatever the file holds.
  fileprivate func figure(_ name: String) -> Double {
    let value = self[name]?.number ?? 0
    return value > 1e-6 ? min(value, 1e13) : 0
  }

  fileprivate func tally(_ name: String) -> Int { Int(figure(name)) }
}
