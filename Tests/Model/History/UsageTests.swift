import History
import Testing
import Wire

@Suite struct UsageTests {
  private static let minute = UsageReport.minute

  private func sample(at minute: Int64, memory: Int64, limit: Int64 = 100, seconds: Int64 = 60) -> UsagePoint {
    var point = UsagePoint()
    (point.at, point.seconds, point.memory) = (minute * Self.minute, seconds, Double(memory))
    (point.memoryPeak, point.memoryPeakAt, point.memoryLimit) = (memory, point.at + 1, limit)
    return point
  }

  private func report(_ points: [UsagePoint], task: String = "web", allocation: String) -> UsageReport {
    var series = UsageSeries()
    series.task = task
    for point in points { series.add(point, step: Self.minute, allocation: allocation) }
    var report = UsageReport()
    report.series = [series]
    return report
  }

  @Test func `a mean is weighted by time, and a peak keeps its time and its limit`() {
    var point = sample(at: 1, memory: 90, seconds: 10)
    point.add(sample(at: 2, memory: 10, limit: 500, seconds: 30))
    point.add(sample(at: 3, memory: 100, seconds: 0))
    #expect(point.memory == 30 && point.seconds == 40)
    #expect((point.memoryPeak, point.memoryPeakAt, point.memoryLimit) == (100, 3 * Self.minute + 1, 100))
    #expect(UsagePoint(at: point.at, columns: point.columns) == point)
  }

  @Test(arguments: [(1, 1), (360, 1), (1440, 4), (2880, 15), (10_080, 30)] as [(Int64, Int64)])
  func `a period has a few hundred steps`(minutes: Int64, step: Int64) {
    let asked = Period(since: 7, until: 7 + minutes * Self.minute)
    let report = UsageReport(covering: asked)
    #expect(report.step == step * Self.minute && report.period.contains(7) && report.period.until >= asked.until)
  }

  @Test func `a job that has moved has one series, with a gap between its nodes`() {
    var whole = UsageReport(covering: Period(since: 0, until: 10 * Self.minute))
    whole.join([
      ("birch", report([sample(at: 5, memory: 20), sample(at: 99, memory: 99)], allocation: "new")),
      ("ash", report([sample(at: 1, memory: 10), sample(at: 2, memory: 80)], allocation: "old")),
    ])
    #expect(whole.series.map { $0.points.map { $0.at / Self.minute } } == [[1, 2, 5]])
    #expect(whole.series.map { [$0.peakNode, $0.peakAllocation] } == [["ash", "old"]])
  }

  @Test func `requests that two nodes keep count once`() {
    func copy(_ requests: Int64) -> UsageReport {
      var report = UsageReport()
      report.traffic = [TrafficPoint()]
      (report.traffic[0].minutes, report.traffic[0].requests) = (1, requests)
      return report
    }
    var whole = UsageReport(covering: Period(since: 0, until: Self.minute))
    whole.join([("ash", copy(7)), ("birch", copy(5))])
    #expect(whole.traffic.map(\.requests) == [7])
  }

  @Test func `of too many tasks the largest are shown, and that is said`() {
    var whole = UsageReport(covering: Period(since: 0, until: Self.minute))
    whole.join(
      (0...UsageReport.seriesMax).map {
        ("", report([sample(at: 0, memory: Int64($0))], task: "\($0)", allocation: ""))
      })
    #expect(whole.series.count == UsageReport.seriesMax && !whole.series.contains { $0.task == "0" })
    #expect(whole.omissions.map(\.cause) == [.limit])
  }

  @Test func `a node's impossible numbers are bounded`() throws {
    var point = sample(at: 1, memory: .max, seconds: .max)
    (point.cpu, point.cpuPeak, point.kills) = (.nan, .infinity, -1)
    let bytes = point.packed
    var read = try UsagePoint(decoding: bytes.bytes)
    read.add(read)
    #expect(read.cpu == 0 && read.cpuPeak.isFinite && read.kills == 0 && read.seconds == 1 << 53)
  }
}
