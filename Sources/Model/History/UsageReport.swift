import Base
import Wire
import Workload

/// The usage of one task over time, or of a host.
public struct UsageSeries: Record, Hashable, Sendable {
  /// Both are empty for a host.
  public var group = "", task = ""
  /// The oldest first. A step in which nothing was measured has no point.
  public var points: [UsagePoint] = []
  /// The whole period as one point.
  public var total = UsagePoint()
  /// The allocation that had `total.memoryPeak`, and the name of its node.
  public var peakAllocation = "", peakNode = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Group", &group)
    field("Task", &task)
    field("PeakAllocID", &peakAllocation)
    field("PeakNode", &peakNode)
    field("Total", &total)
    field("Points", &points, .neverNil)
  }

  /// Adds what an allocation has used to the step that holds `point.at`. Steps are multiples of `step` milliseconds.
  /// It takes constant time if points come in order.
  public mutating func add(_ point: UsagePoint, step: Int64, allocation: String) {
    if point.memoryPeak > total.memoryPeak { peakAllocation = allocation }
    total.add(point)
    let start = point.at / step * step
    var place = points.count
    while place > 0, points[place - 1].at > start { place -= 1 }
    if place > 0, points[place - 1].at == start { return points[place - 1].add(point) }
    points.insert(point, at: place)
    points[place].at = start
  }
}

/// The reply of `GET /v1/usage/job/:id` and `GET /v1/usage/node/:id`.
public struct UsageReport: Record, Hashable, Sendable {
  /// The period that was asked for, widened to whole steps.
  public var period = Period()
  /// The length of a point, in milliseconds.
  public var step: Int64 = 60_000
  /// One for each task of a job by group and name, with those of its periodic or dispatched runs; one for a node.
  public var series: [UsageSeries] = []
  /// The oldest first; empty unless the job is behind the ingress. A step that was not counted has no point.
  public var traffic: [TrafficPoint] = []
  public var omissions: [Omission] = []

  /// The most points of a series, besides one that the widening may add.
  public static let pointsMax: Int64 = 360
  /// The most series of a report.
  public static let seriesMax = 24
  /// Nodes keep every minute, and also every quarter of an hour, from which long periods are read. Milliseconds.
  public static let minute: Int64 = 60_000, quarter: Int64 = 900_000

  public init() {}

  /// An empty report with the shortest step that covers `asked` in `pointsMax` points.
  public init(covering asked: Period) {
    let needed = (asked.milliseconds + Self.pointsMax - 1) / Self.pointsMax
    let unit = needed <= 5 * Self.minute ? Self.minute : Self.quarter
    step = max(1, (needed + unit - 1) / unit) * unit
    period = Period(since: asked.since / step * step, until: (asked.until + step - 1) / step * step)
  }

  public mutating func declare(_ field: inout Fields) {
    field("Since", &period.since)
    field("Until", &period.until)
    field("Step", &step)
    field("Omissions", &omissions, .neverNil)
    field("Series", &series, .neverNil)
    field("Traffic", &traffic, .neverNil)
  }

  /// Joins the reports of the nodes, which are for the same period.
  public mutating func join(_ parts: [(nodeName: String, report: UsageReport)]) {
    var joined: [[String]: UsageSeries] = [:]
    var counted: [Int64: TrafficPoint] = [:]
    for (name, part) in parts {
      omissions += part.omissions.prefix(2).map { Omission($0.cause, $0.text, nodeName: name) }
      for own in part.series.prefix(Self.seriesMax) {
        var all = joined.removeValue(forKey: [own.group, own.task]) ?? UsageSeries()
        (all.group, all.task) = (own.group, own.task)
        let peak = all.total.memoryPeak
        for point in own.points where period.contains(point.at) {
          all.add(point, step: step, allocation: own.peakAllocation)
        }
        if all.total.memoryPeak > peak { all.peakNode = name }
        joined[[own.group, own.task]] = all
      }
      // Several nodes keep the same counts, so the most complete copy is taken.
      for point in part.traffic where period.contains(point.at) {
        let known = counted[point.at] ?? TrafficPoint()
        let ranks = [point, known].map { ($0.requests, $0.minutes, $0.isPartial ? 1 : 0) }
        if ranks[0] > ranks[1] { counted[point.at] = point }
      }
    }
    traffic = counted.values.sorted { $0.at < $1.at }
    setSeries(Array(joined.values))
  }

  /// Sorts them. Of more than `seriesMax`, it keeps those with the highest peaks of memory, and notes the omission.
  public mutating func setSeries(_ all: [UsageSeries]) {
    let ranked = all.sorted { ($1.total.memoryPeak, $0.group, $0.task) < ($0.total.memoryPeak, $1.group, $1.task) }
    series = ranked.prefix(Self.seriesMax).sorted { ($0.group, $0.task) < ($1.group, $1.task) }
    for place in series.indices { series[place].total.at = period.since }
    guard all.count > Self.seriesMax else { return }
    omissions.append(Omission(.limit, "Only the \(Self.seriesMax) tasks that took the most memory are shown."))
  }
}

/// The latest sample of a running task; an element of `Tasks` in the reply of `GET /v1/usage/tasks`.
public struct TaskSample: Record, Hashable, Sendable {
  public var namespace = "", job = "", parentJob = "", group = "", task = "", allocation = ""
  public var point = UsagePoint()

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Namespace", &namespace)
    field("JobID", &job)
    field("ParentID", &parentJob)
    field("Group", &group)
    field("Task", &task)
    field("AllocID", &allocation)
    field("Usage", &point)
  }
}

/// The reply of `GET /v1/usage/tasks`. A task appears within twenty seconds of its start.
public struct TaskSamples: Record, Hashable, Sendable {
  public var tasks: [TaskSample] = []
  public var omissions: [Omission] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Omissions", &omissions, .neverNil)
    field("Tasks", &tasks, .neverNil)
  }
}

/// The request of the three `Nomadd.…Usage` methods. The server reads the times, by its clock.
public struct UsageRequest: Record, Sendable {
  public var jobID = "", nodeID = ""
  /// As `Period` takes them.
  public var since = "", until = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("JobID", &jobID)
    field("NodeID", &nodeID)
    field("Since", &since)
    field("Until", &until)
  }
}

/// What a server asks a node about usage.
public struct UsageQuery: NodeCallRequest {
  public var nodeID = ""
  /// An empty ID means the host itself to `readUsage`, and all jobs to `sampleTasks`.
  public var job = JobKey(id: "")
  public var period = Period()

  public init() {}

  public var effect: NodeCallHeader.Effect? { nil }

  public mutating func declare(_ field: inout Fields) {
    field("NodeID", &nodeID)
    field("JobNamespace", &job.namespace)
    field("JobID", &job.id)
    field("Period", &period)
  }
}

/// A node's reply, which the server decodes away from its loop.
public struct UsageAnswer<Content: Record & Sendable>: Record, Sendable {
  public var content = Encoded<Content>()

  public init() {}

  /// Encodes `content`, which takes time in proportion to its size.
  public init(_ content: Content) { self.content = Encoded(content) }

  public mutating func declare(_ field: inout Fields) { field("Content", &content) }
}

/// The last hour of the ingress's counts, for a node to keep.
public struct TrafficDelivery: NodeCallRequest {
  /// The counts of one job.
  public struct Entry: Record, Sendable {
    public var job = JobKey(id: "")
    /// Each is one minute.
    public var minutes: [TrafficPoint] = []

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("Job", &job)
      field("Minutes", &minutes)
    }
  }

  public var nodeID = ""
  public var entries: [Entry] = []

  public init() {}

  /// A minute's counts only grow, so a late delivery changes nothing.
  public var effect: NodeCallHeader.Effect? { nil }

  public mutating func declare(_ field: inout Fields) {
    field("NodeID", &nodeID)
    field("Entries", &entries)
  }
}

extension NodeCall<UsageQuery, UsageAnswer<UsageReport>> {
  /// Reads what a node has recorded of a job or of itself, thinned to the steps of `UsageReport.init(covering:)`.
  public static let readUsage = Self("ReadUsage", patience: .seconds(6))
}

extension NodeCall<UsageQuery, UsageAnswer<TaskSamples>> {
  /// Gets the latest samples from a node's memory.
  public static let sampleTasks = Self("SampleTasks", patience: .seconds(2))
}

extension NodeCall<TrafficDelivery, EncodedFields> {
  /// Has a node keep the counts of the ingress.
  public static let keepTraffic = Self("KeepTraffic", patience: .seconds(10))
}
