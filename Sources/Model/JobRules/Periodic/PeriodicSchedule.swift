import Base
import JobSchema

/// Finds time zones by name. `read` returns a zone's file, or the host's for `Local`.
public struct TimeZones: Sendable {
  private let read: @Sendable (String) -> [UInt8]?

  public init(read: @escaping @Sendable (String) -> [UInt8]?) { self.read = read }

  /// `nil` when there is no such zone. Names cannot escape the zone directory.
  func rules(_ name: String) -> ZoneRules? {
    if ["", "UTC"].contains(name) { return .utc }
    let escapesDirectory =
      [UInt8(ascii: "/"), UInt8(ascii: "\\")].contains(name.utf8.first) || name.utf8.contains(0)
      || name.utf8.split(separator: UInt8(ascii: "/")).contains { $0.elementsEqual("..".utf8) }
    guard !escapesDirectory, let file = read(name) else { return name == "Local" ? .utc : nil }
    return ZoneRules(file: file)
  }
}

/// When a periodic job is launched.
public struct PeriodicSchedule: Sendable {
  /// A launch time in the job's time zone.
  public struct Launch: Hashable, Sendable {
    /// Seconds since 1970 UTC.
    public let unixSeconds: Int64
    /// Seconds that the clock is ahead of UTC.
    public let offset: Int64

    /// `2026-12-18T00:00:00+01:00`
    public var text: String {
      let time = CalendarTime(clamping: unixSeconds + offset)
      let minutes = offset.magnitude / 60
      if offset == 0 { return time.text + "Z" }
      return time.text + (offset < 0 ? "-" : "+") + (minutes / 60).digits(2) + ":" + (minutes % 60).digits(2)
    }
  }

  /// The number of cron expressions is limited because the leader evaluates all of them for each launch.
  private static let specsMax = 100
  private static let specBytesMax = 1024

  private let expressions: [CronExpression]
  private let zone: ZoneRules
  /// Whether a time of day comes once on the days on which the clocks change, as in cron. In Nomad it does not.
  private var keepsTimesOfDay: Bool = false

  /// Nil if it is invalid; see `error`.
  public init?(expression: String, zone name: String, zones: TimeZones) {
    guard let zone: ZoneRules = zones.rules(name), let parsed = try? CronExpression(crontab: expression) else {
      return nil
    }
    self.zone = zone
    expressions = [parsed]
    keepsTimesOfDay = expression != "@hourly" && expression.split(separator: " ").dropFirst().first?.first != "*"
  }

  /// Why such a schedule would never come; nil if it would.
  public static func error(inExpression expression: String, zone: String, zones: TimeZones) -> String? {
    guard zones.rules(zone) != nil else { return "the servers know no time zone \(zone.quoted)" }
    do throws(CronError) {
      return try CronExpression(crontab: expression).next(after: 0) == nil ? "no date has that day and month" : nil
    } catch { return error.text }
  }

  /// The schedule of a stored job's `Periodic`; `nil` if it is invalid, see `errors`.
  public init?(_ periodic: PeriodicBlock, zones: TimeZones) {
    guard let zone = zones.rules(periodic.timeZone) else { return nil }
    let texts = Self.texts(periodic)
    expressions = texts.compactMap { try? CronExpression($0) }
    self.zone = zone
    guard expressions.count == texts.count, !texts.isEmpty else { return nil }
  }

  /// The earliest launch of any expression after the given time; `nil` if there is none.
  public func next(after moment: WallTime) -> Launch? {
    expressions.compactMap { next($0, after: moment.unixSeconds) }.min { $0.unixSeconds < $1.unixSeconds }
  }

  /// The number of launches in a period, up to `limit`. An expression that is not due in it is searched only once.
  public func launchCount(after start: WallTime, through end: WallTime, limit: Int) -> Int {
    var times: Set<Int64> = []
    for expression in expressions {
      var time = start.unixSeconds
      while times.count < limit, let launch = next(expression, after: time), launch.unixSeconds <= end.unixSeconds {
        time = launch.unixSeconds
        times.insert(time)
      }
    }
    return times.count
  }

  /// Searches each period between clock changes separately. So without `keepsTimesOfDay`, a skipped time never launches
  /// and a repeated time launches twice.
  private func next(_ expression: CronExpression, after moment: Int64) -> Launch? {
    var moment = moment
    var period = zone.period(at: moment)
    while let clock = expression.next(after: moment + period.offset) {
      let time = clock - period.offset
      if time < period.end {
        guard keepsTimesOfDay, isRepeated(time, offset: period.offset) else {
          return Launch(unixSeconds: time, offset: period.offset)
        }
        moment = time
        continue
      }
      let change: Int64 = period.end
      moment = change - 1
      period = zone.period(at: change)
      if keepsTimesOfDay, clock < change + period.offset { return Launch(unixSeconds: change, offset: period.offset) }
    }
    return nil
  }

  /// Whether the clocks showed the same before they were put back, which is by three hours at most.
  private func isRepeated(_ time: Int64, offset: Int64) -> Bool {
    let former: Int64 = zone.period(at: time - 3 * 3600).offset
    return former > offset && zone.period(at: time - (former - offset)).offset == former
  }

  private static func texts(_ periodic: PeriodicBlock) -> [String] {
    let several = periodic.expressions
    return several.isEmpty && !periodic.expression.isEmpty ? [periodic.expression] : several
  }

  /// Validation errors in a stored job's `Periodic`, worded as in Nomad's recorded errors
  /// (Tests/Model/JobRules/Corpus).
  public static func errors(in periodic: PeriodicBlock, zones: TimeZones) -> [String] {
    guard periodic.isEnabled else { return [] }
    var errors: [String] = []
    let name = periodic.timeZone
    if zones.rules(name) == nil { errors.append("Invalid time zone \(name.quoted): unknown time zone \(name)") }
    guard periodic.expressionType == "cron" else {
      return errors + ["Unknown periodic specification type \(periodic.expressionType.quoted)"]
    }
    if !periodic.expression.isEmpty, !periodic.expressions.isEmpty {
      return errors + ["Only cron or crons may be used"]
    }
    let texts = texts(periodic)
    if texts.isEmpty { errors.append("Must specify a spec") }
    guard texts.count <= specsMax, texts.allSatisfy({ $0.utf8.count <= specBytesMax }) else {
      return errors + ["A job is limited to \(specsMax) cron specs of \(specBytesMax) bytes each"]
    }
    for text in texts {
      do throws(CronError) {
        _ = try CronExpression(text)
      } catch {
        errors.append("Invalid cron spec \(text.quoted): \(error.text)")
      }
    }
    return errors
  }
}
