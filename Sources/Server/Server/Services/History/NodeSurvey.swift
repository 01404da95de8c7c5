import Base
import History
import State
import Synchronization
import Wire
import Workload

/// What the nodes have answered to one question about their history.
struct NodeSurvey<Reply: Sendable>: Sendable {
  struct Answer: Sendable {
    let node: NodeID
    let nodeName: String
    let reply: Reply
  }

  /// In the order of the nodes' names, as are the omissions.
  var answers: [Answer] = []
  /// One for each node without an answer. Beyond `SurveyLimits.namedMax` of one cause, one more counts the rest.
  var omissions: [Omission] = []
}

enum SurveyLimits {
  /// The calls of one survey that are under way at a time.
  static let callsMax = 32
  static let nodesMax = 512
  static let namedMax = 8
  /// What the way to a node and back may add to a call's patience.
  static let transit = Interval.seconds(2)
}

extension NodeCall {
  /// Sends `request` to `nodes`, or to all nodes, from any server. The method must have checked its caller's rights,
  /// because nodes trust servers. Of a node, the result reveals only the ID and the name, as an allocation does.
  ///
  /// `finish` runs exactly once, never before this method returns, and within about twice `patience` plus four seconds.
  /// `known` are nodes that surely matter, such as those of a job's allocations: they are asked first, and so also in a
  /// cluster of more than `SurveyLimits.nodesMax`.
  func survey(
    _ request: Request, of nodes: [NodeID]? = nil, first known: Set<NodeID> = [], _ core: inout ServerCore,
    _ effects: inout Effects, then finish: @escaping Continuation<NodeSurvey<Reply>>
  ) {
    var progress = SurveyRun<Request, Reply>.Progress()
    var others: [SurveyedNode] = []
    func consider(_ node: Node) {
      let target = SurveyedNode(id: node.id, name: node.name)
      if node.attribute(NodeAttribute.keepsHistory.name) == nil {
        progress.result.omissions.append(target.omission(.unsupported, "runs Nomad, which keeps no history"))
      } else if node.status == Node.down, node.eligibility == Node.ineligible,
        (try? node.lastDrain.decoded())?.status == "complete"
      {
        progress.result.omissions.append(target.omission(.expired, "was drained and has left, with its history"))
      } else if node.status == Node.down || node.status == Node.disconnected {
        progress.result.omissions.append(target.omission(.down, "is down, so its history is missing"))
      } else if known.contains(node.id) {
        progress.waiting.append(target)
      } else {
        others.append(target)
      }
    }
    if let nodes {
      for id in Set(nodes).sorted() {
        if let node = core.replica.state.node(id) {
          consider(node)
        } else {
          let gone = SurveyedNode(id: id, name: String("\(id)".prefix(8)))
          progress.result.omissions.append(gone.omission(.down, "has left the cluster, so its history is missing"))
        }
      }
    } else {
      core.replica.state.forEachNode(consider)
    }
    progress.waiting += others
    let run = SurveyRun(self, request, progress, lastCall: core.now.instant + patience, finish)
    guard progress.waiting.isEmpty else { return run.callMore(&core, &effects) }
    // The empty piece of work only postpones the result to a later turn.
    core.offLoop("survey", in: .replies, { run.result }, then: finish)
  }
}

private struct SurveyedNode: Sendable {
  let id: NodeID
  let name: String

  func omission(_ cause: Omission.Cause, _ predicate: String) -> Omission {
    Omission(cause, "Host \(name) \(predicate).", nodeID: "\(id)", nodeName: name)
  }
}

/// A survey that is under way. Only its calls' continuations hold it; the lock is there because they are `Sendable`.
private final class SurveyRun<Request: NodeCallRequest, Reply: Record & Sendable>: Sendable {
  struct Progress: Sendable {
    var waiting: ArraySlice<SurveyedNode> = []
    var begun = 0
    var open = 0
    var result = NodeSurvey<Reply>()
  }

  private let call: NodeCall<Request, Reply>
  private let request: Request
  private let progress: Mutex<Progress>
  /// No call begins after this, so that silent nodes do not add up.
  private let lastCall: Instant
  private let finish: Continuation<NodeSurvey<Reply>>

  init(
    _ call: NodeCall<Request, Reply>, _ request: Request, _ progress: Progress, lastCall: Instant,
    _ finish: @escaping Continuation<NodeSurvey<Reply>>
  ) {
    self.call = call
    self.request = request
    self.progress = Mutex(progress)
    self.lastCall = lastCall
    self.finish = finish
  }

  func callMore(_ core: inout ServerCore, _ effects: inout Effects) {
    while core.now.instant <= lastCall, let node = takeNext() {
      call.send(request, to: node.id, within: call.patience + SurveyLimits.transit, &core, &effects) {
        server, answer, effects in
        self.record(answer, of: node)
        self.callMore(&server.core, &effects)
        if self.progress.withLock({ $0.open == 0 }) { self.finish(&server, self.result, &effects) }
      }
    }
  }

  private func takeNext() -> SurveyedNode? {
    progress.withLock { progress in
      guard progress.open < SurveyLimits.callsMax, progress.begun < SurveyLimits.nodesMax,
        let node = progress.waiting.popFirst()
      else { return nil }
      progress.open += 1
      progress.begun += 1
      return node
    }
  }

  private func record(_ answer: Result<Reply, NodeFailure>, of node: SurveyedNode) {
    progress.withLock { progress in
      progress.open -= 1
      let omission: Omission
      switch answer {
      case .success(let reply):
        return progress.result.answers.append(.init(node: node.id, nodeName: node.name, reply: reply))
      case .failure(.notConnected): omission = node.omission(.down, "is not connected, so its history is missing")
      case .failure(.silent): omission = node.omission(.silent, "has not answered in time, so its history is missing")
      case .failure(.refused(let text)):
        omission = node.omission(.failed, "could not read its history: \(text.prefix(300))")
      }
      progress.result.omissions.append(omission)
    }
  }

  var result: NodeSurvey<Reply> {
    let progress = progress.withLock { $0 }
    var result = NodeSurvey<Reply>()
    result.answers = progress.result.answers.sorted { ($0.nodeName, $0.node) < ($1.nodeName, $1.node) }
    var counts: [Omission.Cause: Int] = [:]
    for omission in progress.result.omissions.sorted(by: { ($0.nodeName, $0.nodeID) < ($1.nodeName, $1.nodeID) }) {
      counts[omission.cause, default: 0] += 1
      if counts[omission.cause, default: 0] <= SurveyLimits.namedMax { result.omissions.append(omission) }
    }
    for (cause, count) in counts.sorted(by: { $0.key.rawValue < $1.key.rawValue }) where count > SurveyLimits.namedMax {
      let text = "The history of \(count - SurveyLimits.namedMax) more hosts is missing (\(cause.rawValue))."
      result.omissions.append(Omission(cause, text))
    }
    if !progress.waiting.isEmpty {
      let text = "\(progress.waiting.count) hosts were not asked, because one request may ask only so many."
      result.omissions.append(Omission(.limit, text))
    }
    return result
  }
}

extension TimelineService {
  /// Wraps `finish`, so that its survey also names the nodes that the servers have forgotten, and that were still there
  /// at `time`, in Unix milliseconds. Only the timeline knows of them, and not whether the job ran there quietly.
  static func namingDepartedNodes<Reply>(
    of job: JobKey, since time: Int64, _ finish: @escaping Continuation<NodeSurvey<Reply>>
  ) -> Continuation<NodeSurvey<Reply>> {
    { server, survey, effects in
      guard server.core.configuration.timelineStore != nil, !job.id.isEmpty else {
        return finish(&server, survey, &effects)
      }
      var ofNodes = TimelineQuery()
      ofNodes.until = server.core.now.wall.unixMilliseconds
      ofNodes.since = max(time, ofNodes.until - Period.retention.nanoseconds / 1_000_000)
      ofNodes.scopes = [TimelineEntry.Scope.nodes]
      // A node that is purged while it runs has no entry of its own.
      var ofJob = ofNodes
      ofJob.jobID = job.id
      ofJob.scopes = [TimelineEntry.Scope.jobs(in: job.namespace)]
      let exists = server.core.replica.state.job(job) != nil
      server.timeline.withStore(&server.core) { [ofJob, ofNodes] (store: any TimelineStore) -> [String: String] in
        // A timeline that cannot be read must not keep the nodes' answers from their reader.
        func entries(_ query: TimelineQuery) -> [TimelineEntry] { (try? store.read(query).get().entries) ?? [] }
        let own = entries(ofJob).filter { $0.jobID == job.id }
        // A name that no job has had must not look like a job whose history is lost.
        guard exists || !own.isEmpty else { return [:] }
        var names: [String: String] = [:]
        for id in own.flatMap({ [$0.nodeID, $0.formerNodeID] }) { names[id] = String(id.prefix(8)) }
        for entry in entries(ofNodes) where entry.kind == .node { names[entry.nodeID] = entry.subject }
        return names
      } then: { server, names, effects in
        let state = server.core.replica.state
        let departed = (names ?? [:]).sorted { $0.key < $1.key }.compactMap { id, name in
          (try? NodeID(id)).flatMap { state.node($0) == nil ? SurveyedNode(id: $0, name: name) : nil }
        }
        var survey = survey
        survey.omissions += departed.prefix(SurveyLimits.namedMax).map {
          $0.omission(.expired, "has left the cluster, so what it kept of this job is missing")
        }
        if departed.count > SurveyLimits.namedMax {
          let more = departed.count - SurveyLimits.namedMax
          survey.omissions.append(Omission(.expired, "\(more) more hosts have left the cluster with their history."))
        }
        finish(&server, survey, &effects)
      }
    }
  }
}
