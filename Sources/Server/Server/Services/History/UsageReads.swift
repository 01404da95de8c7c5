import ACL
import Base
import History
import State
import Wire
import Workload

/// `Nomadd.JobUsage`, `Nomadd.NodeUsage` and `Nomadd.TaskUsage`. The nodes keep the samples, and the server joins them.
enum UsageReads {
  /// All nodes are asked, because the state forgets where a job has run.
  static func job(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws {
    let query = StateQuery(request, core)
    let job = try query.jobKey()
    guard !job.id.isEmpty, job.namespace != "*" else { throw RequestError.invalid("name one job and one namespace") }
    try report(of: job, on: nil, first: nodes(of: job, query), query, for: request.caller, &core, &effects)
  }

  static func node(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws {
    let query = StateQuery(request, core)
    guard let node = try? NodeID(query.decoded(as: UsageRequest.self).nodeID), query.state.node(node) != nil else {
      throw RequestError.coded(404, "host not found; give its whole ID")
    }
    try report(of: JobKey(id: ""), on: [node], first: [], query, for: request.caller, &core, &effects)
  }

  static func tasks(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws {
    let query = StateQuery(request, core)
    let given: UsageRequest = try query.decoded()
    var asked = UsageQuery()
    asked.job = try query.jobKey()
    var chosen: [NodeID]?
    if !given.nodeID.isEmpty {
      guard let node = try? NodeID(given.nodeID) else { throw RequestError.invalid("node_id must be a whole ID") }
      chosen = [node]
    } else if !given.jobID.isEmpty {
      chosen = Array(nodes(of: asked.job, query))
    }
    let caller = request.caller
    NodeCall.sampleTasks.survey(asked, of: chosen, &core, &effects) { server, survey, _ in
      respond(caller, &server.core) {
        var samples = TaskSamples()
        var shows = NamespaceCheck(query)
        let (parts, omissions) = survey.decoded()
        samples.omissions = omissions
        samples.tasks = parts.flatMap(\.content.tasks).filter { shows($0.namespace) }
          .sorted { ($0.namespace, $0.job, $0.allocation, $0.task) < ($1.namespace, $1.job, $1.allocation, $1.task) }
        return samples.packed
      }
    }
  }

  private static func nodes(of job: JobKey, _ query: StateQuery) -> Set<NodeID> {
    var nodes: Set<NodeID> = []
    query.state.forEachAllocation(of: job) { allocation in
      guard allocation.clientStatus == .running || allocation.clientStatus == .unknown, let node = allocation.nodeID
      else { return }
      nodes.insert(NodeID(node))
    }
    return nodes
  }

  private static func report(
    of job: JobKey, on nodes: [NodeID]?, first: Set<NodeID>, _ query: StateQuery, for caller: CallerID,
    _ core: inout ServerCore, _ effects: inout Effects
  ) throws {
    let given: UsageRequest = try query.decoded()
    let wanted: Period
    do throws(PeriodError) {
      wanted = try Period(since: given.since, until: given.until, now: query.now, length: .hours(24))
    } catch {
      throw RequestError.invalid(error.text())
    }
    let start = job.id.isEmpty ? 0 : try NamespaceRemains.historyStart(of: job.namespace, in: query.state)
    let own = part(of: wanted, from: start)
    let period = own ?? wanted
    var asked = UsageQuery()
    (asked.job, asked.period) = (job, period)
    let keptSince = (query.now.unixNanoseconds - Period.retention.nanoseconds) / 1_000_000
    let finish: Continuation<NodeSurvey<UsageAnswer<UsageReport>>> = { server, survey, _ in
      respond(caller, &server.core) {
        var report = UsageReport(covering: period)
        let (parts, omissions) = survey.decoded()
        report.omissions = omissions
        // A link to "7d" is a little older by the time that it is followed.
        if period.since < keptSince - 3_600_000 {
          let gone = Period(since: period.since, until: min(keptSince, period.until))
          report.omissions.append(Omission(.expired, "Usage is kept for seven days.", period: gone))
        }
        report.join(parts.map { ($0.nodeName, $0.content) })
        return report.packed
      }
    }
    let naming = TimelineService.namingDepartedNodes(of: job, since: period.since, finish)
    NodeCall.readUsage.survey(asked, of: own == nil ? [] : nodes, first: first, &core, &effects, then: naming)
  }

  /// The part of the period in which no step of a report begins before `start`; nil if there is none.
  static func part(of wanted: Period, from start: Int64) -> Period? {
    var period = Period(since: max(wanted.since, start), until: wanted.until)
    while period.since < period.until {
      let report = UsageReport(covering: period)
      if report.period.since >= start { return period }
      period.since = report.period.since + report.step
    }
    return nil
  }

  private static func respond(
    _ caller: CallerID, _ core: inout ServerCore, with make: @escaping @Sendable () -> [UInt8]
  ) {
    core.offLoop("usage", in: .replies, make) { server, reply, effects in
      server.core.respond(caller, &effects, encoded: reply)
    }
  }
}

extension NodeSurvey {
  /// The nodes' contents, and the omissions with one more for each content that cannot be read.
  fileprivate func decoded<Content>() -> (parts: [(nodeName: String, content: Content)], omissions: [Omission])
  where Reply == UsageAnswer<Content> {
    var omissions = omissions
    let parts = answers.compactMap { answer -> (String, Content)? in
      if let content = try? answer.reply.content.decoded() { return (answer.nodeName, content) }
      let text = "The answer of host \(answer.nodeName) cannot be read."
      omissions.append(Omission(.failed, text, nodeID: "\(answer.node)", nodeName: answer.nodeName))
      return nil
    }
    return (parts, omissions)
  }
}
