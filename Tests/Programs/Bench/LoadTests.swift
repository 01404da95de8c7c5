import Base
import Flags
import HTTP
import Testing

@testable import nomad_bench

@Suite struct LoadTests {
  private let log = StageLog(from: .start, for: .seconds(10))

  private func at(_ millis: Int64) -> Instant { .start + .milliseconds(millis) }

  private func plan(_ line: String) throws -> LoadPlan {
    try LoadPlan(
      Flags(LoadCommand.separatingValues(line.split(separator: " ").map(String.init)), of: LoadCommand.command))
  }

  private func judged(_ line: String = "", clients: Int = 100, nodesDown: Int = 0) throws -> StageReport {
    var stage = StageReport()
    stage.clients = clients
    stage.nodesDown = nodesDown
    log.summarize(into: &stage, at: at(10_000))
    stage.judge(by: try plan(line))
    return stage
  }

  @Test func `a ramp raises the rate with the fleet, and ends at its largest size`() throws {
    let ramp = try plan("-t4 -c100 -R50 -up-to 300 -mix 3:1:0")
    #expect(ramp.sizes == [100, 150, 225, 300])
    #expect([.read, .dispatch, .deploy].map { ramp.rate(of: $0, at: 200) } == [75, 25, 0])
    for line in ["-mix 0:0:0", "-mix 1:x:1", "-mix 1:1", "-d 0s", "-up-to 5"] {
      #expect(throws: FlagError.self) { try plan(line) }
    }
  }

  @Test func `a stage fails if it is empty or slow, or has lost a node or a request`() throws {
    #expect(try !judged().hasPassed)
    log.begin(.read, due: at(100))?.succeed(at: at(600))
    #expect(try judged().hasPassed)
    #expect(try judged("-limit 400ms").problems == [#"the p99 of "read" was 500 ms, above the limit of 400 ms"#])
    #expect(try judged(nodesDown: 2).problems == ["the servers marked 2 nodes down"])
    _ = log.begin(.deploy, due: at(200))
    #expect(try judged().problems == ["1 request failed (deploy: no answer)"])
  }

  @Test func `a change counts until the last client has it, and has a limit of its own`() throws {
    log.begin(.read, due: at(0))?.succeed(at: at(10))
    var progress = CatalogProgress(clients: 2, at: 5)
    progress.expect(8, for: try #require(log.begin(.spread, due: at(1000))), at: at(1010))
    progress.moveClient(from: 5, to: 9, at: at(1020))
    progress.moveClient(from: 5, to: 7, at: at(1030))
    #expect(try judged().problems == ["1 request failed (change to all clients: no answer)"])
    progress.moveClient(from: 7, to: 9, at: at(3000))
    progress.expect(9, for: try #require(log.begin(.spread, due: at(2990))), at: at(3010))
    #expect(try judged().hasPassed)
    #expect(try judged("-change-limit 1s").problems[0].hasPrefix("changes took 2 s to reach all clients"))
  }

  @Test func `the tool takes the blame when it was late itself`() throws {
    log.begin(.read, due: at(0))?.succeed(at: at(2000))
    #expect(try judged().problems.count == 1)
    log.lag.add(.milliseconds(1900))
    #expect(try judged().problems[0].hasPrefix("the tool itself gave way"))
  }

  @Test func `a leader's death is one outage, which is judged by its gap`() throws {
    log.leaderAnswers = [950, 1000, 4000, 5000, 6000, 8000, 9900].map(at)
    log.addOutage("a stopped answering", during: at(900)...at(2000))
    log.addOutage("b became the leader", during: at(1000)...at(4500))
    log.prolongOutage(at: at(4400), until: at(5500))
    log.prolongOutage(at: at(7000), until: at(9000))
    log.begin(.heartbeat, due: at(1050))?.succeed(at: at(4000))
    #expect(try !judged().hasPassed)
    log.begin(.heartbeat, due: at(7990))?.succeed(at: at(8000))
    let stage = try judged()
    #expect(stage.hasPassed && stage.worstMillis == 10)
    #expect(stage.outages.map { [$0.gapMillis, $0.longestWaitMillis, $0.toSecond] } == [[3000, 2950, 5.5]])
    #expect(try !judged("-gap-limit 2s").hasPassed && !judged("-ramp").hasPassed)
  }

  @Test func `a ramp's report names what gave way, survives JSON, and is escaped on the page`() throws {
    log.begin(.read, due: at(0))?.succeed(at: at(500))
    log.addOutage("b became the leader", during: at(5000)...at(6000))
    var report = LoadReport()
    report.label = "<script>"
    report.stages = try [judged(), judged(clients: 1500, nodesDown: 1)]
    report.stages[0].servers = [.init(name: "a", cores: 0.5, residentBytes: 1e8)]
    report.conclude(wasInterrupted: false)
    #expect(report.verdict.hasSuffix("had 100 clients. With 1,500, the servers marked 1 node down."))
    #expect(try LoadReport(JSONValue(parsing: Array(report.json.utf8))) == report)
    #expect(!ReportPage([report, report]).html.contains("<script"))
    report.conclude(wasInterrupted: true)
    #expect(!report.hasPassed)
  }

  @Test func `a name alone does not make anything the tool's`() throws {
    let name: JSONValue = "nomad-bench-1"
    #expect(RunScope(owning: ["Name": name]) == nil)
    #expect(RunScope(owning: ["Name": "default", "Meta": ["nomad-bench": "default"]]) == nil)
    let scope = try #require(RunScope(owning: ["Name": name, "Meta": ["nomad-bench": name]]))
    #expect(scope.owns(node: ["Name": "nomad-bench-1-0", "Datacenter": name, "NodeClass": "nomad-bench"]))
    #expect(!scope.owns(node: ["Name": "nomad-bench-1-0", "Datacenter": name, "NodePool": name]))
    #expect(scope.owns(job: ["ID": "nomad-bench-1-0", "Namespace": name, "Datacenters": [name]]))
    #expect(!scope.owns(job: ["ID": "nomad-bench-1-0", "Namespace": name, "Datacenters": ["*"]]))
  }
}
