import JSON

/// The requests that the proxies of `nomad ingress` have answered in the last hour, as the issuer stores them.
///
/// The issuer is a job, so a reader clamps every number to `0...UInt32.max`. Times are Unix seconds.
public struct TrafficReport: Equatable, Sendable {
  /// A minute in which a job had requests.
  public struct Minute: Equatable, Sendable {
    public var start: Int64 = 0
    public var requests: Int64 = 0, errors: Int64 = 0
    /// The mean and the 95th percentile of the latency, rounded up; 0 if no request was timed.
    public var meanMilliseconds: Int64 = 0, p95Milliseconds: Int64 = 0

    public init() {}
  }

  /// A period in which too many of a job's requests fail.
  public struct Failure: Equatable, Sendable {
    public var since: Int64 = 0
    /// The counts of its last five minutes at most.
    public var requests: Int64 = 0, errors: Int64 = 0
    /// The most frequent HTTP status among the errors.
    public var status: Int64 = 0

    public init() {}
  }

  /// The requests of one job, summed over its names and all proxies.
  public struct Entry: Equatable, Sendable {
    public var namespace = "", job = ""
    /// The oldest first; at most `minutesMax`.
    public var minutes: [Minute] = []
    public var failure: Failure?

    public init() {}
  }

  /// An hour, and the minute that is under way.
  public static let minutesMax = 61
  /// The limit for the stored form of all entries, which is what Raft may have to replicate each minute.
  public static let bytesMax = 48 << 10

  public var entries: [Entry] = []
  /// Whether some proxy gives no metrics, so that the latest counts are too low.
  public var isPartial = false
  /// The starts of the minutes whose counts may be too low, because the issuer or a proxy has ended; the oldest first.
  public var partialMinutes: [Int64] = []

  public init() {}

  /// Nil if the text is not a report.
  public init?(_ text: String) {
    guard let json = try? JSONValue(parsing: Array(text.utf8)), let listed = json["Jobs"]?.array else { return nil }
    entries = listed.map(Entry.init(json:))
    isPartial = json["Partial"]?.bool ?? false
    let starts = (json["PartialMinutes"]?.array ?? []).suffix(Self.minutesMax)
    partialMinutes = starts.map { Int64(UInt32(clamping: $0.integer ?? 0)) }
  }

  /// The stored form, which is JSON.
  public var text: String {
    let starts = JSONValue.array(partialMinutes.map(JSONValue.integer))
    return JSONValue.object([
      "Partial": .bool(isPartial), "PartialMinutes": starts, "Jobs": .array(entries.map(\.json)),
    ]).text()
  }
}

extension TrafficReport.Entry {
  fileprivate init(json: JSONValue) {
    func number(_ value: JSONValue?) -> Int64 { Int64(UInt32(clamping: value?.integer ?? 0)) }
    self.init()
    namespace = json["Namespace"]?.string ?? ""
    job = json["Job"]?.string ?? ""
    for row in (json["Minutes"]?.array ?? []).suffix(TrafficReport.minutesMax) {
      guard let values = row.array?.map(number), values.count == 5 else { continue }
      var minute = TrafficReport.Minute()
      minute.start = number(json["Start"]) + values[0] * 60
      minute.requests = values[1]
      minute.errors = min(values[1], values[2])
      minute.meanMilliseconds = values[3]
      minute.p95Milliseconds = values[4]
      minutes.append(minute)
    }
    guard let values = json["Failure"]?.array?.map(number), values.count == 4 else { return }
    var found = TrafficReport.Failure()
    found.since = values[0]
    found.requests = values[1]
    found.errors = min(values[1], values[2])
    found.status = values[3]
    failure = found
  }

  /// The entry as it is stored. Numbers are in lists without names, which makes it a quarter of the size.
  public var json: JSONValue {
    func list(_ numbers: Int64...) -> JSONValue { .array(numbers.map(JSONValue.integer)) }
    let start = minutes.first?.start ?? 0
    let rows = minutes.map {
      list(($0.start - start) / 60, $0.requests, $0.errors, $0.meanMilliseconds, $0.p95Milliseconds)
    }
    var object: JSONObject = [
      "Namespace": .string(namespace), "Job": .string(job), "Start": .integer(start), "Minutes": .array(rows),
    ]
    if let failure { object["Failure"] = list(failure.since, failure.requests, failure.errors, failure.status) }
    return .object(object)
  }
}
