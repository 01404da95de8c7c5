import HTTP
import Testing

@testable import nomad

@Suite struct ConsequenceTests {
  private static let cedar = "11111111-0000-4000-8000-000000000000"
  private static let volume = "22222222-0000-4000-8000-000000000000"
  private static let file = "type = \"host\"\nname = \"pgdata\"\nplugin_id = \"mkdir\"\n"
  private static let twins = "/v1/volumes?filter=Name == \"pgdata\"&type=host"
  private static let users =
    "/v1/jobs?filter=ParentID == \"\" and (any TaskGroups as g { any g.Volumes as _, v { v.Source == \"pgdata\" } })"

  private let pgdata: JSONValue = [
    "ID": .string(volume), "Name": "pgdata", "NodeID": .string(cedar), "PluginID": "mkdir",
  ]
  private let agent = ScriptedAgent(["/v1/node/\(cedar)": ["ID": .string(cedar), "Name": "cedar"]])

  private func json(_ text: String) throws -> JSONValue { try JSONValue(parsing: Array(text.utf8)) }

  /// The node cedar runs the job db. `group` and `ash` are further members of its group and of the other node.
  private func place(group: String, ash: String) throws {
    agent.answers["/v1/nodes?prefix=\(Self.cedar)"] = [["ID": .string(Self.cedar)]]
    agent.answers["/v1/node/\(Self.cedar)/allocations"] = try json(
      """
      [{"Name": "db.main[1]", "JobID": "db", "TaskGroup": "main", "DesiredStatus": "run", "ClientStatus": "running",
        "Job": {"ID": "db", "Type": "service", "TaskGroups": [{"Name": "main", \(group)}]}}]
      """)
    agent.answers["/v1/nodes"] = try json(#"[{"ID": "a", "Name": "ash", "Status": "ready", \#(ash)}]"#)
  }

  private static let eligible = #""SchedulingEligibility": "eligible""#
  private static let withTwin = eligible + #", "HostVolumes": {"pgdata": {}}"#
  private static func mounts(_ more: String = "") -> String {
    #""Count": 2, "Volumes": {"v": {"Type": "host", "Source": "pgdata"\#(more)}}"#
  }

  @Test(arguments: [
    (mounts(), eligible, "Job db cannot move: its volume pgdata is on cedar"),
    (mounts(#", "Sticky": true"#), withTwin, "Job db cannot move: its volume pgdata is on cedar"),
    (mounts(#", "PerAlloc": true"#), withTwin, "its volume pgdata[1] is on cedar"),
    (mounts(), withTwin, "Job db will get another volume named pgdata, on ash. Its data stays on cedar."),
    (#""Count": 2"#, #""SchedulingEligibility": "ineligible""#, "no other host takes work"),
    (#""Constraints": [{"LTarget": "${node.unique.name}", "Operand": "="}]"#, eligible, "a constraint ties it"),
    (#""Count": 1"#, eligible, "Job db has one instance"),
  ])
  func `a drain says first what becomes of a job`(group: String, ash: String, sentence: String) throws {
    try place(group: group, ash: ash)
    agent.run("node drain -enable -detach \(Self.cedar)", typed: "n")
    #expect(agent.errors.contains(sentence) && agent.writes.isEmpty)
    #expect(agent.run("node drain -enable -detach \(Self.cedar)") == 0)
    #expect(agent.errors.contains(sentence) && agent.writes.count == 1)
  }

  @Test(arguments: ["equal", "alone"]) func `a drain tells of a switch only if the copies are equal`(phase: String)
    throws
  {
    try place(group: Self.mounts(), ash: Self.eligible)
    agent.answers["/v1/node/\(Self.cedar)"] = [
      "ID": .string(Self.cedar), "Name": "cedar", "HostVolumes": ["pgdata": ["ID": "v1"]],
    ]
    agent.answers["/v1/volume/host/v1"] = ["Mirror": ["Phase": .string(phase), "NodeID": "a"]]
    agent.run("node drain -enable -detach \(Self.cedar)", typed: "n")
    #expect(agent.errors.contains("switches to its mirror on ash") == (phase == "equal"))
    #expect(agent.errors.contains("cannot move") == (phase != "equal"))
  }

  @Test func `a drain from which everything can move neither warns nor asks`() throws {
    try place(group: Self.mounts(#", "ReadOnly": true"#), ash: Self.withTwin)
    #expect(agent.run("node drain -enable -detach \(Self.cedar)", typed: "n") == 0)
    #expect(agent.errors.isEmpty && agent.writes.count == 1)
  }

  @Test(arguments: [("client", true), ("management", false)])
  func `a drain vouches only for the allocations that its token may read`(type: String, isLimited: Bool) {
    agent.answers["/v1/nodes?prefix=\(Self.cedar)"] = [["ID": .string(Self.cedar)]]
    agent.answers["/v1/acl/token/self"] = ["Type": .string(type)]
    #expect(agent.run("node drain -enable -token=secret \(Self.cedar)") == 0)
    #expect(agent.output.contains("All allocations") == !isLimited)
    #expect(agent.errors.contains("may be affected too") == isLimited)
    #expect(agent.errors.contains("may still be running") == isLimited)
  }

  @Test func `a drain asks the scheduler whether a group fits elsewhere`() throws {
    try place(group: #""Count": 2"#, ash: Self.eligible)
    agent.answers["/v1/job/db/plan"] = ["FailedTGAllocs": ["main": ["NodesFiltered": 2]]]
    agent.run("node drain -enable -detach \(Self.cedar)", typed: "n")
    #expect(agent.errors.contains("Job db cannot move: no other host meets") && agent.writes.isEmpty)
  }

  @Test(arguments: [
    ("a", "unhealthy", "-deadline=1h", "the drain stops it by the deadline"),
    ("a", "starting", "-no-deadline", "the drain may never end"),
    (cedar, "unready", "-force", "Job db works only on cedar, so it is down"),
    (cedar, "unready", "-deadline=1h", ""), ("a", "unready", "-force", ""),
  ])
  func `a drain warns if it stops the last instances that work`(
    node: String, check: String, option: String, sentence: String
  ) throws {
    try place(group: #""Count": 2"#, ash: Self.eligible)
    let runs = #""TaskGroup": "main", "DesiredStatus": "run", "ClientStatus": "running""#
    agent.answers["/v1/job/db/allocations"] = try json(
      """
      [{\(runs), "NodeID": "\(Self.cedar)"}, {\(runs), "NodeID": "\(node)", "FailingChecks": [{"Kind": "\(check)"}]}]
      """)
    #expect(agent.run("node drain -enable -detach \(option) \(Self.cedar)") == 0)
    #expect(sentence.isEmpty ? agent.errors.isEmpty : agent.errors.contains(sentence))
  }

  @Test func `a second volume of one name is made only after a warning`() {
    #expect(agent.run("volume create -detach -", input: Self.file, typed: "n") == 0 && agent.errors.isEmpty)
    agent.answers[Self.twins] = [pgdata]
    #expect(agent.run("volume create -detach -", input: Self.file, typed: "n") == 0 && agent.errors.isEmpty)
    let elsewhere = Self.file + #"node_id = "33333333-0000-4000-8000-000000000000""#
    #expect(agent.run("volume create -detach -", input: elsewhere, typed: "n") == 1 && agent.writes.isEmpty)
    #expect(agent.errors.contains("pgdata exists already, on cedar") && agent.errors.contains("-id 22222222"))
    #expect(agent.run("volume create -detach -yes -", input: elsewhere, typed: "n") == 0 && agent.writes.count == 1)
    agent.answers["/v1/volumes?prefix=pgdata&type=host"] = [pgdata, ["ID": "33", "Name": "pgdata2"]]
    #expect(agent.run("volume create -detach -id pgdata -", input: Self.file) == 0 && agent.errors.isEmpty)
  }

  @Test func `a step whose consequences cannot be read says so, and is taken`() {
    agent.refused = ["/v1/volumes"]
    #expect(agent.run("volume create -detach -", input: Self.file) == 0 && agent.writes.count == 1)
    #expect(agent.errors.contains("could not be checked"))
  }

  @Test func `deleting a volume names the jobs that need it`() {
    agent.answers["/v1/volume/host/\(Self.volume)"] = pgdata
    #expect(agent.run("volume delete -type host \(Self.volume)", typed: "") == 1)
    #expect(agent.errors.contains("The data of pgdata is kept for a week, and then deleted on cedar."))
    agent.answers[Self.users] = [["ID": "backup"], ["ID": "db"]]
    #expect(agent.run("volume delete -type host \(Self.volume)", typed: "") == 1 && agent.writes.isEmpty)
    #expect(agent.errors.contains("the jobs backup and db. Its data is kept for a week, and then deleted on cedar."))
    #expect(agent.run("volume delete -type host \(Self.volume)", typed: "y") == 0 && agent.writes.count == 1)
  }

  @Test func `only a CSI volume that is not found may be a host volume`() {
    #expect(agent.run("volume delete db") == 1 && agent.errors.contains("-type host"))
    agent.answers["/v1/volumes?prefix=db&type=csi"] = [["ID": "db", "Namespace": "default"]]
    agent.refused = ["/v1/volume/csi/db/delete"]
    #expect(agent.run("volume delete db") == 1 && agent.errors.contains("Error deleting"))
    #expect(!agent.errors.contains("-type host"))
  }

  @Test func `a revert skips canaries only where the servers can`() throws {
    agent.answers["/v1/jobs?per_page=20&prefix=web"] = [["ID": "web", "Namespace": "default"]]
    #expect(agent.run("job revert -skip-canary web 0") == 0 && agent.writes.first?.body["SkipCanaries"] == true)
    agent.respond = { $0.target.contains("/risks") ? HTTPResponse(status: 404, headers: [], body: []) : nil }
    #expect(agent.run("job revert -skip-canary web 0") == 1 && agent.writes.isEmpty)
    #expect(agent.run("job revert web 0") == 0 && agent.errors.isEmpty)
  }

  /// Makes `db` the only job, with these further members.
  private func store(job members: String) throws {
    let stubs = try json(#"[{"ID": "db"}]"#)
    agent.answers["/v1/jobs?per_page=20&prefix=db"] = stubs
    agent.answers["/v1/jobs?filter=Periodic is not nil&per_page=20&prefix=db"] = stubs
    agent.answers["/v1/job/db"] = try json(#"{"ID": "db", \#(members)}"#)
  }

  @Test(arguments: [false, true])
  func `scaling asks a person if the servers see a risk`(isSafe: Bool) throws {
    try store(job: #""TaskGroups": [{"Name": "main", "Count": 1}]"#)
    agent.answers["/v1/job/db/scale"] = ["TaskGroups": ["main": ["Desired": 1]]]
    agent.answers["/v1/job/db/risks?count=2&group=main"] = isSafe ? [] : [["Severity": "notice", "Text": "It waits"]]
    agent.run("job scale -detach db 2", typed: "n")
    #expect(agent.errors.contains("Warning: It waits.") != isSafe, "\(agent.requests)")
    #expect(agent.writes.isEmpty != isSafe)
    #expect(agent.run("job scale -detach -yes db 2", typed: "n") == 0 && agent.writes.count == 1)
  }

  @Test(arguments: ["running", "dead"])
  func `stopping and forcing a periodic job name the runs that go on`(status: String) throws {
    try store(job: #""Periodic": {"ProhibitOverlap": true}"#)
    let runs = try json(#"[{"ID": "db/periodic-1", "ParentID": "db", "Status": "\#(status)"}]"#)
    agent.answers["/v1/jobs?prefix=db/"] = runs
    let isLive = status == "running"
    #expect(agent.run("job stop db") == 0)
    #expect(agent.errors.contains("db/periodic-1") == isLive)
    agent.run("job periodic force db", typed: "n")
    #expect(agent.errors.contains("beside db/periodic-1") == isLive)
    #expect(agent.writes.isEmpty == isLive)
  }

  @Test(arguments: ["job-deregister", "job-register"])
  func `a cancelled deployment is a failure, except of a stop`(trigger: String) throws {
    try store(job: #""Type": "service""#)
    agent.answers["/v1/job/db/evaluate"] = ["EvalID": "e"]
    agent.answers["/v1/evaluation/e?related=true"] = try json(
      #"{"ID": "e", "Status": "complete", "DeploymentID": "d", "TriggeredBy": "\#(trigger)"}"#)
    agent.answers["/v1/deployment/d?stale="] = ["ID": "d", "Status": "cancelled"]
    #expect(agent.run("job eval db") == (trigger == "job-deregister" ? 0 : 1))
  }

  @Test(arguments: [false, true])
  func `only an enabled schedule has a next launch`(isEnabled: Bool) {
    let file = "job \"db\" {\n periodic {\n crons = [\"@daily\"]\n enabled = \(isEnabled)\n }\n}\n"
    #expect(agent.run("job run -", input: file) == 0)
    #expect(agent.output.contains("next launch") == isEnabled)
  }

  @Test(arguments: ["-force", "-check-index=7"])
  func `overwriting a variable asks before it deletes items`(option: String) {
    agent.answers["/v1/var/shop"] = ["Items": ["password": "horse"]]
    #expect(agent.run("var put \(option) shop smtp=x", typed: "n") == 1 && agent.writes.isEmpty)
    #expect(agent.errors.contains("deletes password") && !agent.errors.contains("horse"))
    #expect(agent.run("var put \(option) shop password=x", typed: "n") == 0 && agent.errors.isEmpty)
    #expect(agent.run("var put \(option) shop smtp=x") == 0 && agent.writes.count == 1)
  }

  @Test func `a file that undoes a scaling says so`() {
    let file = "job \"web\" {\n group \"app\" {\n count = 3\n task \"t\" {}\n }\n}\n"
    agent.answers["/v1/job/web/scale"] = ["TaskGroups": ["app": ["Desired": 4, "Events": [["Count": 4]]]]]
    agent.run("job run -detach -", input: file)
    #expect(agent.errors.contains("Group app was scaled to 4, and this file sets it to 3"))
    agent.run("job run -detach -preserve-counts -", input: file)
    #expect(agent.errors.isEmpty)
    agent.answers["/v1/job/web/scale"] = ["TaskGroups": ["app": ["Desired": 2, "Events": [["Count": 4]]]]]
    agent.run("job run -detach -", input: file)
    #expect(agent.errors.isEmpty)
  }
}
