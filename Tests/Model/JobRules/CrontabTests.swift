import Base
import JobRules
import Testing

/// The schedule of a service means what it means to Debian's cron 3.0pl1. That never runs a range that wraps, such as
/// `22-1`, which here means what it reads like.
@Suite struct CrontabTests {
  private let zones = TimeZones { _ in nil }

  @Test(arguments: [
    ("0 22-1 * * *", ["01T01:00", "01T22:00", "01T23:00", "02T00:00"]),
    ("0 22-3/2 * * *", ["01T02:00", "01T22:00", "02T00:00", "02T02:00"]),
    ("0 3 * * FRI-MON", ["01T03:00", "02T03:00", "03T03:00", "04T03:00", "08T03:00"]),
    ("*/60 * * * *", ["01T01:00", "01T02:00"]), ("0 */24 * * *", ["02T00:00", "03T00:00"]),
    ("@midnight", ["02T00:00", "03T00:00"]), ("0 0 */2 * MON", ["11T00:00", "25T00:00"]),
    ("0 0 2 * MON", ["02T00:00", "04T00:00"]), ("0 0 * * SAT-SUN", ["02T00:00", "03T00:00", "09T00:00"]),
  ])
  func `the times after Friday, 1 January 2027`(expression: String, times: [String]) throws {
    let schedule = try #require(PeriodicSchedule(expression: expression, zone: "UTC", zones: zones))
    var seconds: Int64 = 1_798_761_600
    for time in times {
      let launch = try #require(schedule.next(after: WallTime(unixNanoseconds: seconds * 1_000_000_000)))
      #expect(launch.text == "2027-01-\(time):00Z")
      seconds = launch.unixSeconds
    }
  }

  @Test(arguments: [("0 3 31 2 *", false), ("0 3 29 2 *", true), ("0 3 31 4,6 *", false), ("0 3 , * *", false)])
  func `a schedule that never comes is an error`(expression: String, comes: Bool) {
    #expect((PeriodicSchedule.error(inExpression: expression, zone: "UTC", zones: zones) == nil) == comes)
  }
}
