import Base
import Daemon
import Durable
import History
import Testing

@Suite struct TimelineFileTests {
  private static let now: Int64 = 1_800_000_000_000
  private let directory: EphemeralDirectory
  private let file: TimelineFile

  init() throws {
    directory = try EphemeralDirectory(name: "timeline")
    file = TimelineFile(directory: directory.path, bytesMax: 2 << 20)
  }

  private func entry(_ kind: TimelineEntry.Kind, _ job: String, ago seconds: Int64, in namespace: String = "default")
    -> TimelineEntry
  {
    let scope = TimelineEntry.Scope.jobs(in: namespace)
    var entry = TimelineEntry(kind, key: "\(kind)/\(job)/\(seconds)", at: Self.now - seconds * 1000, scope: scope)
    entry.jobID = job
    return entry
  }

  private func write(_ entries: [TimelineEntry]) -> [String] {
    file.write(entries, at: WallTime(unixNanoseconds: Self.now * 1_000_000))
  }

  private func read(_ job: String = "", scopes: [String] = []) throws -> [TimelineEntry] {
    var query = TimelineQuery()
    (query.until, query.jobID, query.scopes, query.limit) = (Self.now, job, scopes, TimelineQuery.limitMax)
    return try file.read(query).get().entries
  }

  @Test func `a flood costs only its own oldest entries, and that is marked`() throws {
    #expect(write([entry(.release, "loop", ago: 600_000), entry(.crash, "calm", ago: 600_000)]).isEmpty)
    // Without deletions, these would not fit into the file.
    #expect(write((1...8000).map { entry(.crash, "loop", ago: $0) }).isEmpty)
    let kept = try read("loop")
    #expect(try read("calm").count == 1 && kept.count { $0.kind == .release } == 1)
    #expect(kept.first?.at == Self.now - 1000 && kept.count < 500)
    #expect(kept.filter { $0.kind == .trimmed }.map(\.at) == [Self.now - 8_000_000])
  }

  @Test func `only the wanted scopes are read, and nothing older than a month`() throws {
    let old = entry(.release, "old", ago: 31 * 86_400)
    #expect(write([entry(.release, "a", ago: 1, in: "shop"), entry(.release, "b", ago: 2, in: "sho"), old]).isEmpty)
    #expect(try read().map(\.jobID) == ["a", "b"])
    #expect(try read(scopes: ["nodes", "jobs/shop"]).map(\.jobID) == ["a"])
  }

  @Test func `a damaged file is set aside with one warning`() throws {
    try SmallFile(directory.path + "/timeline.db").replace([UInt8](repeating: 7, count: 8192))
    #expect(write([entry(.release, "a", ago: 1)]).count == 1 && write([entry(.release, "b", ago: 2)]).isEmpty)
    #expect(try read().count == 2)
  }
}
