import Base
import Foundation
import JSON
import JobSchema
import Testing

@testable import JobRules

@Suite struct PeriodicTests {
  /// The host's time zones; the local one is assumed to be UTC.
  static let zones = TimeZones { name in
    name == "Local" ? nil : (try? Data(contentsOf: URL(filePath: "/usr/share/zoneinfo/" + name))).map { [UInt8]($0) }
  }

  static func schedule(_ cron: String, zone: String) -> PeriodicSchedule? {
    let periodic: JSONObject = [
      "Enabled": true, "SpecType": "cron", "Specs": [.string(cron)], "TimeZone": .string(zone),
    ]
    return PeriodicSchedule(PeriodicBlock(periodic), zones: zones)
  }

  static func moment(_ text: String) throws -> WallTime {
    let date = try Date(text, strategy: .iso8601)
    return WallTime(unixNanoseconds: Int64(date.timeIntervalSince1970) * 1_000_000_000)
  }

  @Test(arguments: [("sat-sun", 27), ("6-7", 27), ("3/2", 30), ("4,?", 27)])
  func `unusual weekday fields mean what they do in Nomad`(weekdays: String, day: Int) throws {
    let saturday = try Self.moment("2026-12-26T12:00:00Z")
    let next = Self.schedule("0 0 * * " + weekdays, zone: "UTC")?.next(after: saturday)
    #expect(next?.text == "2026-12-\(day)T00:00:00Z")
  }

  /// As cron(8) of Debian 12 describes it for changes of less than three hours.
  @Test(arguments: [
    ("30 2 * * *", "2027-03-27T12:00:00Z", ["2027-03-28T03:00:00+02:00", "2027-03-29T02:30:00+02:00"]),
    ("30 2 * * *", "2027-10-30T12:00:00Z", ["2027-10-31T02:30:00+02:00", "2027-11-01T02:30:00+01:00"]),
    ("30 * * * *", "2027-10-31T00:00:00Z", ["2027-10-31T02:30:00+02:00", "2027-10-31T02:30:00+01:00"]),
  ]) func `a service's time of day comes once when the clocks change`(cron: String, start: String, wanted: [String])
    throws
  {
    let schedule = try #require(PeriodicSchedule(expression: cron, zone: "Europe/Berlin", zones: Self.zones))
    let first = try #require(schedule.next(after: Self.moment(start)))
    let second = schedule.next(after: WallTime(unixNanoseconds: first.unixSeconds * 1_000_000_000))
    #expect([first.text, second?.text] == wanted)
  }

  @Test func `cron expressions launch at the same times as in Nomad`() throws {
    let results = try Corpus.lines("cron.jsonl").map { entry in
      let specs = entry["cron"]?.array ?? [entry["cron"] ?? ""]
      let periodic: JSONObject = [
        "Enabled": true, "SpecType": "cron", "Specs": .array(specs), "TimeZone": entry["zone"] ?? "",
      ]
      let mistakes = PeriodicSchedule.errors(in: PeriodicBlock(periodic), zones: Self.zones)
      let next = try PeriodicSchedule(PeriodicBlock(periodic), zones: Self.zones)?.next(
        after: Self.moment(entry["at"]?.string ?? ""))?.text
      let ours = mistakes.first ?? next ?? "never"
      let real = entry["error"]?.string ?? entry["next"]?.string ?? "never"
      return (
        (entry["cron"]?.string ?? "") + " " + (entry["zone"]?.string ?? ""),
        real.hasSuffix(ours) ? [] : ["\(real) | \(ours)"]
      )
    }
    Corpus.check("cron expressions", results)
  }

  @Test func `daylight saving applies in years that the zone database does not list`() throws {
    for (zone, date, launch) in [
      ("Europe/Berlin", "2060-03-27T00:00:00Z", "2060-03-27T12:00:00+01:00"),
      ("Europe/Berlin", "2060-03-28T00:00:00Z", "2060-03-28T12:00:00+02:00"),
      ("Europe/Berlin", "2060-11-01T00:00:00Z", "2060-11-01T12:00:00+01:00"),
      ("Australia/Sydney", "2060-12-31T12:00:00Z", "2061-01-01T12:00:00+11:00"),
      ("Europe/Dublin", "2060-07-01T00:00:00Z", "2060-07-01T12:00:00+01:00"),
    ] {
      let schedule = try #require(Self.schedule("0 12 * * *", zone: zone))
      #expect(schedule.next(after: try Self.moment(date))?.text == launch)
    }
  }

  @Test func `a local time that occurs twice launches twice`() throws {
    let schedule = try #require(Self.schedule("30 2 * * *", zone: "Europe/Berlin"))
    let first = try #require(schedule.next(after: try Self.moment("2027-10-30T12:00:00Z")))
    #expect(first.text == "2027-10-31T02:30:00+02:00")
    let second = schedule.next(after: WallTime(unixNanoseconds: first.unixSeconds * 1_000_000_000))
    #expect(second?.text == "2027-10-31T02:30:00+01:00")
  }

  @Test func `rare days are found, and launches that coincide count once`() throws {
    let start = try Self.moment("2027-01-01T00:00:00Z")
    #expect(Self.schedule("0 0 * 2 5#5", zone: "UTC")?.next(after: start)?.text == "2036-02-29T00:00:00Z")
    let end = try Self.moment("2027-01-03T00:00:00Z")
    let periodic = PeriodicBlock(["Specs": ["0 0 30 2 *", "@daily", "@hourly"]])
    let schedule = try #require(PeriodicSchedule(periodic, zones: Self.zones))
    #expect(schedule.launchCount(after: start, through: end, limit: 100) == 48)
    #expect(schedule.launchCount(after: start, through: end, limit: 10) == 10)
  }

  @Test func `zone names cannot escape their directory`() {
    let everything = TimeZones { _ in [1] }
    for name in ["../localtime", "/etc/localtime", "Europe/../../x"] {
      #expect(everything.rules(name) == nil)
    }
  }

  @Test func `damaged zone files are refused`() throws {
    let file = [UInt8](try Data(contentsOf: URL(filePath: "/usr/share/zoneinfo/Europe/Berlin")))
    for length in 0..<(file.count - 30) { #expect(ZoneRules(file: Array(file.prefix(length))) == nil) }
    for offset in stride(from: 0, to: file.count, by: 7) {
      let damaged = file.enumerated().map { $0 == offset ? $1 ^ 0xFF : $1 }
      let zones = TimeZones { _ in damaged }
      _ = PeriodicSchedule(PeriodicBlock(["Specs": ["30 2 * * *"], "TimeZone": "x"]), zones: zones)?
        .next(after: WallTime(unixNanoseconds: 4_000_000_000_000_000_000))
    }
  }
}
