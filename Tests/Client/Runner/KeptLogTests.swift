import Base
import Foundation
import History
import Testing
import Workload

@testable import Runner

/// `Tests/Clusters/monitoring/logs.py` has real tasks on several nodes.
@Suite final class KeptLogTests {
  private let root = NSTemporaryDirectory() + "/kept-\(UUID().uuidString.prefix(8))"
  private lazy var kept = KeptLogs(allocations: root)
  private var present: [LoggedAllocation] = []
  private let now = WallTime(unixNanoseconds: 1_000_000_000_000)

  deinit { try? FileManager.default.removeItem(atPath: root) }

  private func allocation(_ number: UInt64, job: String = "web", in namespace: String = "default") -> LoggedAllocation {
    var allocation = LoggedAllocation()
    allocation.id = AllocationID(high: number << 32, low: number)
    allocation.job = JobKey(namespace: namespace, id: job)
    allocation.name = "\(job).app[0]"
    present.append(allocation)
    return allocation
  }

  /// Each write has its time in microseconds. With 0, none is recorded.
  @discardableResult
  private func write(_ writes: [(Int64, String)], to name: String = "t.stdout.0", of owner: LoggedAllocation) throws
    -> String
  {
    let folder = "\(root)/\(owner.id)/alloc/logs"
    try FileManager.default.createDirectory(atPath: folder + "/.times", withIntermediateDirectories: true)
    var (text, times) = ([UInt8](), [UInt8]())
    for (time, part) in writes {
      for number in time > 0 ? [Int64(text.count), time * 1000] : [] {
        times += (0..<8).reversed().map { UInt8(truncatingIfNeeded: number >> (8 * $0)) }
      }
      text += part.utf8
    }
    writeFile("\(folder)/\(name)", with: text)
    writeFile("\(folder)/.times/\(name)", with: times)
    return folder
  }

  private func collect(_ allocation: LoggedAllocation) throws {
    #expect(kept.keep(allocation, at: now) == nil)
    present.removeAll { $0 == allocation }
    try FileManager.default.removeItem(atPath: "\(root)/\(allocation.id)")
  }

  /// Follows the pages to the end, as a server and a command do together.
  private func find(
    job: String = "web", budget: Interval = .seconds(60), _ change: (inout LogSearch) -> Void = { _ in }
  )
    throws -> (lines: [String], gaps: String, pages: Int)
  {
    var search = LogSearch()
    search.job.id = job
    change(&search)
    var found = (lines: [String](), gaps: "", pages: 0)
    while found.pages < 5000 {
      let own = try LogScan.run(search, present: present.filter(search.covers), in: root, kept: kept, budget: budget)
        .get()
      let page = LogPage(merging: [own], for: search)
      found = (found.lines + page.lines.map(\.text), found.gaps + own.omissions.map(\.text).joined(), found.pages + 1)
      guard let next = LogPlace(token: page.nextToken) else { break }
      if search.isBackward { search.to = next } else { search.from = next }
    }
    return found
  }

  @Test(arguments: [false, true], [1, 2, 100])
  func `pages of any size merge present and past logs by time`(isBackward: Bool, size: Int) throws {
    let (past, live) = (allocation(1), allocation(2))
    try write([(10, "a\n"), (30, "c\nd\ne"), (45, "e\n")], of: past)
    try write([(50, "h\n")], to: "t.stdout.1", of: past)
    try write([(20, "b\r\n"), (30, "f\n\n"), (60, "i")], to: "t.stderr.0", of: live)
    try collect(past)
    let all = ["a", "b", "c", "d", "ee", "f", "", "h", "i"]
    for budget in [Interval.zero, .seconds(60)] {
      let found = try find(budget: budget) { ($0.isBackward, $0.linesMax) = (isBackward, size) }
      #expect(found.lines == (isBackward ? all.reversed() : all) && found.gaps == "")
    }
    let period = try find {
      ($0.isBackward, $0.linesMax, $0.from.time, $0.to.time) = (isBackward, size, 30, 50)
    }
    #expect(period.lines.sorted() == ["", "c", "d", "ee", "f"])
  }

  @Test(arguments: [false, true]) func `no match is lost between blocks, or where time runs out`(isBackward: Bool)
    throws
  {
    let filler = String(repeating: "x", count: 997)
    try write((1...1500).map { (Int64($0), "\(filler) word\($0)\n") }, of: allocation(1))
    for pattern in ["word", "^x+ WORD[0-9]+$"] {
      let found = try find(budget: .zero) {
        ($0.pattern, $0.ignoresCase, $0.isBackward, $0.linesMax) = (pattern, pattern != "word", isBackward, 200)
      }
      let numbers = found.lines.compactMap { Int($0.dropFirst(1002)) }
      #expect(numbers == (isBackward ? (1...1500).reversed() : Array(1...1500)))
    }
    let none = try find(budget: .zero) { ($0.pattern, $0.isBackward) = (#"\d\sx|^$"#, isBackward) }
    #expect(none.lines == [] && none.pages > 4)
  }

  @Test(arguments: [false, true]) func `a pattern matches a line as it is shown`(isBackward: Bool) throws {
    let lines = [
      "GET /ok \u{1B}[32m200\u{1B}[0m", "GET /fail \u{1B}[1;31m500\u{1B}(B\u{1B}[m", "", "\u{1B}]0;unended",
      "GET \u{1B}]8;;http://x\u{1B}\\/fail\u{1B}]8;;\u{7} 500", "GET /fail 500\r", "cut \u{1B}[3", "\u{1B}[0m",
    ]
    #expect(
      lines.map(\.asShown) == ["GET /ok 200", "GET /fail 500", "", "", "GET /fail 500", "GET /fail 500", "cut ", ""])
    try write([(10, lines.joined(separator: "\n"))], of: allocation(1))
    let failed = [lines[1], lines[4], "GET /fail 500"]
    let cases = ["GET /fail 500": failed, "l 50+$": failed, "31m": [], "^$": [lines[2], lines[3], lines[7]]]
    for (pattern, wanted) in cases {
      let found = try find { ($0.pattern, $0.isBackward, $0.linesMax) = (pattern, isBackward, 1) }
      #expect(found.lines == (isBackward ? wanted.reversed() : wanted))
    }
  }

  @Test func `a search ends whatever the times say, and a long line is cut with a note`() throws {
    try write([(50, "a\n"), (10, "b\n"), (70, "c\n"), (5, String(repeating: "d", count: 70_000))], of: allocation(1))
    for isBackward in [false, true] {
      let found = try find { ($0.linesMax, $0.isBackward) = (1, isBackward) }
      #expect(found.lines.compactMap(\.first).sorted() == ["a", "b", "c", "d"])
      #expect(found.lines.contains { $0.hasSuffix("d [nomadd: the line has 4464 more bytes]") })
    }
  }

  @Test func `runs are found under their parent, and nothing of another namespace or job`() throws {
    var run = allocation(1, job: "web/dispatch-1/periodic-2")
    run.parent = "web/dispatch-1"
    for (owner, text) in [(run, "run"), (allocation(2, in: "other"), "secret"), (allocation(3, job: "web/2"), "two")] {
      try write([(10, text)], of: owner)
      #expect(kept.keep(owner, at: now) == nil)
    }
    present = []
    kept = KeptLogs(allocations: root)
    #expect(kept.load() == nil)
    for job in ["web", run.parent, run.job.id] { #expect(try find(job: job).lines == ["run"]) }
    #expect(try find(job: "") { $0.allocation = "0000000" }.lines == ["run", "two"])
  }

  @Test func `a rotated stretch is named only if it is in the period, and so are missing times`() throws {
    try write([(5_000_000, "late\n")], to: "t.stdout.3", of: allocation(1))
    #expect(try find().gaps.contains("before 1970-01-01T00:00:05Z has been rotated away"))
    #expect(try find { $0.to.time = 1_000_000 }.gaps.contains("rotated away"))
    #expect(try find { $0.from.time = 5_000_000 }.gaps == "")
    try write([(0, "sometime\n")], of: allocation(2, job: "old"))
    let untimed = try find(job: "old")
    #expect(untimed.lines == ["sometime"] && untimed.gaps.contains("without a time"))
  }

  @Test func `a link that a task has planted is neither searched nor kept`() throws {
    let owner = allocation(1)
    let folder = try write([(10, "own\n")], of: owner)
    writeFile(root + "/host", with: Array("secret\n".utf8))
    try FileManager.default.createSymbolicLink(atPath: folder + "/t.stdout.1", withDestinationPath: root + "/host")
    try FileManager.default.linkItem(atPath: root + "/host", toPath: folder + "/t.stderr.0")
    let other = allocation(2)
    try FileManager.default.createDirectory(atPath: "\(root)/\(other.id)/alloc", withIntermediateDirectories: true)
    try FileManager.default.createSymbolicLink(atPath: "\(root)/\(other.id)/alloc/logs", withDestinationPath: folder)
    #expect(try find().lines == ["own"])
    try collect(other)
    try collect(owner)
    #expect(FileTree.names(in: "\(kept.directory)/\(owner.id)/alloc/logs") == [".times", "t.stdout.0"])
    #expect(try find().lines == ["own"] && kept.entries.count == 1)
  }

  @Test func `the largest job gives way first, with its oldest files, and a search says so`() throws {
    let (quiet, loud) = (allocation(1, job: "quiet"), allocation(2))
    try write([(1, "panic\n")], of: quiet)
    for number in 0..<4 {
      let text = "file\(number)\n" + String(repeating: "x", count: 200_000)
      try write([(Int64(number + 1) * 1_000_000, text)], to: "t.stdout.\(number)", of: loud)
    }
    try collect(quiet)
    try collect(loud)
    kept.trim(to: 550_000, oldest: now)
    kept = KeptLogs(allocations: root)
    #expect(kept.load() == nil && kept.bytes <= 550_000)
    let found = try find { $0.pattern = "file" }
    #expect(found.lines == ["file2", "file3"] && found.gaps.contains("up to 1970-01-01T00:00:02Z has been deleted"))
    #expect(try find(job: "quiet") == (["panic"], "", 1))
    kept.trim(to: .max, oldest: now + .seconds(1))
    #expect(
      try find(job: "quiet").gaps.contains("has been deleted") && FileTree.names(in: kept.directory) == ["deleted"])
  }

  @Test func `logs give way before a disk is tight, all but a little`() {
    func allowance(free: Int, lacksInodes: Bool = false) -> Int {
      KeptLogs.allowance(bytes: 2000, free: free, capacity: 20_000, lacksInodes: lacksInodes)
    }
    #expect([9000, 2500, 0].map { allowance(free: $0) } == [8000, 1500, 20])
    #expect(allowance(free: 9000, lacksInodes: true) == 20)
  }

  @Test func `a damaged entry is removed with one warning, and the others stay`() throws {
    for number in 1...2 as ClosedRange<UInt64> {
      let owner = allocation(number)
      try write([(10, "line\(number)")], of: owner)
      try collect(owner)
    }
    writeFile("\(kept.directory)/\(AllocationID(high: 1 << 32, low: 1))/source", with: [])
    kept = KeptLogs(allocations: root)
    #expect(kept.load()?.contains("1 damaged") == true)
    #expect(try kept.load() == nil && find().lines == ["line2"])
  }

  @Test func `a merged page ends where the first node has stopped`() {
    func page(_ number: UInt64, _ times: [Int64], next: Int64?) -> LogPage {
      var page = LogPage()
      page.sources = [LoggedStream(allocation(number), task: "t", stream: "stdout")]
      page.lines = times.map { LogPage.Line("\($0)", time: $0, source: 0, at: LogPlace(time: $0)) }
      page.nextToken = next.map { LogPlace(time: $0).token } ?? ""
      return page
    }
    var search = LogSearch()
    search.job.id = "web"
    var foreign = page(3, [2], next: nil)
    foreign.sources[0].allocation.job.namespace = "other"
    let merged = LogPage(merging: [page(1, [1, 4], next: 5), page(2, [3, 6], next: nil), foreign], for: search)
    #expect(merged.lines.map(\.text) == ["1", "3", "4"] && merged.nextToken == LogPlace(time: 5).token)
  }
}
