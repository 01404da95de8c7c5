import History
import Testing

@Suite struct TimelineTests {
  private static let minute: Int64 = 60_000

  private func entry(_ kind: TimelineEntry.Kind, _ key: String, _ start: Int64, _ end: Int64? = nil) -> TimelineEntry {
    var entry = TimelineEntry(kind, key: key, at: start * Self.minute, scope: "jobs/default")
    entry.until = (end ?? start) * Self.minute
    return entry
  }

  /// Of the minutes 100 to 200, asked at the minute `now`.
  private func timeline(_ answers: [TimelineEntry]..., limit: Int = 200, now: Int64 = 300) -> Timeline {
    var query = TimelineQuery()
    (query.since, query.until, query.limit) = (100 * Self.minute, 200 * Self.minute, limit)
    let parts = answers.map { entries -> TimelineExchange in
      var part = TimelineExchange()
      part.entries = entries
      return part
    }
    return Timeline(parts, to: query, now: now * Self.minute)
  }

  private func omitted(from timeline: Timeline) -> [[Int64]] {
    timeline.omissions.compactMap(\.period).map { [$0.since / Self.minute, $0.until / Self.minute] }
  }

  @Test func `a stretch without a recording leader is said`() {
    #expect(omitted(from: timeline([])) == [[100, 200]])
    let first = entry(.watch, "a", 50, 120)
    #expect(omitted(from: timeline([first], [entry(.watch, "b", 150, 180)])) == [[120, 150], [180, 200]])
    #expect(omitted(from: timeline([first], [entry(.watch, "b", 120, 250)])).isEmpty)
    // The leader that is recording now confirms that only from time to time.
    #expect(omitted(from: timeline([entry(.watch, "a", 50, 199)], now: 200)).isEmpty)
    #expect(omitted(from: timeline([entry(.watch, "a", 50, 190)], now: 200)) == [[190, 200]])
  }

  @Test func `the answers of servers are merged, and a problem ends if any has seen its end`() {
    var open = entry(.problem, "p", 110, 115)
    open.isOngoing = true
    var spoken = entry(.crash, "c", 120)
    spoken.lines = ["panic"]
    let merged = timeline([open, entry(.crash, "c", 120)], [entry(.problem, "p", 110, 130), spoken]).entries
    #expect(merged.map(\.lines) == [["panic"], []] && merged[1].until == 130 * Self.minute && merged[1].detail.isEmpty)
    #expect(timeline([open]).entries.map { "\($0.isOngoing) \($0.detail)" } == ["false Its end was not seen."])
    #expect(timeline([open], now: 115).entries.map(\.isOngoing) == [true])
  }

  @Test func `repetitions are counted once, however often they are written`() {
    let crashes = [110, 111, 112].map { entry(.crash, "c", $0) }
    let stored = TimelineEntry.adding(Array(crashes.prefix(2)), to: nil)
    #expect(stored?.count == 2 && TimelineEntry.adding(Array(crashes.prefix(2)), to: stored) == stored)
    #expect(TimelineEntry.adding(crashes, to: stored)?.count == 3)
  }

  @Test func `a crash loop is one entry, and a later crash another`() {
    var loop = (0..<5).map { entry(.crash, "c\($0)", 100 + 10 * $0, 109 + 10 * $0) }
    for position in loop.indices { (loop[position].count, loop[position].place) = (30, "pi\(position % 2)") }
    let entries = timeline(loop + [entry(.crash, "late", 190)]).entries
    #expect(entries.map(\.count) == [1, 150] && entries[1].place == "2 hosts" && entries[1].until == 149 * Self.minute)
  }

  @Test func `a failure ends a series of successful runs`() {
    let all = [entry(.run, "a", 110), entry(.run, "b", 111), entry(.crash, "c", 112), entry(.run, "d", 113)]
    #expect(timeline(all).entries.map { "\($0.key) \($0.count)" } == ["d 1", "c 1", "a 2"])
  }

  @Test func `a move belongs to the reboot in whose turn it has happened`() {
    var (first, second, move) = (entry(.node, "a", 110, 111), entry(.node, "b", 112, 114), entry(.move, "m", 113))
    (first.rebootPart, first.nodeID, second.rebootPart, second.nodeID) = (.whole, "pi1", .whole, "pi2")
    (move.rebootPart, move.jobID, move.formerNodeID, move.nodeID) = (.symptom, "web", "pi2", "pi1")
    #expect(timeline([first, second, move]).entries.map(\.detail) == ["Moved: web.", ""])
  }

  @Test func `what does not fit is said`() {
    let all = (110..<115).map { entry(.release, "r\($0)", Int64($0)) }
    let cut = timeline(all + [entry(.watch, "w", 0, 300)], limit: 2)
    #expect(cut.entries.map(\.key) == ["r114", "r113"] && omitted(from: cut) == [[100, 112]])
  }

}
