import Base

/// The days matched by the two day fields of a cron expression. If both are restricted, a day may match either.
struct CronDays: Sendable {
  private var days: CronField
  private var weekdays: CronField
  /// `L`: the last day of the month.
  private var includesLast = false
  /// `LW`: the last working day of the month.
  private var includesLastWorkday = false
  /// `15W`: the working day of the month that is nearest to the 15th.
  private var workdays: [Int] = []
  /// `5L`: the last Friday.
  private var lastWeekdays: [Int] = []
  /// `5#2`: the second Friday.
  private var countedWeekdays: [(weekday: Int, count: Int)] = []
  /// In a crontab, a field that begins with a star narrows the other, also as `*/2`.
  var needsBoth: Bool = false

  init(day: Substring, weekday: Substring) throws(CronError) {
    var isLast = false
    var isLastWorkday = false
    var workdays: [Int] = []
    var lastWeekdays: [Int] = []
    var countedWeekdays: [(weekday: Int, count: Int)] = []
    days = try CronField(.day, day) { element in
      switch element.uppercased() {
      case "L": isLast = true
      case "LW": isLastWorkday = true
      default:
        guard element.last == "W" || element.last == "w", let day = CronField.Kind.day.number(element.dropLast()) else {
          return false
        }
        if !workdays.contains(day) { workdays.append(day) }
      }
      return true
    }
    weekdays = try CronField(.weekday, weekday) { element in
      if element.last == "L" || element.last == "l", let day = CronField.Kind.weekday.number(element.dropLast()) {
        if !lastWeekdays.contains(day % 7) { lastWeekdays.append(day % 7) }
        return true
      }
      let parts = element.split(separator: "#", omittingEmptySubsequences: false)
      guard parts.count == 2, let day = CronField.Kind.weekday.number(parts[0]), let count = Int(parts[1]),
        (1...5).contains(count)
      else { return false }
      if !countedWeekdays.contains(where: { $0 == (day % 7, count) }) { countedWeekdays.append((day % 7, count)) }
      return true
    }
    includesLast = isLast
    includesLastWorkday = isLastWorkday
    self.workdays = workdays
    self.lastWeekdays = lastWeekdays
    self.countedWeekdays = countedWeekdays
  }

  /// The matching days of the month, in ascending order.
  func days(in month: Int, of year: Int) -> [Int] {
    let last = CalendarTime.daysInMonth(year, month)
    let firstWeekday = CalendarTime.weekday(year, month, 1)
    return (1...last).filter { day in
      let byDay = { matches(day, last: last, firstWeekday: firstWeekday) }
      let byWeekday = { matches(weekday: (firstWeekday + day - 1) % 7, of: day, last: last) }
      if days.isRestricted, weekdays.isRestricted, !needsBoth { return byDay() || byWeekday() }
      return byDay() && byWeekday()
    }
  }

  private func matches(_ day: Int, last: Int, firstWeekday: Int) -> Bool {
    guard days.isRestricted else { return true }
    return days.contains(day) || (includesLast && day == last)
      || (includesLastWorkday && day == Self.workday(nearest: last, last: last, firstWeekday: firstWeekday))
      || workdays.contains { $0 <= last && day == Self.workday(nearest: $0, last: last, firstWeekday: firstWeekday) }
  }

  private func matches(weekday: Int, of day: Int, last: Int) -> Bool {
    guard weekdays.isRestricted else { return true }
    return weekdays.contains(weekday) || (weekday == 0 && weekdays.contains(7))
      || (day > last - 7 && lastWeekdays.contains(weekday))
      || countedWeekdays.contains { $0.weekday == weekday && $0.count == (day - 1) / 7 + 1 }
  }

  /// The working day nearest to `day`, within the month: a Saturday the 1st becomes Monday the 3rd. `last` is the
  /// month's last day. Weekdays count from 0 for Sunday.
  private static func workday(nearest day: Int, last: Int, firstWeekday: Int) -> Int {
    switch (firstWeekday + day - 1) % 7 {
    case 6: day > 1 ? day - 1 : day + 2
    case 0: day < last ? day + 1 : day - 2
    default: day
    }
  }
}
