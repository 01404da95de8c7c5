import Base
import Wire
import Workload

extension NodeCall<LogSearch, LogPage> {
  /// Has a node search the logs of its present and past allocations. The caller's rights have been checked.
  public static let searchLogs = Self("SearchLogs", patience: .seconds(20))
}

/// Asks for one page of a job's log lines.
public struct LogSearch: NodeCallRequest, Hashable {
  public var nodeID = ""
  /// The runs of a periodic or parameterized job belong to it. With `allocation`, the ID may be empty.
  public var job = JobKey(id: "")
  /// Filters; an empty string matches everything. `allocation` is a prefix of the ID.
  public var group = "", task = "", stream = "", allocation = ""
  /// In RE2's syntax; empty for all lines.
  public var pattern = ""
  public var ignoresCase = false
  /// The lines between these positions are wanted.
  public var from = LogPlace(time: 0), to = LogPlace(time: .max)
  /// Whether the page has the last of those lines, and not the first.
  public var isBackward = false
  /// The most lines of the page, and the bytes of text after which it ends.
  public var linesMax = 1000, bytesMax = 1 << 20

  /// The highest `linesMax`.
  public static let linesLimit = 5000

  public init() {}

  /// A search changes nothing.
  public var effect: NodeCallHeader.Effect? { nil }

  /// Where the page begins.
  public var start: LogPlace { isBackward ? to : from }

  /// Whether the search comes to `a` before `b`.
  public func reaches(_ a: LogPlace, before b: LogPlace) -> Bool { isBackward ? b < a : a < b }

  /// Whether the search is about this allocation.
  public func covers(_ instance: LoggedAllocation) -> Bool {
    instance.job.namespace == job.namespace
      && (job.id.isEmpty || [instance.job.id, instance.parent, instance.family.id].contains(job.id))
      && (group.isEmpty || instance.group == group) && (allocation.isEmpty || "\(instance.id)".hasPrefix(allocation))
  }

  public mutating func declare(_ field: inout Fields) {
    field("NodeID", &nodeID)
    field("JobNamespace", &job.namespace)
    field("JobID", &job.id)
    field("Group", &group)
    field("Task", &task)
    field("Stream", &stream)
    field("AllocationPrefix", &allocation)
    field("Pattern", &pattern)
    field("IgnoreCase", &ignoresCase)
    field("From", &from)
    field("To", &to)
    field("Backward", &isBackward)
    field("LinesMax", &linesMax)
    field("BytesMax", &bytesMax)
  }
}

/// The request of `Nomadd.SearchLogs`, whose reply is a `LogPage`. The server fills in the namespace and the positions.
public struct LogQuery: Record, Sendable {
  public var search = LogSearch()
  /// As `Period` reads them. An empty one sets no bound.
  public var since = "", until = ""
  /// The `nextToken` of the page before.
  public var token = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("PageToken", &token)
    field("Search", &search)
    field("Since", &since)
    field("Until", &until)
  }
}

/// A place in the merged logs of all nodes. No two lines share one, so a page can end between any two lines.
public struct LogPlace: Record, Hashable, Comparable, Sendable {
  /// In microseconds since 1970.
  public var time: Int64 = 0
  /// A `LoggedStream.key`; empty for the place before all lines of that time.
  public var source = ""
  /// The number of the log file.
  public var file = 0
  /// Where the line begins or, in a backward search, where it ends.
  public var offset: Int64 = 0

  public init() {}

  public init(time: Int64, source: String = "", file: Int = 0, offset: Int64 = 0) {
    self.time = time
    self.source = source
    self.file = file
    self.offset = offset
  }

  /// Reads a `token`; nil for any other text.
  public init?(token: String) {
    let parts = token.split(separator: ":", maxSplits: 3, omittingEmptySubsequences: false)
    guard parts.count == 4, let time = Int64(parts[0]), let file = Int(parts[1]), let offset = Int64(parts[2]),
      time >= 0, offset >= 0
    else { return nil }
    self.init(time: time, source: String(parts[3]), file: file, offset: offset)
  }

  /// The `next_token` of the API.
  public var token: String { "\(time):\(file):\(offset):\(source)" }

  public static func < (a: Self, b: Self) -> Bool {
    a.time != b.time ? a.time < b.time : (a.source, a.file, a.offset) < (b.source, b.file, b.offset)
  }

  public mutating func declare(_ field: inout Fields) {
    field("Time", &time)
    field("Source", &source)
    field("File", &file)
    field("Offset", &offset)
  }
}

/// What names the logs of an allocation, also after the servers have forgotten it.
public struct LoggedAllocation: Record, Hashable, Sendable {
  public var id = AllocationID.zero
  /// Such as `web.app[1]`.
  public var name = ""
  public var job = JobKey(id: "")
  /// The job that has launched or dispatched `job`; empty for others.
  public var parent = ""
  public var group = ""
  /// The version of the job that it ran last.
  public var version: UInt64 = 0
  public var node = ""
  public var createTime = WallTime(unixNanoseconds: 0)

  public init() {}

  /// Describes an allocation that runs `job`.
  public init(_ allocation: Allocation, job: Job) {
    id = allocation.id
    name = allocation.name
    self.job = allocation.jobKey
    parent = job.parentID
    group = allocation.groupName
    version = job.version
    node = allocation.nodeName
    createTime = allocation.createTime
  }

  /// The job that a user has submitted. A dispatched job can be periodic, and is then a parent itself.
  public var family: JobKey {
    guard !parent.isEmpty else { return job }
    let isDispatched = parent.lastIndex(of: "/").flatMap { parent[$0...].hasPrefix("/dispatch-") ? $0 : nil }
    return JobKey(namespace: job.namespace, id: String(parent[..<(isDispatched ?? parent.endIndex)]))
  }

  public mutating func declare(_ field: inout Fields) {
    field("AllocationID", &id)
    field("CreateTime", &createTime)
    field("Group", &group)
    field("JobID", &job.id)
    field("JobVersion", &version)
    field("Name", &name)
    field("Namespace", &job.namespace)
    field("Node", &node)
    field("ParentID", &parent)
  }
}

/// One stream of one task.
public struct LoggedStream: Record, Hashable, Sendable {
  public var allocation = LoggedAllocation()
  public var task = ""
  /// `stdout` or `stderr`.
  public var stream = ""

  public init() {}

  public init(_ allocation: LoggedAllocation, task: String, stream: String) {
    self.allocation = allocation
    self.task = task
    self.stream = stream
  }

  /// Tells it from all others.
  public var key: String { "\(allocation.id)/\(task).\(stream)" }

  public mutating func declare(_ field: inout Fields) {
    field.embed(&allocation)
    field("Stream", &stream)
    field("Task", &task)
  }
}

extension String {
  /// A line of a log without its escape sequences and carriage returns, which is what a search's pattern must match.
  /// `CLogSearch` follows the same rule for whole files.
  public var asShown: String {
    var text = String.UnicodeScalarView()
    var rest = unicodeScalars[...]
    while let scalar = rest.popFirst() {
      if scalar != "\u{1B}" {
        if scalar != "\r" { text.append(scalar) }
      } else if rest.first == "]" {
        // A title or a link. It ends with BEL, or with the next sequence.
        rest = rest.drop { $0 != "\u{7}" && $0 != "\u{1B}" }
        if rest.first == "\u{7}" { rest = rest.dropFirst() }
      } else {
        let hasParameters = rest.first == "["
        rest = rest.dropFirst(hasParameters ? 1 : 0).drop { $0 >= " " && $0 <= (hasParameters ? "?" : "/") }
        if let last = rest.first, last >= "0", last <= "~" { rest = rest.dropFirst() }
      }
    }
    return String(text)
  }
}
