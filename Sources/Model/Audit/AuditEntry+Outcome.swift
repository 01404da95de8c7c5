import ACL
import Base
import JSON
import Wire

/// Reads the outcome of a request from its response.
extension AuditEntry {
  /// Sets the outcome from the successful reply of an RPC. A check-and-set that changed nothing has such a reply too.
  public mutating func setOutcome(reply: RawSpan) {
    guard let method else { return setOutcome(.done) }
    let isApplied =
      switch method {
      case .variablesApply: reply.values(at: "Result") == ["ok"]
      case .operatorAutopilotSetConfiguration: !isCheckAndSet || reply.values(at: "") == [true]
      case .operatorSchedulerSetConfiguration: !isCheckAndSet || reply.values(at: "Updated") == [true]
      default: true
      }
    guard isApplied else { return setOutcome(.failed, because: "it conflicts with what is stored") }
    for (label, path) in method.auditedResults { setObjectField(label, values: reply.values(at: path)) }
    setOutcome(.done)
  }

  private var isCheckAndSet: Bool { object["cas"] == true }

  /// The prefix of the error of an `exec` that had already been passed on to its task. It informs every forwarding
  /// agent that the command may have run, so that none records it as refused or failed.
  public static let interruptionPrefix = "session interrupted: "

  /// The prefix of the error of a restart that was carried out, and after which a health check has not passed.
  public static let failedCheckPrefix = "the check "

  /// Sets the outcome from the error of an RPC.
  public mutating func setOutcome(error text: String) {
    switch code(ofError: text) {
    case .sessionInterrupted:
      setOutcome(.unknown, because: "the session was allowed, and was interrupted before any output")
    case .checkFailedAfterRestart: setOutcome(.done, because: "a health check has not passed after the restart")
    case .signalMissedTasks: setOutcome(.unknown, because: "some tasks did not get the signal; any others did")
    case .denied(let reason): setOutcome(.refused, because: reason)
    case .responseLost: setOutcome(.unknown, because: "the connection or the leadership ended before the answer")
    case .other: setOutcome(.failed)
    }
  }

  /// Sets the outcome from an HTTP response, when no RPC has determined it.
  public mutating func setOutcome(status: Int, body: [UInt8]) {
    self.status = status
    guard status >= 300 else { return setOutcome(.done) }
    let text = String(decoding: body.prefix(1024), as: UTF8.self)
    // The JSON reader's error for a blank body is "EOF". That of a lost connection has the prefix "rpc error: ".
    if text == JSONError.empty.text, method != .allocationsExec { return setOutcome(.failed) }
    setOutcome(error: text)
    if outcome == .failed, status == 401 || status == 403 { outcome = .refused }
  }

  /// Sets the outcome. `reason` must not quote the request.
  public mutating func setOutcome(_ outcome: Outcome, because reason: String = "") {
    self.outcome = outcome
    self.reason = reason
  }

  /// Sets the outcome from the first bytes that a stream has sent back. False if more are needed.
  mutating func setOutcome(streamHead head: [UInt8]) -> Bool {
    var reader = MessagePackReader(head.bytes)
    do throws(WireError) {
      let error: String?
      if method == .operatorSnapshotRestore {
        let text = try SnapshotReply(&reader).errorText
        error = text.isEmpty ? nil : text
      } else {
        try reader.requireCompleteChunk()
        error = try StreamChunk(&reader).error?.text
      }
      if let error { setOutcome(error: error) } else { setOutcome(.done) }
    } catch {
      // More bytes cannot repair a malformed object, so the outcome stays as it is.
      guard error == .truncated else { return true }
      guard head.count >= Self.streamHeadBytesMax else { return false }
      // No error is this long, so the bytes are output.
      setOutcome(method == .allocationsExec ? .done : .unknown)
    }
    return true
  }

  /// More than the longest error, which can quote a request of 64 KiB.
  static let streamHeadBytesMax = 256 << 10

  private enum ErrorCode {
    case sessionInterrupted
    case checkFailedAfterRestart
    case signalMissedTasks
    /// `reason` is empty if the error may quote the request.
    case denied(reason: String)
    case responseLost
    case other
  }

  /// Classifies an error. It may have crossed the wire, which carries only its text. That text may repeat what the
  /// caller has sent, but does not begin with it, so every test is anchored at the beginning.
  private func code(ofError text: String) -> ErrorCode {
    let unprefixed = Self.withoutPrefixes(text)
    let coded = CodedError(parsing: unprefixed)
    // A server puts the method's name before the error of its call to the node of a volume.
    let cause = Self.withoutPrefixes(String(unprefixed.trimmingPrefix("\(action) error: ")))
    let message = Self.withoutPrefixes(CodedError(parsing: cause)?.message ?? cause)
    switch method {
    case .allocationsExec?: if unprefixed.hasPrefix(Self.interruptionPrefix) { return .sessionInterrupted }
    case .clientAllocationsRestart?, .allocationsRestart?:
      if unprefixed.hasPrefix(Self.failedCheckPrefix) { return .checkFailedAfterRestart }
    case .clientAllocationsSignal?, .allocationsSignal?:
      let list = message.drop(while: { $0.isNumber })
      let headings = [" error occurred:", " errors occurred:"]
      if headings.contains(where: { list.hasPrefix($0 + "\n\t* Failed to signal task: ") }) {
        return .signalMissedTasks
      }
    default: break
    }
    if Denial.isEntireDenial(message) { return .denied(reason: printable(unprefixed)) }
    if coded?.status == 403 { return .denied(reason: "") }
    return Self.unknownOutcomePrefixes.contains { cause.hasPrefix($0) } ? .responseLost : .other
  }

  /// The prefixes of errors after which a write may still have been carried out.
  private static let unknownOutcomePrefixes = [
    "EOF", "i/o timeout", "leadership lost", "No cluster leader: leadership lost", "the connection to the next agent",
    "failed to restore from snapshot: leadership lost before", "leadership transfer timeout", "exit code unknown",
    "the transfer has stalled", "the connection to the server was lost",
  ]

  private static func withoutPrefixes(_ text: String) -> String {
    var rest = Substring(text)
    while rest.hasPrefix("rpc error: ") { rest = rest.dropFirst("rpc error: ".count) }
    return String(rest)
  }
}
