import Base

/// Minimum, median and maximum of one quantity over the rounds.
struct Distribution: Equatable {
  var min: Double
  var median: Double
  var max: Double

  /// `nil` without values. The median of an even number of values is the mean of the middle two.
  init?(_ values: [Double]) {
    let sorted = values.sorted()
    guard let first = sorted.first, let last = sorted.last else { return nil }
    let middle = sorted.count / 2
    min = first
    median = sorted.count.isMultiple(of: 2) ? (sorted[middle - 1] + sorted[middle]) / 2 : sorted[middle]
    max = last
  }
}

/// The results of all rounds, as text and as JSON. Times are in milliseconds, memory in bytes.
struct FormReport {
  struct Round {
    var leaderKnownMillis: Double
    var agreedMillis: Double
    var writtenMillis: Double?
    var newServerKnownMillis: Double?
    var firstRegistrationMillis: Double?
    var allRegisteredMillis: Double?
    var failoverMillis: Double?
    var residentBytes: [Int]
    var anonymousBytes: [Int]
  }

  struct Summary {
    var leaderKnownMillis: Distribution?
    var agreedMillis: Distribution?
    var writtenMillis: Distribution?
    var newServerKnownMillis: Distribution?
    var firstRegistrationMillis: Distribution?
    var allRegisteredMillis: Distribution?
    var failoverMillis: Distribution?
    var residentBytes: Distribution?
    var anonymousBytes: Distribution?
  }

  var agent: String
  var servers: Int
  var clients: Int
  var expect: Int
  var join: String
  var knownLast: Bool
  var staggerMillis: Double
  var rounds: [Round]
  /// Why rounds failed, in order.
  var failures: [String]
  var summary: Summary

  init(_ plan: FormPlan, results: [FormResult], failures: [String]) {
    agent = plan.command.joined(separator: " ")
    servers = plan.servers
    clients = plan.clients
    expect = plan.expect
    join = plan.join.rawValue
    knownLast = plan.knownLast
    staggerMillis = plan.stagger.milliseconds
    self.failures = failures
    rounds = results.map { result in
      Round(
        leaderKnownMillis: result.leaderKnown.milliseconds, agreedMillis: result.agreed.milliseconds,
        writtenMillis: result.written?.milliseconds, newServerKnownMillis: result.newServerKnown?.milliseconds,
        firstRegistrationMillis: result.firstRegistration?.milliseconds,
        allRegisteredMillis: result.allRegistered?.milliseconds,
        failoverMillis: result.failover?.milliseconds, residentBytes: result.resident, anonymousBytes: result.anonymous)
    }
    summary = Summary(
      leaderKnownMillis: Distribution(rounds.map(\.leaderKnownMillis)),
      agreedMillis: Distribution(rounds.map(\.agreedMillis)),
      writtenMillis: Distribution(rounds.compactMap(\.writtenMillis)),
      newServerKnownMillis: Distribution(rounds.compactMap(\.newServerKnownMillis)),
      firstRegistrationMillis: Distribution(rounds.compactMap(\.firstRegistrationMillis)),
      allRegisteredMillis: Distribution(rounds.compactMap(\.allRegisteredMillis)),
      failoverMillis: Distribution(rounds.compactMap(\.failoverMillis)),
      residentBytes: Distribution(rounds.flatMap(\.residentBytes).map(Double.init)),
      anonymousBytes: Distribution(rounds.flatMap(\.anonymousBytes).map(Double.init)))
  }

  var text: String {
    var headline = "\(servers) servers, bootstrap_expect \(expect)"
    if clients > 0 { headline += ", \(clients) client\(clients == 1 ? "" : "s")" }
    headline += ", join \(join)\(knownLast ? " (started last)" : ""), \(rounds.count) rounds of \(agent)"
    var rows = [["milliseconds from the last start", "min", "median", "max"]]
    func add(_ name: String, _ spread: Distribution?, scale: Double = 1) {
      guard let spread else { return }
      rows.append([name] + [spread.min, spread.median, spread.max].map { decimal($0 * scale, places: 1) })
    }
    add("leader known to one server", summary.leaderKnownMillis)
    add("all servers name one leader", summary.agreedMillis)
    add("first write acknowledged", summary.writtenMillis)
    add("first client ready", summary.firstRegistrationMillis)
    if clients > 1 { add("all clients ready", summary.allRegisteredMillis) }
    add("new leader after a kill", summary.failoverMillis)
    add("all clients know a new server", summary.newServerKnownMillis)
    add("anonymous memory of an idle server, MB", summary.anonymousBytes, scale: 1e-6)
    add("resident memory of an idle server, MB", summary.residentBytes, scale: 1e-6)
    let widths = (0..<4).map { column in rows.map { $0[column].count }.max() ?? 0 }
    var lines = [headline, ""]
    for row in rows {
      var line = row[0] + String(repeating: " ", count: widths[0] - row[0].count)
      for column in 1..<4 {
        line += "  " + String(repeating: " ", count: widths[column] - row[column].count) + row[column]
      }
      lines.append(line)
    }
    for failure in failures { lines.append("failed: \(failure)") }
    return lines.joined(separator: "\n") + "\n"
  }
}

/// The same rounds without and with a secret.
struct SecureComparison {
  var open: FormReport
  var secure: FormReport
  /// The median time to a management token's write, over the open cluster's median time to an agreed leader.
  var ratio: Double?

  init(open: FormReport, secure: FormReport) {
    self.open = open
    self.secure = secure
    guard let written = secure.summary.writtenMillis, let agreed = open.summary.agreedMillis else { return }
    ratio = written.median / agreed.median
  }

  var text: String {
    let verdict: String? = ratio.map {
      "\nThe first secure write takes \(decimal($0, places: 2)) times the open cluster's time to a leader.\n"
    }
    return open.text + "\nWith a secret: " + secure.text + (verdict ?? "")
  }
}
