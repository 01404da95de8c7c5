/// Date and time of day without a zone, in the Gregorian calendar.
struct CivilTime: Hashable, Sendable {
  var year: Int
  var month: Int
  var day: Int
  var hour = 0
  var minute = 0
  var second = 0

  init(year: Int, month: Int, day: Int, hour: Int = 0, minute: Int = 0, second: Int = 0) {
    self.year = year
    self.month = month
    self.day = day
    self.hour = hour
    self.minute = minute
    self.second = second
  }

  /// From wall-clock seconds since 1970, clamped to the years -9999 to 9999.
  init(seconds: Int64) {
    let limit: Int64 = 253_402_300_799
    let seconds = min(max(seconds, -limit), limit)
    let dayNumber = Self.floorDivide(seconds, 86_400)
    let rest = Int(seconds - dayNumber * 86_400)
    // Days are counted from 1 March of year 0, so that the leap day is the last of a year.
    let shifted = dayNumber + 719_468
    let era = Self.floorDivide(shifted, 146_097)
    let dayOfEra = Int(shifted - era * 146_097)
    let yearOfEra = (dayOfEra - dayOfEra / 1_460 + dayOfEra / 36_524 - dayOfEra / 146_096) / 365
    let dayOfYear = dayOfEra - (365 * yearOfEra + yearOfEra / 4 - yearOfEra / 100)
    let monthFromMarch = (5 * dayOfYear + 2) / 153
    let month = monthFromMarch < 10 ? monthFromMarch + 3 : monthFromMarch - 9
    self.init(
      year: yearOfEra + Int(era) * 400 + (month <= 2 ? 1 : 0), month: month,
      day: dayOfYear - (153 * monthFromMarch + 2) / 5 + 1, hour: rest / 3_600, minute: rest / 60 % 60,
      second: rest % 60)
  }

  /// Wall-clock seconds since 1970.
  var seconds: Int64 {
    Self.dayNumber(year, month, day) * 86_400 + Int64(hour * 3_600 + minute * 60 + second)
  }

  /// Days since 1970.
  static func dayNumber(_ year: Int, _ month: Int, _ day: Int) -> Int64 {
    let year = Int64(month <= 2 ? year - 1 : year)
    let era = floorDivide(year, 400)
    let yearOfEra = year - era * 400
    let dayOfYear = Int64((153 * (month > 2 ? month - 3 : month + 9) + 2) / 5 + day - 1)
    return era * 146_097 + yearOfEra * 365 + yearOfEra / 4 - yearOfEra / 100 + dayOfYear - 719_468
  }

  /// 0 = Sunday
  static func weekday(_ year: Int, _ month: Int, _ day: Int) -> Int {
    // 1970 began on a Thursday.
    let shifted = dayNumber(year, month, day) + 4
    return Int(shifted - floorDivide(shifted, 7) * 7)
  }

  static func daysInMonth(_ year: Int, _ month: Int) -> Int {
    switch month {
    case 2: (year % 4 == 0 && year % 100 != 0) || year % 400 == 0 ? 29 : 28
    case 4, 6, 9, 11: 30
    default: 31
    }
  }

  private static func floorDivide(_ a: Int64, _ b: Int64) -> Int64 { a >= 0 ? a / b : (a + 1) / b - 1 }
}
