import API
import Base
import Gossip
import HTTP
import Metrics
import Region
import Server

/// Agent metrics and the quorum report.
extension AgentMachine {
  var quorumReport: APIAnswer {
    guard let report = server?.region.quorumReport else {
      return .failure(APIFailure("server not enabled", status: 501))
    }
    return .json([
      "Summary": .string(report.summary), "Explanation": .string(report.remedy), "Leader": .string(report.leader),
      "Term": .integer(Int64(clamping: report.term)), "Expected": .integer(Int64(report.expected)),
      "Present": .integer(Int64(report.present)), "Voters": .integer(Int64(report.voters)),
      "Needed": .integer(Int64(report.needed)),
      "Servers": .array(
        report.servers.map {
          [
            "Name": .string($0.name), "ID": .string($0.id), "Address": .string($0.address),
            "Status": .string($0.status),
            "Voter": .bool($0.isVoter), "Expect": .integer(Int64($0.expect)), "Note": .string($0.note),
          ]
        }),
    ])
  }

  /// The agent's gauges. Those that Nomad also has use Nomad's names.
  private var gauges: [(name: String, value: Int)] {
    var gauges = [("runtime.uptime_seconds", Int((now.instant - startedAt).seconds))]
    if let server {
      let members = server.region.membership.members
      gauges += [
        ("serf.members", members.count), ("serf.members_failed", members.count { $0.status == .failed }),
        ("raft.commit_index", Int(clamping: server.region.raft.commitIndex.value)),
        ("raft.appliedIndex", Int(clamping: server.appliedIndex.value)),
        ("raft.lastIndex", Int(clamping: server.region.raft.lastLogIndex.value)),
        ("raft.term", Int(clamping: server.region.raft.term.value)),
        ("raft.leader", server.region.raft.role == .leader ? 1 : 0),
        ("raft.leader_known", server.region.raft.leader == nil ? 0 : 1),
        ("raft.voters", server.region.raft.configuration.voterCount), ("nodes", server.state.nodeCount),
        ("nomad.heartbeat.active", server.watchedNodeCount), ("rpc.connections", server.connectionCount),
      ]
      gauges += Metrics.gossipGauges(server.region.membership.gossip)
      if server.region.raft.role == .leader {
        let health = server.region.autopilotSummary
        gauges += [
          ("nomad.autopilot.healthy", health.isHealthy ? 1 : 0),
          ("nomad.autopilot.failure_tolerance", health.failureTolerance),
        ]
      }
    }
    if let client {
      gauges += [
        ("client.registered", client.status.isRegistered ? 1 : 0),
        ("client.known_servers", client.status.servers.count),
      ]
    }
    gauges.append(("http.connections", http.connectionCount))
    return gauges + expiryGauges + auditGauges
  }

  /// Reports that this turn's output has been sent, which stops the latency timers of the calls that it answers.
  public mutating func outputSent(at now: @autoclosure () -> Instant) { server?.outputSent(at: now()) }

  mutating func requestMetrics(_ call: LocalCallID, isPrometheus: Bool) {
    let json: ScrapeQueue.Format = exchanges.pendingCall(call)?.context.isPretty == true ? .prettyJSON : .json
    scrapes.add(call, isPrometheus ? .prometheus : json) { [exchanges] in exchanges.request(awaiting: $0) != nil }
    measureIfDue()
  }

  mutating func measureIfDue() {
    guard let due = scrapes.beginMeasurement(at: now.instant) else { return }
    let query = MetricsQuery(
      scrapes: due, host: settings.metrics.publishesHost ? client?.metrics.nodeLabels : nil,
      tasks: settings.metrics.publishesTasks ? client?.metrics.runningTasks ?? [] : [])
    events.append(.metricsWanted(query))
  }

  /// The answer to `.metricsWanted`: what the I/O layer has measured.
  public mutating func answerMetrics(_ query: MetricsQuery, _ measured: Metrics? = nil, at now: Moment) {
    self.now = now
    let options = settings.metrics
    var metrics = Metrics(at: now.instant)
    metrics.entries = measured?.entries ?? []
    for gauge in gauges { metrics.gauge("nomad." + gauge.name, gauge.value) }
    let addSlowServerMetrics = server?.report(into: &metrics, withDispatchedJobs: options.publishesDispatchedJobs)
    client?.metrics.report(into: &metrics, withTaskResources: options.publishesTasks)
    let work = LongWork.metrics { [all = metrics, wall = now.wall] in
      var metrics = all
      addSlowServerMetrics?(&metrics)
      metrics.filter(by: options.prefixFilter, keepingOthers: options.filterDefault)
      metrics.add(options.labels, toNamesWithPrefix: "nomad.")
      return ScrapeQueue.Format.allCases.flatMap { format -> [(LocalCallID, APIAnswer)] in
        let calls = query.scrapes.filter { $0.format == format }.map(\.call)
        guard !calls.isEmpty else { return [] }
        let answer = Metrics.answer(with: metrics, as: format, at: wall)
        return calls.map { ($0, answer) }
      }
    }
    events.append(.work(work))
  }
}

extension Metrics {
  fileprivate static func answer(with metrics: Metrics, as format: ScrapeQueue.Format, at now: WallTime) -> APIAnswer {
    format == .prometheus
      ? .text(Array(metrics.prometheusText().utf8), contentType: "text/plain; version=0.0.4; charset=utf-8")
      : .text(metrics.json(at: now, pretty: format == .prettyJSON), contentType: "application/json")
  }

  /// Gossip health. Counters are cumulative since agent startup.
  fileprivate static func gossipGauges(_ gossip: GossipMachine) -> [(name: String, value: Int)] {
    let statistics = gossip.statistics
    func count(_ value: UInt64) -> Int { Int(clamping: value) }
    let numbers = [
      ("queue_depth", gossip.queueDepth), ("health_score", gossip.awareness), ("suspects", gossip.suspectCount),
      ("udp_blocked", gossip.datagramBlockedNames.count),
      ("probe_rtt_us", Int(statistics.lastRoundTrip.nanoseconds / 1000)),
      ("probe_rtt_mean_us", Int(statistics.roundTripSum.nanoseconds / 1000) / max(1, count(statistics.roundTrips))),
      ("probes_succeeded", count(statistics.probesSucceeded)), ("probes_failed", count(statistics.probesFailed)),
      ("suspicions", count(statistics.suspicions)), ("refutations", count(statistics.refutations)),
      ("packets_received", count(statistics.packetsReceived)), ("packets_sent", count(statistics.packetsSent)),
    ]
    let drops = DropCause.allCases.map { ("dropped.\($0)", count(statistics[$0])) }
    return (numbers + drops).map { (name: "memberlist.\($0.0)", value: $0.1) }
  }
}
