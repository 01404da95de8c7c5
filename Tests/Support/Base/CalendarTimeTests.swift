import Base
import Testing

@Suite struct CalendarTimeTests {
  @Test func `counting days one by one agrees with both conversions`() {
    var date = CalendarTime(year: 1599, month: 1, day: 1, hour: 23, minute: 59, second: 58)
    var seconds: Int64 = -11_707_545_602
    var wrong: [String] = []
    while date.year < 2401 {
      if CalendarTime(seconds: seconds) != date || date.seconds != seconds { wrong.append(date.text) }
      seconds += 86_400
      date.day += 1
      if date.day > CalendarTime.daysInMonth(date.year, date.month) { (date.month, date.day) = (date.month + 1, 1) }
      if date.month > 12 { (date.year, date.month) = (date.year + 1, 1) }
    }
    #expect(wrong.first == nil)
  }

  @Test func `dates have their text and weekday`() {
    #expect(CalendarTime(seconds: 951_827_696).text == "2000-02-29T12:34:56")
    #expect(CalendarTime(seconds: -62_135_596_800).text == "0001-01-01T00:00:00")
    #expect(CalendarTime.weekday(2000, 2, 29) == 2 && CalendarTime.weekday(1969, 12, 28) == 0)
  }

  @Test func `extreme and impossible values are invalid and do not trap`() {
    #expect(!CalendarTime(seconds: .max).isValid && !CalendarTime(seconds: .min).isValid)
    #expect(CalendarTime(clamping: .max).text == "9999-12-31T23:59:59")
    #expect(!CalendarTime(year: 2100, month: 2, day: 29).isValid)
    #expect(!CalendarTime(year: 2026, month: .max, day: .max, hour: .min).isValid)
  }
}
