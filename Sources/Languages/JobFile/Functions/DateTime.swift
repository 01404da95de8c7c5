import Base

/// An RFC 3339 timestamp: a time with its UTC offset.
struct DateTime {
  var year = 0
  var month = 0
  var day = 0
  var hour = 0
  var minute = 0
  var second = 0
  /// Seconds east of Greenwich.
  var offset = 0
  private var nanoseconds = 0

  /// The message that follows `not a valid RFC3339 timestamp: `.
  struct ParseError: Error {
    var text: String
  }

  init(_ text: String) throws(ParseError) {
    var rest = Array(text.utf8)[...]
    func left(_ bytes: ArraySlice<UInt8>) -> String { Value.jsonQuoted(String(decoding: bytes, as: UTF8.self)) }
    func number(_ count: Int, _ name: String, _ range: ClosedRange<Int>) throws(ParseError) -> Int {
      let digits = rest.prefix(count)
      guard digits.count == count, digits.allSatisfy({ (0x30...0x39).contains($0) }) else {
        throw ParseError(text: "cannot use \(left(rest)) as \(name)")
      }
      rest = rest.dropFirst(count)
      let value = digits.reduce(0) { $0 * 10 + Int($1) - 0x30 }
      guard range.contains(value) else { throw ParseError(text: "cannot use \(left(rest)) as \(name)") }
      return value
    }
    func sign(_ sign: UInt8, _ name: String) throws(ParseError) {
      guard rest.popFirst() == sign else {
        throw ParseError(text: "missing required \(name) '\(Unicode.Scalar(sign))'")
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
      guard !digits.isEmpty else { throw ParseError(text: "cannot use \(left(rest)) as fraction of a second") }
      for index in 0..<9 {
        nanoseconds = nanoseconds * 10 + (index < digits.count ? Int(digits[digits.startIndex + index]) - 0x30 : 0)
      }
      rest = rest[digits.endIndex...]
    }
    if rest.first == UInt8(ascii: "Z") {
      rest.removeFirst()
    } else {
      guard let sign = rest.popFirst(), sign == UInt8(ascii: "+") || sign == UInt8(ascii: "-") else {
        throw ParseError(text: "missing required UTC offset")
      }
      let hours = try number(2, "hours of the UTC offset", 0...24)
      guard rest.popFirst() == UInt8(ascii: ":") else { throw ParseError(text: "missing required UTC offset") }
      let minutes = try number(2, "minutes of the UTC offset", 0...59)
      offset = (hours * 60 + minutes) * (sign == UInt8(ascii: "-") ? -60 : 60)
    }
    guard rest.isEmpty else { throw ParseError(text: "unexpected \(left(rest)) after the timestamp") }
    guard day <= CalendarTime.daysInMonth(year, month) else {
      throw ParseError(text: "there is no such day in that month")
    }
  }

  /// 0 is Sunday.
  var weekday: Int { CalendarTime.weekday(year, month, day) }

  /// Adds a duration, keeping the zone.
  func adding(_ interval: Interval) -> DateTime {
    let nanosecondsPerDay = 86_400 * 1_000_000_000
    let ofDay = ((hour * 60 + minute) * 60 + second) * 1_000_000_000 + nanoseconds
    let amount = Int(interval.nanoseconds)
    // Days are added separately to avoid overflow.
    var days = Int(CalendarTime.dayNumber(year, month, day)) + amount / nanosecondsPerDay
    var rest = ofDay + amount % nanosecondsPerDay
    if rest < 0 {
      rest += nanosecondsPerDay
      days -= 1
    } else if rest >= nanosecondsPerDay {
      rest -= nanosecondsPerDay
      days += 1
    }
    var result = self
    let date = CalendarTime(seconds: Int64(days) * 86_400)
    (result.year, result.month, result.day) = (date.year, date.month, date.day)
    result.nanoseconds = rest % 1_000_000_000
    let seconds = rest / 1_000_000_000
    (result.hour, result.minute, result.second) = (seconds / 3600, seconds / 60 % 60, seconds % 60)
    return result
  }

  /// `+02:00`, or `+0200` without the colon.
  func offsetText(colon: Bool) -> String {
    let minutes = abs(offset) / 60
    return (offset < 0 ? "-" : "+") + (minutes / 60).digits(2) + (colon ? ":" : "") + (minutes % 60).digits(2)
  }

  var text: String {
    "\(year.digits(4))-\(month.digits(2))-\(day.digits(2))T\(hour.digits(2)):"
      + "\(minute.digits(2)):\(second.digits(2))" + (offset == 0 ? "Z" : offsetText(colon: true))
  }
}
