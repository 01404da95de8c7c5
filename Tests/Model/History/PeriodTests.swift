import Base
import History
import Testing

@Suite struct PeriodTests {
  private static func time(_ text: String) throws -> Int64 { try DateTime(text + ":00Z").local.seconds * 1000 }

  /// On the morning after Berlin's clocks went from 02:00 to 03:00.
  private func period(_ since: String, _ until: String = "") throws -> Period {
    let change = try Self.time("2027-03-28T01:00") / 1000
    let now = WallTime(unixNanoseconds: try Self.time("2027-03-28T08:00") * 1_000_000)
    return try Period(since: since, until: until, now: now) { $0 < change ? 3600 : 7200 }
  }

  @Test(arguments: [
    ("", "2027-03-28T07:00"), ("90m", "2027-03-28T06:30"), ("3d", "2027-03-25T08:00"), ("1d12h", "2027-03-26T20:00"),
    ("2027-01-02", "2027-01-01T23:00"), ("2027-01-02 03:00", "2027-01-02T02:00"), ("4:00", "2027-03-28T02:00"),
    ("23:00:00", "2027-03-27T22:00"), ("2027-01-02T03:00:00-05:00", "2027-01-02T08:00"),
    ("1798761600000", "2027-01-01T00:00"), ("99999d", "1970-01-01T00:00"),
  ])
  func `a time is read on its user's clock`(text: String, utc: String) throws {
    #expect(try period(text) == Period(since: Self.time(utc), until: Self.time("2027-03-28T08:00")))
  }

  @Test func `a time of day as the end is the first one after the start`() throws {
    #expect(try period("2027-01-02 23:00", "01:00").until == Self.time("2027-01-03T00:00"))
    #expect(try period("09:00", "11:00").until == Self.time("2027-03-28T09:00"))
  }

  @Test(arguments: ["yesterday", "-1h", "90", "1798761600", "2027-02-30", "24:00", "1d-1h", " ", "9223372036854775807"])
  func `anything else is refused by name`(text: String) {
    #expect(throws: PeriodError.unreadable(name: "since", text: text)) { try period(text) }
  }

  @Test func `a period runs forwards`() {
    #expect(throws: PeriodError.backwards) { try period("1h", "2h") }
    #expect(throws: PeriodError.future) { try period("2030-01-01") }
  }
}
