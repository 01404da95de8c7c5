import JSON

/// A problem in the form that is sent to a notification receiver.
public struct Alert: Hashable, Sendable {
  /// Whether the problem has begun or ended. The words are those of Prometheus' Alertmanager.
  public enum Status: String, Sendable {
    case firing, resolved, test
  }

  public var status = Status.firing
  /// The diagnostic's key, which stays the same for as long as the problem lasts.
  public var key: String
  public var severity: Diagnostic.Severity
  /// As in the diagnostic. The subject of a job outside the default namespace is `job@namespace`.
  public var subject: String, summary: String, cause = "", remedy = ""
  /// How often in a row the problem has come back soon after its end was announced.
  var relapses = 0

  /// A job's ID can be very long, and announced alerts are kept in the replicated state.
  private static let subjectBytesMax = 200
  /// One job must not make a notification too large for its receiver.
  private static let sentenceBytesMax = 1000

  init(key: String, _ severity: Diagnostic.Severity, _ subject: String, _ summary: String) {
    self.key = key
    self.severity = severity
    self.subject = subject.withoutControls.clipped(toBytes: Self.subjectBytesMax)
    self.summary = summary.asClause.withoutControls.clipped(toBytes: Self.sentenceBytesMax)
  }

  /// The alert for a diagnostic.
  public init(_ diagnostic: Diagnostic) {
    let scope = ["", "default"].contains(diagnostic.namespace) ? "" : "@" + diagnostic.namespace
    self.init(key: diagnostic.key, diagnostic.severity, diagnostic.subject + scope, diagnostic.summary)
    cause = diagnostic.cause.withoutControls.clipped(toBytes: Self.sentenceBytesMax)
    remedy = diagnostic.remedy.withoutControls.clipped(toBytes: Self.sentenceBytesMax)
  }

  /// The alert for servers without a leader; nil if they have one, or have never had one. The alert keeps its key and
  /// its severity while the reason changes.
  public init?(outageOf cluster: Overview.Cluster) {
    guard cluster.state == .leaderless || cluster.state == .forming && cluster.hasFormed,
      var diagnostic = cluster.diagnostic
    else { return nil }
    diagnostic.kind = .noLeader
    diagnostic.severity = .error
    self.init(diagnostic)
  }

  /// The alert that `nomad operator test-alert` sends.
  public static func test(from server: String) -> Alert {
    var alert = Alert(key: "test", .notice, server, "This is a test. Notifications from this server arrive here.")
    alert.status = .test
    return alert
  }

  var json: JSONValue {
    [
      "Status": .string(status.rawValue), "Key": .string(key.withoutControls),
      "Kind": .string(String(key.prefix { $0 != "/" })),
      "Severity": .string(severity.rawValue), "Subject": .string(subject), "Summary": .string(summary),
      "Cause": .string(cause), "Remedy": .string(remedy),
    ]
  }

  /// The fields that the next leader needs in order to announce the end of the problem.
  public var stored: JSONValue {
    [
      "Key": .string(key), "Severity": .string(severity.rawValue), "Subject": .string(subject),
      "Summary": .string(summary), "Relapses": .integer(Int64(relapses)),
    ]
  }

  /// Decodes the JSON that the property `stored` produces; nil if its key or severity is missing or invalid.
  public init?(stored: JSONValue) {
    guard let key = stored["Key"]?.string, let word = stored["Severity"]?.string,
      let severity = Diagnostic.Severity(rawValue: word)
    else { return nil }
    self.init(key: key, severity, stored["Subject"]?.string ?? "", stored["Summary"]?.string ?? "")
    relapses = Int(clamping: stored["Relapses"]?.unsigned ?? 0)
  }
}

extension String {
  /// Jobs and nodes supply part of an alert's text. With a control character they could forge a line, control the
  /// receiver's terminal, or end the environment variable that a command gets.
  var withoutControls: String {
    String(UnicodeScalarView(unicodeScalars.map { $0.isControl ? " " : $0 }))
  }

  /// At most this many bytes of UTF-8, with an ellipsis if something is missing.
  func clipped(toBytes limit: Int) -> String {
    guard utf8.count > limit else { return self }
    var end = utf8.index(startIndex, offsetBy: limit - "…".utf8.count)
    while UTF8.isContinuation(utf8[end]) { end = utf8.index(before: end) }
    return String(decoding: utf8[..<end], as: UTF8.self) + "…"
  }
}
