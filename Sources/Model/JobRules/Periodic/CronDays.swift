import Base

/// The days matched by the two day fields of a cron expression. If both are restricted, a day may match either.
struct CronDays: Sendable {
  private var days: CronField
  private var weekdays: CronField
  /// `L`
  private var includesLast = false
  /// `LW`
  private var includesLastWorkday = false
  /// `15W`: the working day of the month that is nearest to the 15th.
  private var workdays: [Int] = []
  /// `5L`: the last Friday.
  private var lastWeekdays: [Int] = []
  /// `5#2`: the second Friday.
  private var countedWeekdays: [(weekday: Int, count: Int)] = []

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

  /// Ascending.
  func days(in month: Int, of year: Int) -> [Int] {
    let last = CalendarTime.daysInMonth(year, month)
    let first = CalendarTime.weekday(year, month, 1)
    return (1...last).filter { day in
      let byDay = { matches(day, last: last, first: first) }
      let byWeekday = { matches(weekday: (first + day - 1) % 7, of: day, last: last) }
      if days.isRestricted, weekdays.isRestricted { return byDay() || byWeekday() }
      return byDay() && byWeekday()
    }
  }

  private func matches(_ day: Int, last: Int, first: Int) -> Bool {
    guard days.isRestricted else { return true }
    return days.contains(day) || (includesLast && day == last)
      || (includesLastWorkday && day == Self.workday(nearest: last, last: last, first: first))
      || workdays.contains { $0 <= last && day == Self.workday(nearest: $0, last: last, first: first) }
  }

  private func matches(weekday: Int, of day: Int, last: Int) -> Bool {
    guard weekdays.isRestricted else { return true }
    return weekdays.contains(weekday) || (weekday == 0 && weekdays.contains(7))
      || (day > last - 7 && lastWeekdays.contains(weekday))
      || countedWeekdays.contains { $0.weekday == weekday && $0.count == (day - 1) / 7 + 1 }
  }

  /// Never leaves the month: a Saturday the 1st becomes Monday the 3rd.
  private static func workday(nearest day: Int, last: Int, first: Int) -> Int {
    switch (first + day - 1) % 7 {
    case 6: day > 1 ? day - 1 : day + 2
    case 0: day < last ? day + 1 : day - 2
    default: day
    }
  }
}
