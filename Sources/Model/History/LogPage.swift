import Base
import Wire
import Workload

/// The matching lines from the start of a `LogSearch` up to `nextToken`, without exception but for `omissions`.
public struct LogPage: Record, Sendable {
  /// A line of a log.
  public struct Line: Record, Hashable, Sendable {
    /// An index of `sources`.
    public var source = 0
    /// When it was written, in microseconds since 1970 on its node's clock.
    public var time: Int64 = 0
    /// What must be added to `time` to keep the lines of a file in order, after a clock has been set back.
    public var shift: Int64 = 0
    /// As in `LogPlace`.
    public var file = 0, offset: Int64 = 0
    public var text = ""

    public init() {}

    /// A line at `position`, whose source is the one at that index of the page.
    public init(_ text: String, time: Int64, source: Int, at position: LogPlace) {
      self.text = text
      self.time = time
      self.source = source
      shift = position.time &- time
      file = position.file
      offset = position.offset
    }

    public mutating func declare(_ field: inout Fields) {
      field("File", &file)
      field("Offset", &offset)
      field("Shift", &shift, .sparse)
      field("Source", &source)
      field("Text", &text)
      field("Time", &time)
    }
  }

  public var sources: [LoggedStream] = []
  /// In the direction of the search.
  public var lines: [Line] = []
  /// The `LogPlace.token` of where the next page begins; empty after the last. A page without lines may have one.
  public var nextToken = ""
  public var omissions: [Omission] = []
  public var searchedBytes: Int64 = 0
  /// When the server began the search, in microseconds since 1970.
  public var searchedAt: Int64 = 0

  public init() {}

  /// Joins the pages of several nodes. It ends where the first of them does, since that node may have more lines there.
  public init(merging pages: [LogPage], for search: LogSearch) {
    var found = LogMatches(search)
    for page in pages {
      if let next = LogPlace(token: page.nextToken) { found.end(at: next) }
      let keys = page.sources.map(\.key)
      let indexes = page.sources.map { found.index(of: $0) }
      // The pages come from nodes, and a server relies on none of their indexes or names.
      let isCovered = page.sources.map { search.covers($0.allocation) }
      for var line in page.lines where keys.indices.contains(line.source) && isCovered[line.source] {
        let position = LogPlace(
          time: line.time &+ line.shift, source: keys[line.source], file: line.file, offset: line.offset)
        line.source = indexes[line.source]
        found.add(line, at: position)
      }
    }
    self = found.page()
    searchedBytes = pages.reduce(0) { $0 &+ $1.searchedBytes }
  }

  public mutating func declare(_ field: inout Fields) {
    field("Lines", &lines, .neverNil)
    field("NextToken", &nextToken)
    field("Omissions", &omissions, .neverNil)
    field("SearchedAt", &searchedAt)
    field("SearchedBytes", &searchedBytes)
    field("Sources", &sources, .neverNil)
  }
}

/// Collects lines in any order, and keeps those that fit the page of a search. It holds about two pages at most.
public struct LogMatches {
  /// The first place that is not on the page, as far as is known yet.
  public private(set) var end: LogPlace?
  private let search: LogSearch
  private var sources: [LoggedStream] = []
  private var indexes: [String: Int] = [:]
  private var lines: [(position: LogPlace, line: LogPage.Line)] = []
  private var byteCount = 0

  public init(_ search: LogSearch) { self.search = search }

  /// The number by which lines refer to the source.
  public mutating func index(of source: LoggedStream) -> Int {
    if let index = indexes[source.key] { return index }
    indexes[source.key] = sources.count
    sources.append(source)
    return sources.count - 1
  }

  /// Whether a line at that place could still be on the page.
  public func admits(_ position: LogPlace) -> Bool { end.map { search.reaches(position, before: $0) } ?? true }

  /// Ends the page there, unless it ends earlier.
  public mutating func end(at position: LogPlace) {
    if admits(position) { end = position }
  }

  /// `line.source` is from `index(of:)`.
  public mutating func add(_ line: LogPage.Line, at position: LogPlace) {
    guard admits(position) else { return }
    lines.append((position, line))
    byteCount += line.text.utf8.count
    // The first time, it is cut as soon as it is full, because `end` is what stops a search.
    let slack = end == nil ? 1 : 2
    if lines.count > slack * search.linesMax || byteCount > 2 * search.bytesMax { cut() }
  }

  private mutating func cut() {
    lines.sort { [search] in search.reaches($0.position, before: $1.position) }
    var count = 0
    byteCount = 0
    while count < min(lines.count, search.linesMax), byteCount < search.bytesMax, admits(lines[count].position) {
      byteCount += lines[count].line.text.utf8.count
      count += 1
    }
    if count < lines.count { end(at: lines[count].position) }
    lines.removeSubrange(count...)
  }

  /// The page, with only the sources that have lines on it.
  public mutating func page() -> LogPage {
    cut()
    var page = LogPage()
    var used: [Int: Int] = [:]
    for var line in lines.lazy.map(\.line) {
      if used[line.source] == nil {
        used[line.source] = page.sources.count
        page.sources.append(sources[line.source])
      }
      line.source = used[line.source, default: 0]
      page.lines.append(line)
    }
    page.nextToken = end?.token ?? ""
    return page
  }
}
