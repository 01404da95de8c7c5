import Base
import JSON
import Region
import Server
import Testing
import Wire

/// Two jobs on a server without nodes.
@Suite struct ListTests {
  let server: LoneServer

  init() throws {
    server = try LoneServer()
    try register("api")
    try register("web", ["Priority": 60, "Meta": ["team": "red", "x-y": "1"]])
  }

  private func register(_ id: JSONValue, _ fields: JSONObject = [:]) throws {
    let task: JSONValue = [
      "Name": "t", "Driver": "docker", "Config": ["image": id], "Actions": [["Name": "hi", "Command": "echo"]],
    ]
    var job: JSONObject = ["ID": id, "TaskGroups": [["Name": "g", "Tasks": [task]]]]
    job.members += fields.members
    _ = try server.call(.jobRegister, ["Job": .object(job)])
  }

  private func names(_ method: RPCMethod, _ fields: JSONObject) throws -> String {
    (try server.call(method, fields)["Jobs"]?.array ?? []).compactMap { $0["ID"]?.string }.joined(separator: " ")
  }

  @Test(arguments: [("127.0.0.1", 64), ("192.0.2.1", 16)])
  func `readers that stall hold up only other lists in pieces, which wait`(address: String, room: Int) throws {
    let host = try #require(IPAddress(address))
    let meta: JSONValue = ["text": .string(String(repeating: "x", count: 200_000))]
    for id: JSONValue in ["a", "b", "c"] { try register(id, ["Meta": meta]) }
    var request: JSONObject = ["Filter": "Priority == 50", "NomaddTakesPieces": true, "Fields": ["Meta": true]]
    for _ in 0..<room + 2 { _ = server.send(.jobList, request, from: host) }
    request["Fields"] = ["Meta": false]
    #expect(try server.answer(to: server.send(.jobList, request, from: host))["Jobs"]?.array?.count == 4)
    try #require(server.stalledLists.count == room)
    let first = server.stalledLists[0]
    server.drive { $0.closeStream(first, at: $1, effects: &$2) }
    #expect(server.stalledLists.count == room + 1)
  }

  @Test(arguments: [(10, true), (16, false)])
  func `a list waits ten minutes for its reader, but not for ever`(minutes: Int64, isWhole: Bool) throws {
    let meta: JSONValue = ["text": .string(String(repeating: "x", count: 200_000))]
    for id: JSONValue in ["a", "b", "c"] { try register(id, ["Meta": meta]) }
    _ = server.send(.jobList, ["Filter": "Priority == 50", "NomaddTakesPieces": true, "Fields": ["Meta": true]])
    server.drive { _, _, _ in }
    let stream = try #require(server.stalledLists.first)
    server.pass(.minutes(minutes))
    server.drive { $0.pauseStream(stream, false, at: $1, effects: &$2) }
    #expect((server.streamed.count > 600_000) == isWhole)
  }

  @Test func `a list of a few records leaves the event loop if they are large or its filter is costly`() throws {
    #expect(try names(.jobList, ["Filter": "Priority == 60"]) == "web")
    #expect(try names(.jobList, ["Filter": "ID matches `^w`"]) == "web")
    #expect(server.listsOffLoop == 1)
    let meta: JSONValue = ["text": .string(String(repeating: "x", count: 200_000))]
    for id: JSONValue in ["a", "b", "c", "d", "e", "f"] { try register(id, ["Meta": meta]) }
    #expect(try names(.jobList, [:]) == "a api b c d e f web")
    #expect(server.listsOffLoop == 1)
    #expect(try names(.jobList, ["Fields": ["Meta": true]]) == "a api b c d e f web")
    #expect(server.listsOffLoop == 2)
  }

  /// Follows the tokens through pages of two rows.
  private func pages(_ method: RPCMethod, _ field: String, _ fields: JSONObject) throws -> [JSONValue] {
    var request = fields
    request["PerPage"] = 2
    var rows: [JSONValue] = []
    for _ in 0..<100 {
      let reply = try server.call(method, request)
      rows += reply[field]?.array ?? []
      guard let next = reply["NextToken"]?.string, !next.isEmpty else { break }
      request["NextToken"] = .string(next)
    }
    return rows
  }

  @Test func `pages of jobs follow their tokens across namespaces, whose table has another order`() throws {
    _ = try server.call(.namespaceUpsertNamespaces, ["Namespaces": [["Name": "a"], ["Name": "a-b"], ["Name": "b"]]])
    for (namespace, id): (JSONValue, JSONValue) in [("a", "w"), ("a", "wé"), ("a", "x"), ("a-b", "wz"), ("b", "v")] {
      try register(id, ["Namespace": namespace])
    }
    func ids(_ fields: JSONObject) throws -> [String] {
      try pages(.jobList, "Jobs", fields).compactMap { $0["ID"]?.string }
    }
    #expect(try ids(["Namespace": "*"]) == ["wz", "w", "wé", "x", "v", "api", "web"])
    #expect(try ids(["Namespace": "*", "Prefix": "w", "Reverse": true]) == ["web", "wé", "w", "wz"])
    #expect(try ids(["Namespace": "a", "Prefix": "wé"]) == ["wé"])
    #expect(try ids(["Namespace": "a"]) == ["w", "wé", "x"])
    #expect(try ids(["Namespace": "none"]) == [])
  }

  @Test func `the indexes of namespaces and scaling policies follow their jobs`() throws {
    _ = try server.call(.namespaceUpsertNamespaces, ["Namespaces": [["Name": "team"]]])
    let task: JSONValue = ["Name": "t", "Driver": "docker", "Config": ["image": "db"]]
    let group: JSONValue = ["Name": "g", "Scaling": ["Min": 1, "Max": 2], "Tasks": [task]]
    _ = try server.call(.jobRegister, ["Job": ["ID": "db", "Namespace": "team", "TaskGroups": [group]]])
    let id = try #require(server.state.jobsWithScalingPolicies.first?.scalingPolicies.first).id
    #expect(server.state.jobs(withScalingPolicy: id).map(\.key.id) == ["db"])
    #expect(try names(.jobStatuses, ["Namespace": "team"]) == "db")
    #expect(Set(server.state.evaluations(idPrefix: "", in: "team").map(\.jobKey.id)) == ["db"])
    #expect(Set(server.state.evaluationsByAge(idPrefix: "", in: "default").map(\.jobKey.id)) == ["api", "web"])

    try register("db", ["Namespace": "team"])
    #expect(server.state.jobs(withScalingPolicy: id).isEmpty)
    #expect(try names(.jobStatuses, ["Namespace": "team"]) == "db")
    _ = try server.call(.jobDeregister, ["JobID": "db", "Namespace": "team", "Purge": true])
    #expect(try names(.jobStatuses, ["Namespace": "team"]) == "")
  }

  @Test func `the orders of pages follow changes and removals`() throws {
    try register("db")
    try register("api", ["Priority": 70])
    _ = try server.call(.jobDeregister, ["JobID": "web", "Purge": true])
    server.pass(.seconds(1))
    #expect(try pages(.jobStatuses, "Jobs", [:]).map { $0["ID"]?.string } == ["api", "db"])
    var stored: [(UInt64, String)] = []
    server.state.forEachEvaluation { stored.append(($0.createIndex, "\($0.id)")) }
    let oldestFirst = stored.sorted { $0 < $1 }.map { $0.1 }
    func ids(_ fields: JSONObject) throws -> [String] {
      try pages(.evalList, "Evaluations", fields).compactMap { $0["ID"]?.string }
    }
    #expect(try ids([:]) == oldestFirst)
    #expect(try ids(["Reverse": true]) == oldestFirst.reversed())
    let id = try #require(oldestFirst.first)
    for prefix in [String(id.prefix(1)), String(id.prefix(9)), id, "-", "z"] {
      #expect(try ids(["Prefix": .string(prefix)]) == oldestFirst.filter { $0.hasPrefix(prefix) })
    }
  }

  private func refusal(_ body: () throws -> Void) -> String {
    #expect(throws: RPCErrorMessage.self, performing: body)?.text ?? ""
  }

  @Test(arguments: [
    ("Priority == 60 or ID == api and Stop == true", "web"), ("not (ID matches `^w`)", "api"),
    ("Meta.team != red", "api"), ("team in Meta", "web"), (#""/Meta/x-y" == 1"#, "web"), ("Meta is empty", "api"),
    ("any TaskGroups as g { all g.Tasks as t { t.Config.image contains eb } }", "web"),
    ("any Meta as _, v { v == red }", "web"), ("TaskGroups.0.Count == 1 and Periodic is nil", "api web"),
  ])
  func `a filter sees the whole stored job`(filter: String, expected: String) throws {
    #expect(try names(.jobList, ["Filter": .string(filter)]) == expected)
  }

  @Test(arguments: [
    ("Type ==", #"1:8 (7): no match found, expected: "-", "0", "\"", "`", [ \t\r\n], [1-9] or [a-zA-Z]"#),
    ("Nope == 1", #"struct field with name "Nope""#), ("Stop is empty", "on type bool"),
    (#"ID == "\"#, "invalid syntax"), ("Priority == x", "not a valid int"), ("TaskGroups.9.Name == g", "out of range"),
  ])
  func `an invalid filter is explained`(filter: String, expected: String) {
    #expect(refusal { _ = try names(.jobList, ["Filter": .string(filter)]) }.contains(expected))
  }

  @Test func `long values count against a filter's budget`() {
    let test = "k == " + String(repeating: "z", count: 8000)
    let filter = String(repeating: "any Meta as k {", count: 11) + test + String(repeating: "}", count: 11)
    #expect(refusal { _ = try names(.jobList, ["Filter": .string(filter)]) }.contains("takes too long"))
  }

  @Test func `hostile filters are cut short`() {
    let loops = String(repeating: "any Meta as k {", count: 30) + "k == z" + String(repeating: "}", count: 30)
    for (filter, expected) in [(loops, "takes too long"), (String(repeating: "(", count: 9000), "levels deep")] {
      #expect(refusal { _ = try names(.jobList, ["Filter": .string(filter)]) }.contains(expected))
    }
  }

  @Test func `fields that a record omits are empty`() throws {
    #expect(try server.call(.evalCount, ["Filter": "PreviousEval is empty and Wait == 0"])["Count"]?.integer == 2)
  }

  @Test func `statuses are paged with the latest change first`() throws {
    #expect(try names(.jobStatuses, [:]) == "web api")
    let token = try #require(try server.call(.jobStatuses, ["PerPage": 1])["NextToken"])
    #expect(try names(.jobStatuses, ["NextToken": token]) == "api")
  }

  @Test func `a page of statuses leaves the event loop only if it may read much`() throws {
    let meta: JSONValue = ["text": .string(String(repeating: "x", count: 200_000))]
    for id: JSONValue in ["a", "b", "c"] { try register(id, ["Meta": meta]) }
    for id: JSONValue in ["d", "e"] { try register(id) }
    #expect(try names(.jobStatuses, ["PerPage": 1]) == "e")
    #expect(server.listsOffLoop == 0)
    #expect(try names(.jobStatuses, ["PerPage": 5]) == "e d c b a")
    #expect(try names(.jobStatuses, ["PerPage": 1, "Jobs": [["ID": "api"]]]) == "api")
    try register("parent", ["Type": "batch", "ParameterizedJob": ["Payload": "optional"]])
    #expect(try names(.jobStatuses, ["PerPage": 1]) == "parent")
    #expect(server.listsOffLoop == 3)
  }

  @Test func `pools list their jobs, and jobs their actions`() throws {
    #expect(try names(.nodePoolListJobs, ["Name": "default", "Reverse": true]) == "web api")
    #expect(try names(.nodePoolListJobs, ["Name": "gpu"]) == "")
    #expect(try server.call(.jobGetActions, ["JobID": "web"])["Actions"]?.array?.first?["Command"] == "echo")
  }

  @Test func `metrics show what is waiting for capacity`() {
    let text = server.metrics()
    #expect(text.contains("nomad_nomad_blocked_evals_total_blocked 2\n"))
    #expect(text.contains(#"nomad_nomad_job_summary_queued{job="web",namespace="default",task_group="g"} 1"#))
    #expect(text.contains("nomad_nomad_worker_invoke_scheduler_service_count 2\n"))
  }

  @Test func `while scheduling is paused, evaluations wait and can be deleted`() throws {
    let deletion: JSONObject = ["Filter": "JobID == one"]
    #expect(refusal { _ = try server.call(.evalDelete, deletion) }.contains("must be paused"))
    _ = try server.call(.operatorSchedulerSetConfiguration, ["Config": ["PauseEvalBroker": true]])
    for id: JSONValue in ["one", "two"] { try register(id) }
    #expect(try server.call(.evalDelete, deletion)["Count"]?.integer == 1)
    #expect(server.metrics().contains("broker_total_ready 1\n"))
    _ = try server.call(.operatorSchedulerSetConfiguration, ["Config": ["PauseEvalBroker": false]])
    #expect(server.metrics().contains("broker_total_ready 0\n"))
  }

  @Test func `a namespace can forbid a driver`() throws {
    let namespace: JSONValue = ["Name": "default", "Capabilities": ["EnabledTaskDrivers": ["exec"]]]
    _ = try server.call(.namespaceUpsertNamespaces, ["Namespaces": [namespace]])
    #expect(refusal { try register("db") }.contains(#"task driver "docker" is not allowed in namespace "default""#))
  }
}
