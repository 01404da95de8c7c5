import Base

/// A cron expression: 5 fields are minute, hour, day, month and weekday; a sixth is a year; with seven the first one is
/// seconds. More are ignored.
public struct CronExpression: Sendable {
  private let seconds: CronField
  private let minutes: CronField
  private let hours: CronField
  private var days: CronDays
  private let months: CronField
  private let years: CronField

  private static let names = [
    "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *", "@monthly": "0 0 1 * *", "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *", "@hourly": "0 * * * *",
  ]

  /// Parses the fields, or a name such as `@daily`. Throws for fewer than 5 fields and for an invalid one.
  public init(_ text: String) throws(CronError) {
    var fields = (Self.names[text] ?? text).split(whereSeparator: \.isWhitespace)
    guard fields.count >= 5 else { throw .missingFields }
    if fields.count == 5 { fields.append("*") }
    if fields.count == 6 { fields.insert("0", at: 0) }
    seconds = try CronField(.second, fields[0])
    minutes = try CronField(.minute, fields[1])
    hours = try CronField(.hour, fields[2])
    days = try CronDays(day: fields[3], weekday: fields[5])
    months = try CronField(.month, fields[4])
    years = try CronField(.year, fields[6])
  }

  /// Parses five fields, or a name, as Debian's crontab does. A range that runs backwards means nothing there, and here
  /// goes on from the field's start.
  init(crontab text: String) throws(CronError) {
    let fields = (Self.names[text == "@midnight" ? "@daily" : text] ?? text).split(whereSeparator: \.isWhitespace)
    let kinds: [CronField.Kind] = [.minute, .hour, .day, .month, .weekday]
    try self.init(
      zip(fields, kinds).map { field, kind in field.split(separator: ",").map(kind.spelledOut).joined(separator: ",") }
        .joined(separator: " "))
    days.needsBoth = fields[2].first == "*" || fields[4].first == "*"
  }

  /// The next matching time after `clock`; nil if there is none. Both are seconds since 1970 in local time.
  func next(after clock: Int64) -> Int64? {
    guard clock < .max, let first = firstTime(from: nil) else { return nil }
    let start = CalendarTime(clamping: clock + 1)
    var year = start.year
    // A month's length and first weekday decide its days. Each of those 28 shapes has a bit here once it has had no
    // match, which keeps an expression that never matches from trying every day of the century.
    var emptyShapes = 0
    while let chosen = years.next(from: year) {
      var month = chosen == start.year ? start.month : 1
      while let chosenMonth = months.next(from: month) {
        let isFirstMonth = chosen == start.year && chosenMonth == start.month
        let extraDays: Int = CalendarTime.daysInMonth(chosen, chosenMonth) - 28
        let shape: Int = 1 << (7 * extraDays + CalendarTime.weekday(chosen, chosenMonth, 1))
        let matching: [Int] = emptyShapes & shape == 0 ? days.days(in: chosenMonth, of: chosen) : []
        if matching.isEmpty { emptyShapes |= shape }
        for day in matching where !isFirstMonth || day >= start.day {
          let isToday = isFirstMonth && day == start.day
          guard var time = isToday ? firstTime(from: start) : first else { continue }
          time.year = chosen
          time.month = chosenMonth
          time.day = day
          return time.seconds
        }
        month = chosenMonth + 1
      }
      year = chosen + 1
    }
    return nil
  }

  /// The first matching time of day, at or after that of `start` if given.
  private func firstTime(from start: CalendarTime?) -> CalendarTime? {
    var time = CalendarTime(year: 0, month: 1, day: 1)
    var hour = start?.hour ?? 0
    while let chosen = hours.next(from: hour) {
      var minute = chosen == start?.hour ? start?.minute ?? 0 : 0
      while let chosenMinute = minutes.next(from: minute) {
        let isFirstMinute = chosen == start?.hour && chosenMinute == start?.minute
        if let second = seconds.next(from: isFirstMinute ? start?.second ?? 0 : 0) {
          time.hour = chosen
          time.minute = chosenMinute
          time.second = second
          return time
        }
        minute = chosenMinute + 1
      }
      hour = chosen + 1
    }
    return nil
  }
}
