import Audit
import Base
import Diagnostics
import JSON
import Scheduler
import State
import Testing
import Wire
import Workload

@testable import Server

/// The test plays the clients `host1`, `host2` and so on. `Tests/Clusters/forming/reboot.py` has real ones.
@Suite final class RebootTests {
  private let server: LoneServer
  private var hosts: Set<Int> = []
  /// Hosts that neither report nor send heartbeats.
  private var silent: Set<Int> = []
  private var boots: [Int: Int] = [:]
  /// What clients find out about the allocations that they start from now on.
  private var areHealthy = true

  init() throws { server = try .withACLs() }

  private func id(_ host: Int) -> String { "0000000\(host)-2222-4333-8444-555555555555" }
  private func node(_ host: Int) throws -> Node { try #require(server.state.node(NodeID(id(host)))) }
  private var run: RebootRun { get throws { try #require(try OwnTables.reboot.row(in: server.state)) } }

  private func boot(_ host: Int, _ more: JSONObject = [RebootAbility.attribute: "systemd"], memory: JSONValue = 4000)
    throws
  {
    hosts.insert(host)
    silent.remove(host)
    boots[host, default: 0] += 1
    var attributes: JSONObject = ["kernel.name": "linux", "nomad.version": "2.0.5"]
    attributes[NodeIDTaken.bootAttribute] = .string("boot \(boots[host, default: 0])")
    for member in more.members { attributes[member.name] = member.value }
    let node: JSONValue = [
      "ID": .string(id(host)), "SecretID": .string("9" + id(host).dropFirst()), "Name": .string("host\(host)"),
      "Datacenter": "dc1", "Status": "ready", "Attributes": .object(attributes),
      "NodeResources": ["Cpu": ["CpuShares": 4000], "Memory": ["MemoryMB": memory], "Disk": ["DiskMB": 10000]],
      "Drivers": ["raw_exec": ["Detected": true, "Healthy": true]],
      "HostVolumes": ["data": ["Name": "data", "Path": "/data"]],
    ]
    try send(.nodeRegister, ["Node": node], from: host)
  }

  private func send(_ method: RPCMethod, _ fields: JSONObject, from host: Int) throws {
    var fields = fields
    fields["AuthToken"] = .string("9" + id(host).dropFirst())
    let call = server.send(method, fields)
    server.pass(.milliseconds(1))
    _ = try server.answer(to: call)
  }

  /// Starts and stops what the servers ask for. `restarting` also reports the running allocations as just started.
  private func report(_ host: Int, restarting: Bool = false) throws {
    let reports: [AllocationReport] = server.state.allocations(on: try NodeID(id(host))).compactMap { allocation in
      let stops = allocation.desiredStatus != .run
      guard !allocation.clientStatus.hasEnded, stops || restarting || allocation.clientStatus == .pending else {
        return nil
      }
      var task = TaskState()
      task.state = stops ? .dead : .running
      task.startedAt = GoTime(server.now.wall)
      var report = AllocationReport(id: allocation.id, nodeID: id(host))
      report.status = stops ? .complete : .running
      report.tasks = ["t": task]
      report.health = AllocationHealth()
      report.health?.isHealthy = areHealthy
      return report
    }
    guard !reports.isEmpty else { return }
    var body = EncodedFields("Alloc", reports)
    body.append("Region", "global")
    body.append("AuthToken", "9" + String(id(host).dropFirst()))
    _ = try server.answer(to: server.send(.nodeUpdateAllocation, body: body.packed))
  }

  private func pass(seconds: Int, check: () -> Void = {}) throws {
    for _ in 0..<seconds {
      server.pass(.seconds(1))
      check()
      for host in hosts.subtracting(silent).sorted() {
        try send(.nodeUpdateStatus, ["NodeID": .string(id(host)), "Status": "ready"], from: host)
        try report(host)
      }
    }
  }

  private func start(_ job: String, type: JSONValue = "service", group: JSONObject = ["Count": 2]) throws {
    _ = try server.call(.jobRegister, registration(job, ["Type": type], group: group))
    try pass(seconds: 5)
  }

  private func live(_ job: String) -> [Allocation] {
    server.state.allocations(of: JobKey(id: job)).filter { !$0.isTerminal }
  }
  private func places(_ job: String) -> [String] { live(job).map(\.nodeName).sorted() }
  private static let stored: JSONObject = ["Volumes": ["data": ["Name": "data", "Type": "host", "Source": "data"]]]

  private func request(_ host: Int?, _ more: JSONObject = [:]) -> JSONObject {
    var fields = more
    fields["Timeout"] = .integer(Interval.seconds(100).nanoseconds)
    if let host { fields["NodeID"] = .string(id(host)) } else { fields["All"] = true }
    return fields
  }

  private func plan(_ host: Int?, _ servers: [RebootServers.Server]) throws -> RebootPlan {
    var request = RebootRequest()
    (request.nodeID, request.isForAll) = (host.map(id) ?? "", host == nil)
    return try RebootPlan(
      request, after: nil, RebootServers(all: servers), server.state, newID: "", at: server.now.wall)
  }

  private func refusal(_ host: Int?, _ servers: [RebootServers.Server]) throws -> String {
    try #require(throws: RequestError.self) { try plan(host, servers) }.text
  }

  @Test func `a reboot must not cost the quorum, unless there is only one server`() throws {
    for host in 1...3 { try boot(host) }
    var servers = (1...3).map { RebootServers.Server(name: "host\($0)", isLeader: $0 == 1) }
    #expect(try plan(nil, servers).run.hosts.map(\.name) == ["host2", "host3", "host1"])
    #expect(try plan(1, [servers[0]]).notes[0].contains("host1 is the only server"))
    #expect(try refusal(2, Array(servers.prefix(2))).contains("would cost the quorum"))
    #expect(try plan(3, Array(servers.prefix(2))).notes.isEmpty)
    #expect(try plan(nil, servers + [.init(name: "bare")]).notes[0].hasPrefix("bare is left out"))
    #expect(try refusal(1, servers + [.init(name: "old", knowsReboots: false)]).contains("old runs Nomad"))
    servers[2].isHealthy = false
    #expect(try refusal(2, servers).contains("host3 is not healthy"))
  }

  @Test func `no order is given while another server is not healthy, also after the decision`() throws {
    for host in 1...3 { try boot(host) }
    let healthy = (1...3).map { RebootServers.Server(name: "host\($0)", isLeader: $0 == 1) }
    var run = try plan(2, healthy).run
    (run.hosts[0].phase, run.hosts[0].bootID, run.updatedAt) = (.rebooting, "boot 1", server.now.wall)
    let steps = healthy.indices.map { sick in
      var servers = RebootServers(all: healthy)
      servers.all[sick].isHealthy = false
      return RebootStep(run, PlannerSnapshot(server.state, Fleet()), servers, .init(), at: server.now.wall)
    }
    #expect(steps.map(\.mayOrder) == [false, true, false])
    #expect(steps[2].run.text.contains("host3 is not healthy"))
  }

  @Test func `a node that cannot reboot itself is refused by name, and nothing changes`() throws {
    try boot(1)
    let cases: [(JSONObject, String)] = [
      ([:], "Nomad's client"),
      ([RebootAbility.attribute: "not-root"], "as root"), ([RebootAbility.attribute: "no-service"], "systemd"),
    ]
    for (attributes, reason) in cases {
      try boot(2, attributes)
      let text = try server.refusal(.nomaddReboot, request(nil))
      #expect(text.contains("host2 cannot reboot itself") && text.contains(reason))
    }
    #expect(!OwnTables.reboot.hasRows(in: server.state))
    #expect(try server.denies(.nomaddReboot, request(1), as: server.token(#"node { policy = "write" }"#)))
    #expect(RPCMethod.nomaddReboot.isAudited && !RPCMethod.nomaddRebootStatus.isAudited)
  }

  @Test func `the forecast tells what moves from what pauses`() throws {
    try boot(1)
    try start("web")
    try start("one", group: [:])
    try start("db", group: Self.stored)
    try start("proxy", type: "system", group: [:])
    _ = try server.call(.jobRegister, registration("big", ["Type": "service"], task: ["Resources": ["MemoryMB": 2000]]))
    try boot(2, memory: 1500)
    try pass(seconds: 3)
    let effects = try server.call(.nomaddReboot, request(1, ["DryRun": true]))["Hosts"]?.array?[0]["Effects"]
    let lines = try #require(effects?.array).compactMap(\.string)
    #expect(lines[0].hasPrefix("big pauses: needs 2000 MB of memory"))
    #expect(
      lines.dropFirst() == [
        "db pauses: its volume data is on this host.", "one moves, and is down until it has started on another host.",
        "proxy pauses here, and goes on elsewhere: it is a system job.", "web moves, 1 at a time, and keeps serving.",
      ])
    #expect(!OwnTables.reboot.hasRows(in: server.state))
  }

  @Test func `a host is emptied, rebooted once and awaited, and its jobs are spread again`() throws {
    try boot(1)
    try start("web")
    try start("db", group: Self.stored)
    try boot(2)
    let database = live("db").map(\.id)
    func keepsServing() { #expect(live("web").count { $0.isServing } > 0) }
    _ = try server.call(.nomaddReboot, request(1))
    try pass(seconds: 10, check: keepsServing)
    #expect(try run.hosts[0].phase == .rebooting && places("web") == ["host2", "host2"])
    #expect(try server.refusal(.nomaddReboot, request(2)).contains("'nomad node reboot host1' has not ended"))
    // Heartbeats are no reboot, and a long silence does not lose the database.
    silent = [1]
    try pass(seconds: 60)
    server.drive { machine, _, effects in machine.reboots.didBecomeLeader(&machine.core, &effects) }
    try boot(1)
    try pass(seconds: 20)
    #expect(try run.text == "host1 is back; waiting for db to be healthy.")
    try report(1, restarting: true)
    try pass(seconds: 20, check: keepsServing)
    #expect(try run.status == .complete && run.remarks.isEmpty)
    #expect(places("web") == ["host1", "host2"] && live("db").map(\.id) == database)
    #expect(try server.refusal(.nomaddReboot, request(1)).contains("within the last hour"))
    _ = try server.call(.nomaddReboot, request(1, ["Again": true]))
  }

  @Test func `a host that does not return stops the run, which the same request resumes`() throws {
    for host in 1...2 { try boot(host) }
    _ = try server.call(.nodeUpdateEligibility, ["NodeID": .string(id(1)), "Eligibility": "ineligible"])
    _ = try server.call(.nomaddReboot, request(nil))
    try pass(seconds: 5)
    silent = [1]
    try pass(seconds: 110)
    #expect(try run.status == .stopped && run.hosts.map(\.phase) == [.rebooting, .waiting])
    let problem = try #require(RebootService.diagnostics(in: server.state, rights: .management).first)
    #expect(problem.cause.contains("host1 has not come back") && problem.remedy.contains("'nomad node reboot -all'"))
    try boot(1)
    _ = try server.call(.nomaddReboot, request(nil))
    try pass(seconds: 10)
    #expect(try run.hosts.map(\.phase) == [.done, .rebooting] && node(2).eligibility == Node.ineligible)
    _ = try server.call(.nomaddReboot, ["Cancel": true])
    #expect(try [node(1).eligibility, node(2).eligibility] == [Node.ineligible, Node.eligible])
    #expect(try server.refusal(.nomaddReboot, ["Cancel": true]).contains("no reboot is under way"))
  }

  @Test func `an unhealthy successor keeps the last instance in place, and the host up`() throws {
    try boot(1)
    try start("web")
    try boot(2)
    areHealthy = false
    _ = try server.call(.nomaddReboot, request(1))
    try pass(seconds: 110)
    #expect(try run.status == .stopped && run.text.contains("web has fewer healthy instances"))
    #expect(try places("web") == ["host1", "host2"] && node(1).eligibility == Node.eligible)
  }

  @Test func `a run from an old backup reboots nothing`() throws {
    try boot(1)
    _ = try server.call(.nomaddReboot, request(1))
    server.stepClock(by: .hours(24))
    try pass(seconds: 3)
    #expect(try run.status == .stopped && run.hosts[0].phase == .waiting)
  }

  @Test func `a crowded job is noted and spread, and a tied one says why not`() throws {
    func spread(_ job: String) throws -> String {
      let reply = try server.call(.nomaddSpreadJob, ["JobID": .string(job)])
      return "\(reply["Status"]?.string ?? ""): \(reply["Lines"]?.array?.first?.string ?? "")"
    }
    var notes: [String] { SpreadPlan.notes(in: server.state, rights: .management) }
    try boot(1)
    try start("web")
    try start("db", group: ["Count": 2, "Volumes": Self.stored["Volumes"] ?? nil])
    let constraint: JSONValue = ["LTarget": "${node.unique.name}", "Operand": "=", "RTarget": "host1"]
    try start("pinned", group: ["Count": 2, "Constraints": [constraint]])
    #expect(try notes.isEmpty && spread("web") == "refused: web stays on host1: there is no other host.")
    try boot(2)
    #expect(notes.count == 1 && notes.allSatisfy { $0.hasSuffix("Run 'nomad job spread web'.") })
    #expect(try spread("db") == "refused: db stays on host1: its volume data is there.")
    #expect(try spread("pinned").hasPrefix("refused: pinned stays on host1: needs "))
    #expect(try spread("web") == "moving: Moving web.g[1] from host1 to host2.")
    #expect(try spread("web").hasPrefix("waiting"))
    try pass(seconds: 3)
    #expect(try spread("web") == "spread: web runs on host1, host2." && notes.isEmpty)
  }
}
