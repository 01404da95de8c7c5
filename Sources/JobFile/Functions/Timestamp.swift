import Base

/// A moment with the offset of its zone, as RFC 3339 writes it.
struct Timestamp {
  var year = 0
  var month = 0
  var day = 0
  var hour = 0
  var minute = 0
  var second = 0
  /// Seconds east of Greenwich.
  var offset = 0
  private var nanoseconds = 0

  /// The error is what follows `not a valid RFC3339 timestamp: `.
  struct Mistake: Error {
    var text: String
  }

  init(_ text: String) throws(Mistake) {
    var rest = Array(text.utf8)[...]
    func left(_ bytes: ArraySlice<UInt8>) -> String { Value.jsonQuoted(String(decoding: bytes, as: UTF8.self)) }
    func number(_ count: Int, _ name: String, _ range: ClosedRange<Int>) throws(Mistake) -> Int {
      let digits = rest.prefix(count)
      guard digits.count == count, digits.allSatisfy({ (0x30...0x39).contains($0) }) else {
        throw Mistake(text: "cannot use \(left(rest)) as \(name)")
      }
      rest = rest.dropFirst(count)
      let value = digits.reduce(0) { $0 * 10 + Int($1) - 0x30 }
      guard range.contains(value) else { throw Mistake(text: "cannot use \(left(rest)) as \(name)") }
      return value
    }
    func sign(_ sign: UInt8, _ name: String) throws(Mistake) {
      guard rest.popFirst() == sign else {
        throw Mistake(text: "missing required \(name) '\(Unicode.Scalar(sign))'")
      }
    }

    year = try number(4, "year", 0...9999)
    try sign(UInt8(ascii: "-"), "date separator")
    month = try number(2, "month", 1...12)
    try sign(UInt8(ascii: "-"), "date separator")
    day = try number(2, "day of month", 1...31)
    try sign(UInt8(ascii: "T"), "time introducer")
    hour = try number(2, "hour", 0...23)
    try sign(UInt8(ascii: ":"), "time separator")
    minute = try number(2, "minute", 0...59)
    try sign(UInt8(ascii: ":"), "time separator")
    second = try number(2, "second", 0...59)
    if rest.first == UInt8(ascii: ".") {
      let digits = rest.dropFirst().prefix { (0x30...0x39).contains($0) }
      guard !digits.isEmpty else { throw Mistake(text: "cannot use \(left(rest)) as fraction of a second") }
      for index in 0..<9 {
        nanoseconds = nanoseconds * 10 + (index < digits.count ? Int(digits[digits.startIndex + index]) - 0x30 : 0)
      }
      rest = rest[digits.endIndex...]
    }
    if rest.first == UInt8(ascii: "Z") {
      rest.removeFirst()
    } else {
      guard let sign = rest.popFirst(), sign == UInt8(ascii: "+") || sign == UInt8(ascii: "-") else {
        throw Mistake(text: "missing required UTC offset")
      }
      let hours = try number(2, "hours of the UTC offset", 0...24)
      guard rest.popFirst() == UInt8(ascii: ":") else { throw Mistake(text: "missing required UTC offset") }
      let minutes = try number(2, "minutes of the UTC offset", 0...59)
      offset = (hours * 60 + minutes) * (sign == UInt8(ascii: "-") ? -60 : 60)
    }
    guard rest.isEmpty else { throw Mistake(text: "unexpected \(left(rest)) behind the timestamp") }
    guard day <= Self.days(in: month, of: year) else { throw Mistake(text: "there is no such day in that month") }
  }

  private static func days(in month: Int, of year: Int) -> Int {
    let isLeap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)
    return [31, isLeap ? 29 : 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31][month - 1]
  }

  /// Days since 1970-01-01, by Howard Hinnant's `days_from_civil`: years begin in March.
  private var dayNumber: Int {
    let shifted = month <= 2 ? year - 1 : year
    let era = (shifted >= 0 ? shifted : shifted - 399) / 400
    let yearOfEra = shifted - era * 400
    let dayOfYear = (153 * (month + (month > 2 ? -3 : 9)) + 2) / 5 + day - 1
    return era * 146_097 + yearOfEra * 365 + yearOfEra / 4 - yearOfEra / 100 + dayOfYear - 719_468
  }

  /// 0 is Sunday.
  var weekday: Int { ((dayNumber + 4) % 7 + 7) % 7 }

  /// Adds a duration, keeping the zone.
  func adding(_ interval: Interval) -> Timestamp {
    let nanosecondsADay = 86_400 * 1_000_000_000
    let ofDay = ((hour * 60 + minute) * 60 + second) * 1_000_000_000 + nanoseconds
    let amount = Int(interval.nanoseconds)
    // Days are added separately to avoid overflow.
    var days = dayNumber + amount / nanosecondsADay
    var rest = ofDay + amount % nanosecondsADay
    if rest < 0 {
      rest += nanosecondsADay
      days -= 1
    } else if rest >= nanosecondsADay {
      rest -= nanosecondsADay
      days += 1
    }
    var result = self
    result.setDay(days)
    result.nanoseconds = rest % 1_000_000_000
    let seconds = rest / 1_000_000_000
    (result.hour, result.minute, result.second) = (seconds / 3600, seconds / 60 % 60, seconds % 60)
    return result
  }

  /// The reverse of `dayNumber`.
  private mutating func setDay(_ number: Int) {
    let shifted = number + 719_468
    let era = (shifted >= 0 ? shifted : shifted - 146_096) / 146_097
    let dayOfEra = shifted - era * 146_097
    let yearOfEra = (dayOfEra - dayOfEra / 1460 + dayOfEra / 36_524 - dayOfEra / 146_096) / 365
    let dayOfYear = dayOfEra - (365 * yearOfEra + yearOfEra / 4 - yearOfEra / 100)
    let shiftedMonth = (5 * dayOfYear + 2) / 153
    day = dayOfYear - (153 * shiftedMonth + 2) / 5 + 1
    month = shiftedMonth < 10 ? shiftedMonth + 3 : shiftedMonth - 9
    year = yearOfEra + era * 400 + (month <= 2 ? 1 : 0)
  }

  /// `+02:00`, or `+0200` without the colon.
  func offsetText(colon: Bool) -> String {
    let minutes = abs(offset) / 60
    return (offset < 0 ? "-" : "+") + Self.padded(minutes / 60, 2) + (colon ? ":" : "") + Self.padded(minutes % 60, 2)
  }

  static func padded(_ value: Int, _ count: Int) -> String {
    let digits = String(value)
    return String(repeating: "0", count: max(count - digits.count, 0)) + digits
  }

  var text: String {
    "\(Self.padded(year, 4))-\(Self.padded(month, 2))-\(Self.padded(day, 2))T\(Self.padded(hour, 2)):"
      + "\(Self.padded(minute, 2)):\(Self.padded(second, 2))" + (offset == 0 ? "Z" : offsetText(colon: true))
  }
}
