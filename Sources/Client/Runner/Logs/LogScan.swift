import Base
import Client
import History
import Reactor
import Workload

/// One page of a search on this node. It always reads on in the file that is furthest behind in time, so wherever it
/// stops, it has every line up to a known position, and the next page can go on from there. It blocks.
struct LogScan {
  /// What is left to search of one file.
  private final class Part {
    let source: LoggedStream
    let file: LogFile
    var range: Range<Int64> = 0..<0
    /// Nil while too many other files are open.
    var opened: LogDirectory.Opened?

    init(_ source: LoggedStream, _ file: LogFile) {
      self.source = source
      self.file = file
    }
  }

  private enum Work {
    /// The directory of a past allocation is listed only when the search comes to its time.
    case list(LoggedAllocation)
    case read(Part)
  }

  private let search: LogSearch
  private let scanner: LogScanner
  /// Where directories of allocations are, in the order in which logs move.
  private let roots: [String]
  /// None of the work has lines before its position. The next is the last.
  private var queue: [(position: LogPlace, work: Work)] = []
  private var matches: LogMatches
  private var gaps: [Omission] = []
  private var searchedBytes: Int64 = 0
  private var openCount = 0

  private static let openMax = 32
  private static let gapsMax = 8
  private static let patience = Interval.seconds(8)

  /// The page ends after `budget`. If it has made no progress within `patience`, the search is refused.
  static func run(
    _ given: LogSearch, present: [LoggedAllocation], in allocations: String, kept: KeptLogs,
    budget: Interval = .seconds(1)
  ) -> Result<LogPage, NodeFailure> {
    var search = given
    search.linesMax = min(max(1, search.linesMax), LogSearch.linesLimit)
    search.bytesMax = min(max(1, search.bytesMax), 4 << 20)
    guard
      let scanner = LogScanner(pattern: search.pattern, ignoresCase: search.ignoresCase, linesMax: search.linesMax + 1)
    else { return .failure(.refused("the pattern is not a regular expression")) }
    var scan = LogScan(
      search: search, scanner: scanner, roots: [allocations, kept.directory], matches: LogMatches(search))
    scan.plan(present: present, kept: kept)
    return scan.finish(within: budget)
  }

  private init(search: LogSearch, scanner: LogScanner, roots: [String], matches: LogMatches) {
    self.search = search
    self.scanner = scanner
    self.roots = roots
    self.matches = matches
  }

  private mutating func plan(present: [LoggedAllocation], kept: KeptLogs) {
    let deletions = kept.deletedUntil.filter { job, _ in
      job.namespace == search.job.namespace && (search.job.id == job.id || search.job.id.hasPrefix(job.id + "/"))
    }
    if let until = deletions.values.max(), until >= search.from.time {
      let text =
        "the output of past instances up to \(Self.text(of: until)) has been deleted. The client settings "
        + "log_retention and log_retention_size say how much is kept, and a disk that fills up keeps less."
      gaps.append(Omission(.expired, text, period: Period(since: 0, until: until / 1000 + 1)))
    }
    let ids = Set(present.map(\.id))
    for entry in kept.entries.values
    where entry.last >= search.from.time && entry.first <= search.to.time && search.covers(entry.allocation)
      && !ids.contains(entry.allocation.id)
    {
      let position = LogPlace(time: search.isBackward ? entry.last + 1 : entry.first)
      queue.append((search.reaches(position, before: search.start) ? search.start : position, .list(entry.allocation)))
    }
    queue += present.sorted { $0.id > $1.id }.map { (search.start, .list($0)) }
    queue.sort { [search] in search.reaches($1.position, before: $0.position) }
  }

  private mutating func finish(within budget: Interval) -> Result<LogPage, NodeFailure> {
    let began = Loop.monotonicNow()
    while let (position, work) = queue.popLast(), matches.admits(position) {
      let spent = Loop.monotonicNow() - began
      if spent >= budget, search.reaches(search.start, before: position) {
        matches.end(at: position)
        break
      }
      guard spent < Self.patience else {
        return .failure(.refused("the search takes too long; simplify the pattern, or select a task"))
      }
      switch work {
      case .list(let allocation): list(allocation)
      case .read(let part): read(part, from: position)
      }
    }
    var page = matches.page()
    page.omissions = Array(gaps.prefix(Self.gapsMax))
    if gaps.count > Self.gapsMax {
      let cause = gaps.dropFirst(Self.gapsMax).contains { $0.cause == .failed } ? Omission.Cause.failed : .expired
      page.omissions.append(Omission(cause, "more logs have gaps. Select a task or a shorter period to see them."))
    }
    page.searchedBytes = searchedBytes
    return .success(page)
  }

  // MARK: Files

  private mutating func list(_ allocation: LoggedAllocation) {
    let directories = roots.compactMap { LogDirectory(of: allocation.id, in: $0) }
    let files = Set(directories.flatMap(\.files)).sorted().filter {
      (search.task.isEmpty || $0.task == search.task) && (search.stream.isEmpty || $0.stream == search.stream)
    }
    var previous: (file: LogFile, last: Int64)?
    for file in files {
      let part = Part(LoggedStream(allocation, task: file.task, stream: file.stream), file)
      guard let opened = directories.lazy.compactMap({ $0.open(file) }).first ?? open(part) else { continue }
      if previous?.file.task != file.task || previous?.file.stream != file.stream { previous = nil }
      let first = opened.time(at: 0) ?? opened.modified
      if file.number != (previous?.file.number ?? -1) + 1, first > search.from.time,
        previous?.last ?? allocation.createTime.microseconds < search.to.time
      {
        note(
          part, "before \(Self.text(of: first)) has been rotated away. To keep more, raise max_files in its logs block")
      }
      previous = (file, opened.lastTime)
      guard opened.size > 0 else { continue }
      if !opened.hasAllTimes, opened.modified >= search.from.time {
        note(part, "has lines without a time. They are given the last time that is known, so a period may miss them")
      }
      let (low, high) = (offset(of: search.from, in: part, opened), offset(of: search.to, in: part, opened))
      part.range = low..<max(low, high)
      enqueue(part, opened, after: search.start)
    }
  }

  private func open(_ part: Part) -> LogDirectory.Opened? {
    for root in roots {
      if let opened = LogDirectory(of: part.source.allocation.id, in: root)?.open(part.file) { return opened }
    }
    return nil
  }

  /// Where the lines of the file that lie before the position end.
  private func offset(of position: LogPlace, in part: Part, _ opened: LogDirectory.Opened) -> Int64 {
    let (own, given) = ((part.source.key, part.file.number), (position.source, position.file))
    if own == given { return min(max(0, position.offset), opened.size) }
    let time = own < given && position.time < .max ? position.time + 1 : position.time
    guard opened.time(at: 0) != nil else {
      return part.source.allocation.createTime.microseconds < time ? opened.size : 0
    }
    return withExtendedLifetime(opened) {
      let offset = LogScanner.offset(at: time, times: opened.times)
      return offset >= opened.size
        ? opened.size : min(opened.size, scanner.lineStart(from: offset, of: opened.log.descriptor))
    }
  }

  private mutating func enqueue(_ part: Part, _ opened: LogDirectory.Opened, after last: LogPlace) {
    guard !part.range.isEmpty else { return }
    let edge = search.isBackward ? part.range.upperBound : part.range.lowerBound
    let time = opened.time(at: search.isBackward ? edge - 1 : edge) ?? part.source.allocation.createTime.microseconds
    let position = ordered(
      LogPlace(time: time, source: part.source.key, file: part.file.number, offset: edge), after: last)
    if openCount < Self.openMax {
      part.opened = opened
      openCount += 1
    }
    let index = queue.lastIndex { search.reaches(position, before: $0.position) }.map { $0 + 1 } ?? 0
    queue.insert((position, .read(part)), at: index)
  }

  /// The search never goes back, whatever a clock or a task has done to the times.
  private func ordered(_ given: LogPlace, after last: LogPlace) -> LogPlace {
    var position = given
    if search.reaches(position, before: last) { position.time = last.time }
    if search.reaches(position, before: last) { position.time &+= search.isBackward ? -1 : 1 }
    return position
  }

  private mutating func read(_ part: Part, from start: LogPlace) {
    if part.opened != nil { openCount -= 1 }
    guard let opened = part.opened.take() ?? open(part) else {
      return note(part, "was rotated away during the search. To keep more, raise max_files in its logs block")
    }
    defer { withExtendedLifetime(opened) {} }
    let size = part.range.upperBound - part.range.lowerBound
    guard
      let lines = scanner.scan(
        &part.range, of: opened.log.descriptor, times: opened.times, isBackward: search.isBackward)
    else {
      return note(part, "cannot be read: \(TaskDirectory.reason)", cause: .failed)
    }
    searchedBytes += size - (part.range.upperBound - part.range.lowerBound)
    var position = start
    let source = lines.isEmpty ? 0 : matches.index(of: part.source)
    for line in lines {
      var own = start
      own.time = line.time > 0 ? line.time : part.source.allocation.createTime.microseconds
      own.offset = search.isBackward ? line.range.upperBound : line.range.lowerBound
      position = ordered(own, after: position)
      guard matches.admits(position) else { return }
      matches.add(LogPage.Line(line.text.streamSafe, time: own.time, source: source, at: position), at: position)
    }
    enqueue(part, opened, after: position)
  }

  /// The server begins the sentence with the name of the node.
  private mutating func note(_ part: Part, _ text: String, cause: Omission.Cause = .expired) {
    let allocation = part.source.allocation
    let name = "\(allocation.name) \(part.file.task) \(part.file.stream) (\("\(allocation.id)".prefix(8)))"
    let gap = Omission(cause, "the output of \(name) \(text).")
    if gaps.count <= Self.gapsMax || cause == .failed, !gaps.contains(gap) { gaps.append(gap) }
  }

  private static func text(of microseconds: Int64) -> String {
    "\(CalendarTime(seconds: min(microseconds / 1_000_000, 1 << 37)).text)Z"
  }
}
