import Base
import Wire

/// A stretch of time that history is asked about: from `since` up to, but without, `until`.
public struct Period: Record, Hashable, Sendable {
  /// Unix milliseconds.
  public var since: Int64 = 0
  /// Unix milliseconds.
  public var until: Int64 = 0

  /// How long history is kept by default.
  public static let retention = Interval.hours(7 * 24)
  /// The end of the year 9999 in Unix milliseconds. No bound lies beyond it, so sums of bounds cannot overflow.
  public static let latest: Int64 = 253_402_300_799_000

  public init() {}

  public init(since: Int64, until: Int64) {
    self.since = since
    self.until = until
  }

  /// Reads the options `-since` and `-until`, or the query parameters of those names. An empty `until` is `now`, and an
  /// empty `since` lies `length` before `until`. Each may be:
  ///
  /// - a duration before now: `90m`, `2h`, `3d`, `1d12h`
  /// - `2027-01-02`, which is the start of that day, or `2027-01-02 03:00`, with or without seconds
  /// - `03:00`: the last time that the clock showed it; as `until`, the first time after `since`
  /// - RFC 3339, such as `2027-01-02T03:00:00+01:00`; Unix milliseconds; `now`
  ///
  /// Times without a zone are on the clock that `utcOffset` describes: it gives the seconds east of Greenwich at a Unix
  /// second. The HTTP API leaves it at UTC. The command passes its user's zone, and sends Unix milliseconds.
  public init(
    since: String, until: String, now: WallTime, length: Interval = .hours(1), utcOffset: (Int64) -> Int64 = { _ in 0 }
  ) throws(PeriodError) {
    let present = now.unixNanoseconds / 1_000_000
    func read(_ text: String, _ name: String, after start: Int64?) throws(PeriodError) -> Int64 {
      guard let time = Self.time(text, now: present, after: start, utcOffset), time <= Self.latest else {
        throw .unreadable(name: name, text: text)
      }
      return max(0, time)
    }
    let start = since.isEmpty ? nil : try read(since, "since", after: nil)
    self.until = until.isEmpty ? present : try read(until, "until", after: start)
    self.since = start ?? max(0, self.until - length.nanoseconds / 1_000_000)
    guard self.since < self.until else { throw until.isEmpty ? .future : .backwards }
  }

  public mutating func declare(_ field: inout Fields) {
    field("Since", &since)
    field("Until", &until)
  }

  /// Brings the bounds of a period from the network into order, and within 1970 to 9999.
  public mutating func finishReading() throws(WireError) {
    since = min(max(0, since), Self.latest)
    until = min(max(since, until), Self.latest)
  }

  /// The length.
  public var milliseconds: Int64 { until - since }

  /// `time` is in Unix milliseconds.
  public func contains(_ time: Int64) -> Bool { since <= time && time < until }

  private static func time(_ text: String, now: Int64, after start: Int64?, _ utcOffset: (Int64) -> Int64) -> Int64? {
    guard text.utf8.count <= 64 else { return nil }
    if text == "now" { return now }
    // Unix seconds, or a duration without its unit, would be read as a day in 1970.
    if let number = Int64(text) { return number == 0 || number >= 100_000_000_000 ? number : nil }
    if let age = age(text) { return now - age.nanoseconds / 1_000_000 }
    if let exact = try? DateTime(text) {
      return (exact.local.seconds - Int64(exact.offset)) * 1000 + Int64(exact.nanoseconds / 1_000_000)
    }
    // The offset is that of the time in question, which a first guess finds also across a change to summer time.
    func instant(_ local: Int64) -> Int64 { (local - utcOffset(local - utcOffset(local))) * 1000 }
    let parts = text.split(omittingEmptySubsequences: false) { $0 == " " || $0 == "T" }
    if let day = startOfDay(parts[0]), parts.count <= 2 {
      return (parts.count == 1 ? 0 : secondOfDay(parts[1])).map { instant(day + $0) }
    }
    guard parts.count == 1, let second = secondOfDay(parts[0]) else { return nil }
    let anchor = (start ?? now) / 1000
    let local = (anchor + utcOffset(anchor)) / 86_400 * 86_400 + second
    if let start { return instant(local) > start ? instant(local) : instant(local + 86_400) }
    return instant(local) <= now ? instant(local) : instant(local - 86_400)
  }

  /// A duration of Go, before which may stand a number of days.
  private static func age(_ text: String) -> Interval? {
    guard text.first?.isNumber == true else { return nil }
    guard let mark = text.firstIndex(of: "d") else { return GoDuration.parse(text) }
    let rest = text[mark...].dropFirst()
    guard let days = GoDuration.parse(text[..<mark] + "h"), let more = rest.isEmpty ? .zero : age(String(rest))
    else { return nil }
    return days * 24 + more
  }

  private static func startOfDay(_ text: Substring) -> Int64? {
    guard let numbers = numbers(text, between: "-"), numbers.count == 3 else { return nil }
    let date = CalendarTime(year: numbers[0], month: numbers[1], day: numbers[2])
    return date.isValid && date.year >= 1970 ? date.seconds : nil
  }

  private static func secondOfDay(_ text: Substring) -> Int64? {
    guard let numbers = numbers(text, between: ":"), (2...3).contains(numbers.count) else { return nil }
    let second = numbers.count == 3 ? numbers[2] : 0
    let time = CalendarTime(year: 1970, month: 1, day: 1, hour: numbers[0], minute: numbers[1], second: second)
    return time.isValid ? time.seconds : nil
  }

  private static func numbers(_ text: Substring, between separator: Character) -> [Int]? {
    let words = text.split(separator: separator, omittingEmptySubsequences: false)
    let numbers = words.compactMap { $0.allSatisfy(\.isNumber) ? Int($0) : nil }
    return numbers.count == words.count ? numbers : nil
  }
}

/// Why `since` and `until` make no `Period`.
public enum PeriodError: Error, Hashable, Sendable {
  /// `name` is `since` or `until`.
  case unreadable(name: String, text: String)
  case backwards, future

  /// For people. `prefix` stands before the names, such as the `-` of an option.
  public func text(prefix: String = "") -> String {
    switch self {
    case .unreadable(let name, let text):
      "\(prefix)\(name) takes a duration such as 90m or 3d, a time such as 03:00, \"2027-01-02 03:00\" or "
        + "2027-01-02T03:00:00Z, or Unix milliseconds, and not \(String(text.prefix(64)).quoted)"
    case .backwards: "\(prefix)since must be earlier than \(prefix)until"
    case .future: "\(prefix)since must lie in the past"
    }
  }
}
