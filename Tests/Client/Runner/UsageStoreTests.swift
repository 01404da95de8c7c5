import Foundation
import History
import Reactor
import Testing
import Workload

@testable import Runner

@Suite final class UsageStoreTests {
  private let root = NSTemporaryDirectory() + "usage-\(UUID())"
  private static let (minute, day) = (UsageReport.minute, 1440 * UsageReport.minute)

  init() throws { try FileManager.default.createDirectory(atPath: root, withIntermediateDirectories: true) }
  deinit { HostSystem.removeTree(root) }

  private func add(_ minutes: some Sequence<Int64>, job: String = "web", parent: String = "", to store: UsageStore)
    throws
  {
    let owner = UsageOwner(namespace: "default", job: job, parentJob: parent, group: "g", task: "t", allocation: job)
    try store.add(
      minutes.map { minute in
        var point = UsagePoint()
        (point.at, point.seconds, point.memoryPeak, point.memoryPeakAt) = (minute * Self.minute, 60, minute, minute)
        return (owner, point)
      })
  }

  private func peaks(_ job: JobKey, until: Int64, in store: UsageStore) throws -> [Int64] {
    try store.report(of: job, in: Period(since: 0, until: until)).series.flatMap(\.points).map(\.memoryPeak)
  }

  @Test func `a week keeps the peaks of its minutes, and a job has its runs but no other job`() throws {
    let store = UsageStore(path: root + "/usage.db")
    try add([1, 2, 40], to: store)
    try add([3], job: "web/periodic-1", parent: "web", to: store)
    try add([4], job: "webshop", to: store)
    #expect(try peaks(JobKey(id: "web"), until: 60 * Self.minute, in: store) == [1, 2, 3, 40])
    #expect(try peaks(JobKey(id: "web"), until: 7 * Self.day, in: store) == [3, 40])
    #expect(try peaks(JobKey(namespace: "other", id: "web"), until: Self.day, in: store).isEmpty)
    #expect(try peaks(JobKey(id: ""), until: Self.day, in: store).isEmpty)
  }

  @Test func `what is older than a week is deleted`() throws {
    let store = UsageStore(path: root + "/usage.db")
    try add([1, 1500], to: store)
    try store.expire(at: 8 * Self.day)
    #expect(try peaks(JobKey(id: "web"), until: 8 * Self.day, in: store) == [1500])
  }

  @Test func `in a full file the oldest minutes give way, and that is said`() throws {
    let store = UsageStore(path: root + "/usage.db", bytesMax: 64 << 10)
    for start in stride(from: Int64(1), to: 2000, by: 40) { try add(start..<start + 40, to: store) }
    let report = try store.report(of: JobKey(id: "web"), in: Period(since: 0, until: 2 * Self.day))
    #expect(report.series.first?.total.memoryPeak == 2000 && report.series.first?.points.first?.at != 0)
    #expect(report.omissions.map(\.cause) == [.expired])
  }

  @Test func `only another boot is a reboot`() throws {
    let store = UsageStore(path: root + "/usage.db")
    #expect(try ["a", "a", "b", "b"].map(store.isNew) == [false, false, true, false])
  }
}
