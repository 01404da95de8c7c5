import ACL
import Base
import History
import Patterns
import State
import Wire
import Workload

/// `Nomadd.SearchLogs`. Only the nodes know which past allocations they have logs of, so all are asked.
enum LogSearches {
  /// A pattern's size multiplies the worst time for each byte.
  private static let patternBytesMax = 1024
  private static let patternSizeMax = 3000
  /// What all nodes together may send for one page.
  private static let linesTotal = 50_000
  private static let bytesTotal = 16 << 20

  static func begin(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws {
    let query = StateQuery(request, core)
    var own = try search(for: query.decoded(), in: query.namespace, at: query.now)
    let start = LogPlace(time: try NamespaceRemains.historyStart(of: query.namespace, in: query.state) * 1000)
    own.from = max(own.from, start)
    own.to = max(own.to, start)
    let search = own
    var nodeCount = 0
    query.state.forEachNode { _ in nodeCount += 1 }
    let shares = min(max(1, nodeCount), SurveyLimits.nodesMax)
    var share = search
    share.linesMax = min(search.linesMax, linesTotal / shares)
    share.bytesMax = min(search.bytesMax, bytesTotal / shares)
    let (caller, began) = (request.caller, query.now.unixNanoseconds / 1000)
    let finish: Continuation<NodeSurvey<LogPage>> = { server, all, _ in
      var relevant = all
      relevant.omissions.removeAll { wasIdle($0.nodeID, during: search, server.core) }
      let survey = relevant
      server.core.offLoop("logs", in: .replies) {
        var page = LogPage(merging: survey.answers.map(\.reply), for: search)
        page.omissions = omissions(of: survey)
        page.searchedAt = began
        return page
      } then: { (server, page: LogPage, effects) in
        server.core.respond(caller, &effects, with: page)
      }
    }
    let naming = TimelineService.namingDepartedNodes(of: search.job, since: search.from.time / 1000, finish)
    NodeCall.searchLogs.survey(share, &core, &effects, then: naming)
  }

  /// Checks the request. `namespace` is the one in which the caller's rights were checked.
  static func search(for asked: LogQuery, in namespace: String, at now: WallTime) throws(RequestError) -> LogSearch {
    var search = asked.search
    search.job.namespace = namespace
    search.bytesMax = LogSearch().bytesMax
    guard namespace != "*" else { throw .invalid("logs are searched in one namespace at a time; name it") }
    guard !search.job.id.isEmpty || !search.allocation.isEmpty else { throw .invalid("name a job or an instance") }
    guard
      [search.job.id, search.group, search.task, search.allocation, asked.token].allSatisfy({ $0.utf8.count < 2048 })
    else { throw .invalid("a name or the next_token is too long") }
    guard ["", "stdout", "stderr"].contains(search.stream) else { throw .invalid("type must be stdout or stderr") }
    guard (1...LogSearch.linesLimit).contains(search.linesMax) else {
      throw .invalid("per_page must be between 1 and \(LogSearch.linesLimit)")
    }
    try check(pattern: search.pattern)
    let period: Period
    do throws(PeriodError) {
      period = try Period(since: asked.since.isEmpty ? "0" : asked.since, until: asked.until, now: now)
    } catch {
      throw .invalid(error.text())
    }
    search.from = LogPlace(time: period.since * 1000)
    // The clock of a node may be ahead, and its newest lines are wanted too.
    search.to = LogPlace(time: asked.until.isEmpty ? Period.latest * 1000 : period.until * 1000)
    guard !asked.token.isEmpty else { return search }
    guard let position = LogPlace(token: asked.token) else { throw .invalid("next_token is not from a search") }
    if search.isBackward { search.to = min(search.to, position) } else { search.from = max(search.from, position) }
    return search
  }

  private static func check(pattern: String) throws(RequestError) {
    let tooLarge = RequestError.invalid("the pattern is too large; simplify it")
    guard pattern.utf8.count <= patternBytesMax, Pattern.unicodeClassCount(in: pattern) <= 4 else { throw tooLarge }
    guard !pattern.utf8.contains(where: { $0 == 0 || $0 == UInt8(ascii: "\n") }) else {
      throw .invalid("a pattern matches within one line; write a|b for either of two")
    }
    let size: Int
    do throws(PatternError) { size = try Pattern(pattern, memoryMax: 256 << 10).size } catch {
      throw error.isTooLarge ? tooLarge : .invalid("\(error); put \\ before a character to find it as it is")
    }
    guard size <= patternSizeMax else { throw tooLarge }
  }

  /// Whether the node is down, and is known to have run no instance of the job in the period. The servers keep ended
  /// allocations for an hour, and collect the older ones first.
  private static func wasIdle(_ id: String, during search: LogSearch, _ core: ServerCore) -> Bool {
    let state = core.replica.state
    guard let node = try? NodeID(id), state.status(ofNode: node) == Node.down, !search.job.id.isEmpty else {
      return false
    }
    let since = WallTime(unixNanoseconds: 0) + .milliseconds(search.from.time / 1000)
    let own = state.allocations(on: node).filter { $0.jobKey == search.job || $0.job?.parentKey == search.job }
    guard !own.isEmpty || core.now.wall - since < .hours(1) else { return false }
    return own.allSatisfy { [.complete, .failed].contains($0.clientStatus) && $0.modifyTime < since }
  }

  private static func omissions(of survey: NodeSurvey<LogPage>) -> [Omission] {
    var all = survey.omissions
    for index in all.indices {
      switch all[index].cause {
      case .unsupported: all[index].text += " 'nomad logs' without options shows its present instances."
      case .down, .silent: all[index].text += " Search again when it is back."
      case .failed, .expired, .limit: break
      }
    }
    let gaps = survey.answers.flatMap { answer in
      answer.reply.omissions.map {
        Omission(
          $0.cause, "On host \(answer.nodeName), \($0.text)", nodeID: "\(answer.node)", nodeName: answer.nodeName,
          period: $0.period)
      }
    }
    let named = 4 * SurveyLimits.namedMax
    guard gaps.count > named else { return all + gaps }
    let cause = gaps.dropFirst(named).contains { $0.cause == .failed } ? Omission.Cause.failed : .expired
    let text = "The logs have \(gaps.count - named) more gaps. Select a task or a shorter period to see them."
    return all + gaps.prefix(named) + [Omission(cause, text)]
  }
}
