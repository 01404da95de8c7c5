import Base
import JSON
import Wire

/// Tells whether the status that Consul lists for a check is a real result or only the initial status.
///
/// Consul 1.7.3 does not report when it has probed. A result usually has output, so nothing needs to be stored across
/// agent restarts. With `discard_check_output` there is never any output, and a result is inferred from a change of the
/// status or from the elapsed time.
struct ConsulCheckResults: Sendable {
  private struct TrackedCheck {
    let firstStatus: String
    let since: Instant
    var hasResult: Bool
  }

  /// False once Consul has said that it keeps the output of checks.
  var mayDiscardOutput = true
  /// The checks that have no output, by their IDs, and all script checks.
  private var withoutOutput: [String: TrackedCheck] = [:]

  /// Placeholder output for `nomad alloc checks`. It also distinguishes a critical result from a pending check.
  private static let missingOutput = "Consul has kept no output of this check"

  /// Records a new check's initial status.
  mutating func begin(_ id: String, status: String, at now: Instant) {
    withoutOutput[id] = TrackedCheck(firstStatus: status, since: now, hasResult: false)
  }

  /// Records that Consul has accepted a script check's result. Returns whether it was the check's first result.
  mutating func acceptScriptResult(_ id: String) -> Bool {
    defer { withoutOutput[id]?.hasResult = true }
    return withoutOutput[id]?.hasResult == false
  }

  /// Forgets all tracked checks. Consul may have restarted, and 1.7.3 then resets its checks to their initial status.
  mutating func forget() { withoutOutput = [:] }

  /// Updates the tracked checks from the response to `/v1/agent/checks`.
  mutating func update(from listed: NameMap<JSONValue>, of services: [ConsulService], at now: Instant) {
    var remaining: [String: TrackedCheck] = [:]
    for service in services {
      for id in service.checks.names {
        guard let status = listed[id]?["Status"]?.string else { continue }
        let hasOutput = listed[id]?["Output"]?.string?.isEmpty == false
        // The longest time until Consul has a result. It is nil for script checks, which the client runs.
        let delay = service.resultDelays[id]
        // A script check stays tracked, because its next result may have no output and must still count as a result.
        if hasOutput, delay != nil { continue }
        var check = withoutOutput[id] ?? TrackedCheck(firstStatus: status, since: now, hasResult: false)
        let isOverdue = mayDiscardOutput && delay.map { now - check.since > $0 } == true
        if hasOutput || isOverdue || status != check.firstStatus { check.hasResult = true }
        remaining[id] = check
      }
    }
    withoutOutput = remaining
  }

  /// The status that a check was registered with, until Consul lists it.
  func firstStatus(of id: String) -> String? { withoutOutput[id]?.firstStatus }

  /// The result in an entry of `/v1/agent/checks`; nil if the entry has no usable result.
  ///
  /// A job's `initial_status` is not a result. Nomad 1.11.3 counts it, and can thus deploy a version that never passes.
  func consulResult(on id: String, listed: JSONValue?) -> ConsulCheck? {
    guard let status = listed?["Status"]?.string else { return nil }
    let output = String((listed?["Output"]?.string ?? "").prefix(CheckRequest.outputBytesMax))
    guard output.isEmpty else { return ConsulCheck(status: status, output: output) }
    if withoutOutput[id]?.hasResult == true {
      return ConsulCheck(status: status, output: status == "critical" ? Self.missingOutput : "")
    }
    return status == "critical" ? ConsulCheck(status: status, output: "") : nil
  }
}
