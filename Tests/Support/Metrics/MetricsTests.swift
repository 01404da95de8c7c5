import Base
import Metrics
import Testing

@Suite struct MetricsTests {
  @Test func `a series keeps its total and the last finished interval`() {
    var series = Series()
    for second: Int64 in [1, 2, 11] { series.add(at: .start + .seconds(second)) }
    let seconds: [Int64] = [12, 25, 35]
    #expect(seconds.map { series.last(at: .start + .seconds($0)).count } == [2, 1, 0])
    #expect(series.sum == 3)
  }

  @Test func `a sample has a mean and a deviation`() {
    var summary = Summary()
    for value in [2.0, 4, 4, 4, 5, 5, 7, 9, .nan, .infinity] { summary.add(value) }
    #expect(summary.count == 8 && summary.sum == 40 && summary.mean == 5)
    #expect(summary.minimum == 2 && summary.maximum == 9)
    #expect((summary.standardDeviation - (32.0 / 7).squareRoot()).magnitude < 1e-12)
    #expect(Summary().standardDeviation == 0)
  }

  @Test func `Prometheus text is sorted and escaped`() {
    var metrics = Metrics(at: .start + .minutes(2))
    var times = Series()
    times.record(.seconds(1), at: .start)
    times.record(.milliseconds(3), at: metrics.now)
    times.record(.microseconds(500), at: metrics.now)
    metrics.gauge("nomad.serf.members", 2.5, [("status", "al\"ive\n"), ("host", "a")])
    metrics.sample("nomad.raft.commitTime", times)
    #expect(
      metrics.prometheusText() == """
        # HELP nomad_raft_commitTime nomad_raft_commitTime
        # TYPE nomad_raft_commitTime summary
        nomad_raft_commitTime{quantile="0.5"} 0.5
        nomad_raft_commitTime{quantile="0.9"} 3
        nomad_raft_commitTime{quantile="0.99"} 3
        nomad_raft_commitTime_sum 1003.5
        nomad_raft_commitTime_count 3
        # HELP nomad_serf_members nomad_serf_members
        # TYPE nomad_serf_members gauge
        nomad_serf_members{host="a",status="al\\"ive\\n"} 2.5

        """)
  }

  @Test func `the longest prefix wins`() {
    var metrics = Metrics(at: .start)
    for name in ["nomad.raft.apply", "nomad.raft.peers", "nomad.serf.members"] { metrics.gauge(name, 1) }
    metrics.filter(by: ["+nomad.raft.apply", "-nomad.raft"], keepingOthers: true)
    #expect(metrics.entries.map(\.name) == ["nomad.raft.apply", "nomad.serf.members"])
  }
}
