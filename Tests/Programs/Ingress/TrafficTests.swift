import IngressRecords
import Testing
import Workload

@testable import Ingress

@Suite struct TrafficTests {
  /// Two proxies that get the same requests for one job, each of which takes 62.5 ms.
  private struct Site {
    var now: Int64 = 60_000
    var machine = TrafficMachine(resuming: TrafficReport(), at: 60_000)
    var report = TrafficReport()
    var writes = 0
    var router = "web-label-1"
    var scheme = "http"
    var startedAt: Int64 = 1
    var counters = [200: 1000]

    init() { serve([:]) }

    var minutes: [TrafficReport.Minute] { report.entries.flatMap(\.minutes) }
    var requests: Int64 { minutes.map(\.requests).reduce(0, +) }
    var failure: TrafficReport.Failure? { report.entries.first?.failure }

    mutating func serve(_ requestsByStatus: [Int: Int], rounds: Int = 1) {
      for _ in 0..<rounds {
        now += TrafficMachine.intervalSeconds
        counters.merge(requestsByStatus, uniquingKeysWith: +)
        var text = "process_start_time_seconds \(startedAt)\n"
        for (status, count) in counters {
          let labels = #"code="\#(status)",method="GET",protocol="\#(scheme)",router="\#(router)@nomad",service="a""#
          let lines = [
            #"bucket{\#(labels),le="0.1"} \#(count)"#, "sum{\(labels)} \(Double(count) / 16)",
            "count{\(labels)} \(count)", "count{\(labels)} NaN", " 1",
          ]
          text += lines.map { "traefik_router_request_duration_seconds_\($0)\n" }.joined()
        }
        var metrics = ProxyMetrics()
        metrics.read(Array(text.utf8.prefix(99)))
        metrics.read(Array(text.utf8.dropFirst(99)))
        let next = machine.update(["a": metrics, "b": metrics], jobs: ["label": JobKey(id: "shop")], at: now)
        if let next, next != report { writes += 1 }
        report = next ?? report
      }
    }
  }

  @Test func `requests are summed over the proxies, written once a minute, and kept for an hour`() {
    var site = Site()
    site.serve([200: 99, 500: 1], rounds: 4 * 70)
    #expect(site.writes == 70 && site.minutes.count == 60 && site.failure == nil)
    let last = site.minutes[59]
    #expect([last.requests, last.errors, last.meanMilliseconds, last.p95Milliseconds] == [800, 8, 63, 98])
    #expect(TrafficReport(site.report.text) == site.report)
    site.serve([:], rounds: 4 * 62)
    #expect(site.minutes == [])
  }

  @Test func `no request counts twice after a restart or a change of the clock`() {
    var site = Site()
    site.startedAt += 2
    site.serve([200: 5])
    site.startedAt = site.now
    site.counters = [:]
    site.serve([200: 2000], rounds: 2)
    #expect(site.requests == 8010)
    site.machine = TrafficMachine(resuming: site.report, at: site.now)
    site.serve([:], rounds: 4)
    #expect(site.requests == 8010)
  }

  @Test func `the minutes in which the issuer or a proxy has ended are marked for an hour`() {
    var site = Site()
    site.serve([200: 1], rounds: 8)
    site.serve([500: 7])
    #expect(site.report.partialMinutes == [])
    site.machine = TrafficMachine(resuming: site.report, at: site.now)
    site.serve([:], rounds: 10)
    #expect(site.minutes.allSatisfy { $0.errors == 0 } && site.report.partialMinutes == [60_060, 60_120])
    site.startedAt = site.now
    site.serve([:], rounds: 4)
    _ = site.machine.update([:], jobs: [:], at: site.now)
    site.serve([:], rounds: 4)
    #expect(site.report.partialMinutes.suffix(2) == [60_300, 60_360] && TrafficReport(site.report.text) == site.report)
    site.serve([:], rounds: 4 * 61)
    #expect(site.report.partialMinutes == [])
  }

  @Test func `a WebSocket has no latency`() {
    var site = Site()
    site.scheme = "websocket"
    site.serve([0: 1], rounds: 3)
    #expect(site.minutes.map { [$0.requests, $0.p95Milliseconds] } == [[6, 0]])
  }

  @Test(arguments: [([404: 500, 499: 50, 501: 50], 20), ([500: 1], 4), ([502: 900], 2), ([200: 96, 500: 4], 20)])
  func `scanners, a few errors, one burst and a small share are no failure`(requests: [Int: Int], rounds: Int) {
    var site = Site()
    site.serve(requests, rounds: rounds)
    #expect(site.failure == nil)
  }

  @Test func `an outage counts as errors, but is no failure`() {
    var site = Site()
    site.router = ProxyCatalog.outagePrefix + "web-label"
    site.serve([503: 500], rounds: 3)
    #expect(site.minutes.map(\.errors) == [3000] && site.failure == nil)
  }

  @Test(arguments: [([200: 20], 3), ([:], 20)])
  func `a failure outlasts the issuer, and ends with the errors`(requests: [Int: Int], rounds: Int) {
    var site = Site()
    site.serve([200: 10, 500: 9, 502: 1], rounds: 3)
    #expect(site.failure.map { [$0.requests, $0.errors, $0.status] } == [120, 60, 500])
    site.machine = TrafficMachine(resuming: site.report, at: site.now)
    site.serve([:], rounds: 4)
    #expect(site.failure != nil)
    site.serve(requests, rounds: rounds)
    #expect(site.failure == nil)
  }

  @Test func `a namespace with many jobs neither enlarges the report nor displaces another`() throws {
    var jobs = ["shop": JobKey(namespace: "team", id: "shop")]
    for number in 0..<1000 { jobs["\(number)"] = JobKey(id: "job\(number)") }
    var machine = TrafficMachine(resuming: TrafficReport(), at: 0)
    let written = machine.update(["a": nil], jobs: jobs, at: 60)
    let report = try #require(written)
    #expect(report.isPartial && report.text.utf8.count < TrafficReport.bytesMax + 100)
    #expect(report.entries.contains { $0.job == "shop" })
  }

  @Test func `the series of a proxy are limited`() {
    var metrics = ProxyMetrics()
    for number in 0...ProxyMetrics.seriesMax {
      metrics.read(Array("traefik_router_request_duration_seconds_count{code=\"\(number)\"} 1\n".utf8))
    }
    #expect(metrics.isTruncated && metrics.counts.count == ProxyMetrics.seriesMax)
  }
}
