import API
import Base
import HTTP
import Wire
import Workload

/// A task whose output may be followed.
struct LoggedTask: Hashable, Sendable {
  let allocation: String, task: String
  let name: String, node: String
  let status: ClientStatus
  let hasEnded: Bool

  /// The started tasks of a job that match the request: failing ones first, then running ones, then ended ones.
  struct Listing: Sendable {
    var index: UInt64 = 0
    /// The tasks to show now.
    var wanted: [LoggedTask] = []
    /// The number of tasks to show, before `wanted` was cut to `LogSession.tasksMax`.
    var wantedCount = 0
    /// Ended tasks that are still being followed, but are no longer in `wanted`.
    var endedButFollowed: [LoggedTask] = []
  }

  var id: [String] { [allocation, task] }

  private struct Reply: Record {
    var allocations: [Allocation] = []
    var meta = QueryMeta()

    mutating func declare(_ field: inout Fields) {
      field(ReplyField.allocations.name, &allocations)
      field.embed(&meta)
    }
  }

  /// Builds the listing from the reply of `Job.Allocations`. Tasks that are followed already, `current`, keep their
  /// place.
  static func list(_ reply: [UInt8], _ request: APIWatch.Logs, current: Set<[String]>) throws(WireError) -> Listing {
    let reply = try Reply(decoding: reply.bytes)
    let all = reply.allocations.filter {
      (request.group.isEmpty || $0.groupName == request.group)
        && (request.allocation.isEmpty || "\($0.id)".hasPrefix(request.allocation))
    }.sorted { $0.createIndex > $1.createIndex }
    var failing = [LoggedTask]()
    var running = [LoggedTask]()
    var ended = [LoggedTask]()
    var names: Set<String> = []
    for allocation in all {
      let isNewest = names.insert(allocation.name).inserted
      let isRun: Bool = !allocation.name.hasPrefix(request.job + ".")
      // An allocation that has failed or is done stays current until it is replaced or stopped.
      let isCurrent =
        !allocation.clientStatus.hasEnded || ((allocation.isDone || isRun) && isNewest)
        || (allocation.clientStatus == .failed && allocation.nextAllocation == nil && allocation.desiredStatus == .run)
      for (name, state) in allocation.taskStates() where !state.startedAt.isZero {
        guard request.task.isEmpty || name == request.task else { continue }
        let task = LoggedTask(
          allocation: "\(allocation.id)", task: name, name: allocation.name, node: allocation.nodeName,
          status: allocation.clientStatus,
          hasEnded: state.state == .dead || allocation.clientStatus.hasEnded)
        if !isCurrent {
          ended.append(task)
        } else if state.hasFailed || state.state == .pending {
          failing.append(task)
        } else {
          running.append(task)
        }
      }
    }
    var wanted = failing + running.filter { current.contains($0.id) } + running.filter { !current.contains($0.id) }
    // If nothing runs, the eight newest ended tasks are shown even without `includesEnded`.
    let shownEnded = request.includesEnded ? ended.count : wanted.isEmpty ? min(ended.count, 8) : 0
    wanted += ended.prefix(shownEnded)
    return Listing(
      index: reply.meta.index, wanted: Array(wanted.prefix(LogSession.tasksMax)), wantedCount: wanted.count,
      endedButFollowed: ended.dropFirst(shownEnded).filter { current.contains($0.id) })
  }
}

/// The output of a job's tasks, merged for one WebSocket. A blocking query watches the job's allocations, and each
/// repetition also checks that the viewer's token may still read the job.
final class LogSession: DashboardSession {
  /// One stream of one task.
  private struct Source {
    let number: UInt64
    var task: LoggedTask
    let streamName: String
    var stream: LogStream?
    /// When to open the stream; nil while it is open, and after its final end.
    var openAt: Instant?
    /// When to give up waiting for the end of a line.
    var flushAt: Instant?
    /// The log position at which the previous stream ended.
    var position: LogStream.Position?
    /// The last error sent to the viewer, so that retries do not repeat it.
    var problem = ""
  }

  let owner: SessionOwner
  private(set) var isOver = false
  private let viewer: HTTPRequestID
  private let request: APIWatch.Logs
  private var options: QueryOptions
  private var sources: [Source] = []
  /// The source list last sent to the viewer, and a newer list to send once the viewer is not paused.
  private var sentSources: SourcesMessage?, pendingSources: SourcesMessage?
  private var query: DashboardTicket?
  /// When to query the allocations next; nil while a query or its decoding is in progress.
  private var nextQueryAt: Instant?
  private var queryInterval = Interval.zero
  private var problem = ""
  private(set) var isPaused = false
  private var sentAt: Instant
  private var hasSentEnd = false

  static let tasksMax = 32
  private static let retry = Interval.seconds(2)
  private static let partialLineTimeout = Interval.milliseconds(500)

  init(
    _ owner: SessionOwner, _ viewer: HTTPRequestID, _ request: APIWatch.Logs, _ options: QueryOptions, at now: Instant
  ) {
    self.owner = owner
    self.viewer = viewer
    self.request = request
    self.options = options
    nextQueryAt = now
    sentAt = now
  }

  func advance(_ outbox: inout DashboardOutbox) {
    guard !isOver else { return }
    if let nextQueryAt, outbox.isDue(nextQueryAt) {
      self.nextQueryAt = nil
      var blocking = options
      // This timeout bounds how long a revoked token keeps receiving logs if the job does not change.
      blocking.maxQueryTime = max(.seconds(5), queryInterval * 4)
      var job: JobQuery = JobQuery(request.job)
      job.includesRuns = true
      query = outbox.call(.jobAllocations, job.packed(with: blocking), for: owner)
    }
    if let message = pendingSources, !isPaused {
      outbox.send(message, to: viewer)
      sentSources = message
      pendingSources = nil
    }
    for position in sources.indices {
      if let time = sources[position].openAt, !isPaused, outbox.isDue(time) { open(&sources[position], &outbox) }
      guard let time = sources[position].flushAt, outbox.isDue(time) else { continue }
      sources[position].flushAt = nil
      if !isPaused { send(sources[position].stream?.flush() ?? [], of: position, &outbox) }
    }
    if !request.follows, sentSources != nil, !hasSentEnd, sources.allSatisfy({ $0.stream == nil && $0.openAt == nil }) {
      outbox.directives.append(.send(viewer, Array(#"{"Type":"end"}"#.utf8)))
      hasSentEnd = true
    }
    if outbox.isDue(sentAt + DashboardOutbox.keepAlive) {
      if !isPaused { outbox.directives.append(.send(viewer, DashboardOutbox.alive)) }
      sentAt = outbox.now.instant
      outbox.scheduleWakeUp(at: sentAt + DashboardOutbox.keepAlive)
    }
  }

  private func open(_ source: inout Source, _ outbox: inout DashboardOutbox) {
    let wanted = TailRequest(
      allocation: source.task.allocation, task: source.task.task, stream: source.streamName,
      tail: request.tail, follows: request.follows && !source.task.hasEnded, wantsTimes: true)
    var nonBlockingOptions = options
    nonBlockingOptions.minQueryIndex = 0
    source.stream = LogStream(wanted, nonBlockingOptions, for: owner, &outbox)
    source.openAt = nil
    let position = source.position
    source.stream?.position = position
  }

  func remove(_ viewer: HTTPRequestID, _ outbox: inout DashboardOutbox) {
    outbox.cancel(query)
    for source in sources { outbox.cancel(source.stream?.ticket) }
    query = nil
    sources = []
    isOver = true
  }

  func pause(_ viewer: HTTPRequestID, _ isPaused: Bool, _ outbox: inout DashboardOutbox) {
    guard isPaused != self.isPaused else { return }
    self.isPaused = isPaused
    for ticket in sources.compactMap(\.stream?.ticket) { outbox.pause(ticket, isPaused) }
  }

  private func end(_ failure: APIFailure, _ outbox: inout DashboardOutbox) {
    remove(viewer, &outbox)
    outbox.dismiss(viewer, .failure(failure))
  }

  // MARK: Task list

  func answered(_ ticket: DashboardTicket, _ result: Result<[UInt8], APIFailure>, _ outbox: inout DashboardOutbox) {
    guard ticket == query else { return }
    query = nil
    switch result {
    case .failure(let failure): fail(failure, &outbox)
    case .success(let reply):
      // The larger the allocation list, the less often it is queried.
      queryInterval = .milliseconds(100) + .microseconds(Int64(reply.count))
      let current = Set(sources.map(\.task.id))
      outbox.work(for: owner) { [request] in
        .tasks(Result { () throws(WireError) in try LoggedTask.list(reply, request, current: current) })
      }
    }
  }

  private func fail(_ failure: APIFailure, _ outbox: inout DashboardOutbox) {
    if failure.isDenial { return end(failure.asDenial, &outbox) }
    guard request.follows else { return end(failure, &outbox) }
    // No server checks a token for an unknown region, so anybody could keep such a session for ever.
    if failure.code == .noPathToRegion, sentSources == nil { return end(failure, &outbox) }
    nextQueryAt = outbox.now.instant + Self.retry
    options.minQueryIndex = 0
    // Source 0 stands for the whole session rather than one task.
    if failure.text != problem { outbox.send(ProblemMessage(source: 0, text: failure.text), to: viewer) }
    problem = failure.text
  }

  func finished(_ product: DashboardWork.Product, _ outbox: inout DashboardOutbox) {
    guard case .tasks(let result) = product else { return }
    switch result {
    case .failure(let error): fail(APIFailure("cannot read the job's instances: \(error)"), &outbox)
    case .success(let listing):
      nextQueryAt = outbox.now.instant + queryInterval
      options.minQueryIndex = listing.index
      problem = ""
      if !request.follows { nextQueryAt = nil }
      follow(listing, &outbox)
    }
  }

  private func follow(_ listing: LoggedTask.Listing, _ outbox: inout DashboardOutbox) {
    // Keep ended tasks up to `tasksMax`, so that their final output is not lost.
    let tasks = (listing.wanted + listing.endedButFollowed).prefix(Self.tasksMax)
    for source in sources where !tasks.contains(where: { $0.id == source.task.id }) {
      outbox.cancel(source.stream?.ticket)
    }
    sources = tasks.flatMap { task in
      request.streams.map { name in
        var source =
          sources.first { $0.task.id == task.id && $0.streamName == name }
          ?? Source(number: outbox.makeNumber(), task: task, streamName: name, openAt: outbox.now.instant)
        // A task that has ended can be restarted.
        if source.task.hasEnded, !task.hasEnded, source.stream == nil { source.openAt = outbox.now.instant }
        source.task = task
        return source
      }
    }
    let message = SourcesMessage(
      omitted: listing.wantedCount - listing.wanted.count,
      sources: sources.sorted { $0.number < $1.number }.map { .init(number: $0.number, $0.task, stream: $0.streamName) }
    )
    pendingSources = message == sentSources ? nil : message
  }

  // MARK: Task output

  func received(_ ticket: DashboardTicket, _ update: StreamUpdate, _ outbox: inout DashboardOutbox) {
    guard let position = sources.firstIndex(where: { $0.stream?.ticket == ticket }) else { return }
    send(sources[position].stream?.take(update) ?? [], of: position, &outbox)
    let now = outbox.now.instant
    let awaitsLineEnd = request.follows && sources[position].stream?.hasPartialLine == true
    sources[position].flushAt = awaitsLineEnd ? now + Self.partialLineTimeout : nil
    guard let ending = sources[position].stream?.ending else { return }
    outbox.cancel(ticket)
    sources[position].position = sources[position].stream?.position
    sources[position].stream = nil
    // Retry, because the task's client or a forwarding server may have restarted.
    if request.follows, !sources[position].task.hasEnded { sources[position].openAt = now + Self.retry }
    guard case .failure(let failure) = ending else { return }
    if failure.isDenial { return end(failure.asDenial, &outbox) }
    guard failure.text != sources[position].problem else { return }
    sources[position].problem = failure.text
    outbox.send(ProblemMessage(source: sources[position].number, text: failure.text), to: viewer)
  }

  private func send(_ lines: [LogStream.Line], of position: Int, _ outbox: inout DashboardOutbox) {
    guard !lines.isEmpty else { return }
    sources[position].problem = ""
    sentAt = outbox.now.instant
    let message = LinesMessage(
      source: sources[position].number, lines: lines.map(\.text), times: lines.map { $0.time / 1000 },
      isCut: sources[position].stream?.hasOlderOutput ?? false)
    outbox.send(message, to: viewer)
  }
}

extension LogSession {
  private struct SourcesMessage: Record, Equatable {
    struct Entry: Record, Equatable {
      var number: UInt64 = 0
      var task: LoggedTask?
      var stream = ""

      init() {}
      init(number: UInt64, _ task: LoggedTask, stream: String) {
        self.number = number
        self.task = task
        self.stream = stream
      }

      mutating func declare(_ field: inout Fields) {
        field("Source", &number)
        field.derived("AllocationID", task?.allocation ?? "")
        field.derived("Name", task?.name ?? "")
        field.derived("Task", task?.task ?? "")
        field.derived("Node", task?.node ?? "")
        field("Stream", &stream)
        field.derived("Status", task?.status)
      }
    }

    var omitted = 0
    var sources: [Entry] = []

    mutating func declare(_ field: inout Fields) {
      field.derived("Type", "sources")
      field("Omitted", &omitted)
      field("Sources", &sources, .neverNil)
    }
  }

  private struct LinesMessage: Record {
    var source: UInt64 = 0
    var lines: [String] = []
    /// In microseconds, since a JavaScript number cannot hold Unix nanoseconds exactly.
    var times: [Int64] = []
    var isCut = false

    mutating func declare(_ field: inout Fields) {
      field.derived("Type", "lines")
      field("Source", &source)
      field("Lines", &lines)
      field("Times", &times)
      field("Cut", &isCut)
    }
  }

  private struct ProblemMessage: Record {
    var source: UInt64 = 0
    var text = ""

    mutating func declare(_ field: inout Fields) {
      field.derived("Type", "problem")
      field("Source", &source)
      field("Text", &text)
    }
  }
}
