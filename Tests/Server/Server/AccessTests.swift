import ACL
import Base
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

/// What callers see and may do beyond a method's permission. The job `web` runs in `default`, and `secret` in `prod`.
@Suite struct AccessTests {
  private let server: LoneServer
  private let developer: String
  private let hidden: Allocation

  init() throws {
    server = try .withACLs()
    try server.addNode()
    try server.run()
    _ = try server.call(.namespaceUpsertNamespaces, ["Namespaces": [["Name": "prod"]]])
    _ = try server.call(
      .jobRegister,
      registration("secret", ["Namespace": "prod", "Type": "service"], group: ["Update": ["MaxParallel": 1]]))
    server.pass(.seconds(1))
    hidden = try #require(server.state.allocations(of: JobKey(namespace: "prod", id: "secret")).first)
    developer = try server.token(
      """
      namespace "default" {
        policy = "write"
        variables {
          path "app/*" { capabilities = ["read", "write"] }
          path "drop/*" { capabilities = ["write"] }
        }
      }
      node { policy = "read" }
      node_pool "default" { policy = "read" }
      """)
  }

  @discardableResult
  private func put(
    _ path: String, _ more: JSONObject = [:], op: JSONValue = "set", as token: String = LoneServer.management
  )
    throws -> JSONObject
  {
    var variable: JSONObject = ["Path": .string(path), "Items": ["key": "hush"]]
    variable.members += more.members
    return try server.call(.variablesApply, ["Op": op, "Var": .object(variable)], as: token)
  }

  @Test func `a policy that could not be deleted by its name is refused`() throws {
    let policy: JSONValue = ["Name": "self", "Rules": #"node { policy = "read" }"#]
    #expect(try server.refusal(.aclUpsertPolicies, ["Policies": [policy]]).contains("reserves the name"))
  }

  @Test(arguments: ["nomadd/join/1/1", "nomadd/banned/0123456789abcdef"], ["set", "delete"])
  func `only management changes the uses of join tokens and bans`(path: String, op: String) throws {
    let writer = try server.token(
      """
      namespace "*" {
        variables {
          path "*" { capabilities = ["write", "destroy"] }
        }
      }
      """)
    func isDenied(in namespace: JSONValue, to token: String) throws -> Bool {
      let variable: JSONValue = ["Namespace": namespace, "Path": .string(path), "Items": ["key": "other"]]
      return try server.denies(.variablesApply, ["Op": .string(op), "Var": variable], as: token)
    }
    #expect(try isDenied(in: "default", to: writer))
    #expect(try !isDenied(in: "prod", to: writer))
    #expect(try !isDenied(in: "default", to: LoneServer.management))
  }

  @Test(arguments: ["nomadd/alerts", "nomadd/join/1/1", "nomadd/banned/0123456789abcdef"], ["set", "lock-acquire"])
  func `nobody locks the records of the servers`(path: String, op: String) throws {
    let variable: JSONValue = ["Path": .string(path), "Items": ["key": "other"], "Lock": ["ID": "mine"]]
    #expect(try server.refusal(.variablesApply, ["Op": .string(op), "Var": variable]).contains("cannot be locked"))
  }

  @Test(arguments: ["refused", "interrupted", "restored"], ["set", "cas", "lock-acquire", "delete", "delete-cas"])
  func `only the leader suspends global tokens`(stop: String, op: String) throws {
    let variable: JSONValue = ["Path": .string("nomadd/replication/" + stop), "Items": ["key": "other"]]
    #expect(try server.refusal(.variablesApply, ["Op": .string(op), "Var": variable]).contains("only the leader"))
  }

  @Test(arguments: [RPCMethod.nodeRegister, .nodeUpdateStatus, .variablesApply, .aclLogin, .aclUpsertTokens])
  func `a large request of a stranger is not decoded`(method: RPCMethod) throws {
    let error = #expect(throws: RPCErrorMessage.self) {
      try server.call(method, ["Padding": [.string(String(repeating: "x", count: 512 << 10))]], as: "")
    }
    #expect(error?.text.hasSuffix("the limit is 524288") == true)
  }

  @Test(arguments: [
    RPCMethod.jobList, .jobStatuses, .allocationList, .evalList, .deploymentList, .nodeGetAllocations,
    .nodePoolListJobs, .namespaceListNamespaces, .searchFuzzySearch, .variablesList,
  ])
  func `lists leave out other namespaces`(method: RPCMethod) throws {
    try put("secret", ["Namespace": "prod"])
    let request: JSONObject = [
      "Namespace": "*", "NodeID": LoneServer.nodeID, "Name": "default", "Context": "all", "Text": "secret",
    ]
    func showsIt(to token: String) throws -> Bool {
      JSONValue.object(try server.call(method, request, as: token)).text().contains("\"prod\"")
    }
    #expect(try showsIt(to: LoneServer.management))
    #expect(try !showsIt(to: developer))
  }

  @Test(arguments: [RPCMethod.jobList, .nodePoolListJobs])
  func `a list tells no more than its caller may read by the rows that it selects`(method: RPCMethod) throws {
    let lister = try server.token(
      #"namespace "default" { policy = "read" } namespace "prod" { capabilities = ["list-jobs"] }"#
        + #" node_pool "default" { policy = "read" }"#)
    func list(_ filter: String, as token: String) throws -> [String] {
      let reply = try server.call(method, ["Namespace": "*", "Name": "default", "Filter": .string(filter)], as: token)
      return reply["Jobs"]?.array?.compactMap { $0["Namespace"]?.string } ?? []
    }
    let inside = #"any TaskGroups as g { any g.Tasks as t { t.Driver == "raw_exec" } }"#
    #expect(try list(inside, as: LoneServer.management) == ["default", "prod"])
    #expect(try list(inside, as: lister) == ["default"])
    let shown = #"ID == "secret" and Type == "service" and Stop == false and Periodic is nil and Priority == 50"#
    #expect(try list(shown, as: lister) == ["prod"])
    // An error that depends on a hidden field would tell as much as a row.
    #expect(try list(#"Namespace == "prod" and (any TaskGroups as g { g.Count == "x" })"#, as: lister).isEmpty)
  }

  @Test func `a page token names nothing that the caller may not see`() throws {
    try put("app/a")
    try put("other/hidden")
    for method in [RPCMethod.jobList, .allocationList, .evalList, .deploymentList, .variablesList] {
      for isReversed in [false, true] {
        let request: JSONObject = ["Namespace": "*", "PerPage": 1, "Reverse": .bool(isReversed)]
        var own = request
        own["Namespace"] = "default"
        let tokens = try [own, request].map { try server.call(method, $0, as: developer)["NextToken"]?.string ?? "" }
        #expect(tokens[0] == tokens[1] && !tokens[1].contains("hidden"), "\(method.name)")
      }
    }
  }

  @Test func `how a list is sent tells nothing of hidden paths`() throws {
    // The visible rows are too large for one piece, and only the hidden ones make the first prefix long.
    let padding = String(repeating: "x", count: 100)
    let counts = [("a/shown", 700), ("a/hidden", LongList.length - 699), ("b/shown", 700)]
    for (folder, count) in counts {
      for number in 0..<count { try put("\(folder)/\(padding)\(number)") }
    }
    let token = try server.token(#"namespace "default" { variables { path "*/shown/*" { capabilities = ["list"] } } }"#)
    let inPieces = ["a/", "b/"].map { (prefix: String) in
      let before = server.stalledLists.count
      let request: JSONObject = ["Prefix": .string(prefix), "NomaddTakesPieces": true, "AuthToken": .string(token)]
      _ = server.send(.variablesList, request)
      server.drive { _, _, _ in }
      return server.stalledLists.count > before
    }
    #expect(inPieces == [true, true])
  }

  @Test func `a node cannot filter allocations by their jobs`() throws {
    func request(_ filter: String) -> JSONObject {
      ["JobID": "web", "Filter": .string(filter), "AuthToken": LoneServer.secret]
    }
    #expect(try server.call(.jobAllocations, request(#"JobID == "web""#))["Allocations"]?.array?.count == 1)
    #expect(try server.refusal(.jobAllocations, request(#"Job.Name == "web""#)).contains("couldn't find key"))
  }

  @Test func `the namespace of an object counts, not that of the request`() throws {
    let request: JSONObject = [
      "AllocID": .string("\(hidden.id)"), "EvalID": .string("\(try #require(hidden.evaluationID))"),
      "DeploymentID": .string("\(try #require(hidden.deploymentID))"), "Task": "t",
    ]
    for method in RPCMethod.allCases where [.allocation, .evaluation, .deployment].contains(method.permission.object) {
      #expect(try server.denies(method, request, as: developer), "\(method.name)")
    }
    for method in [RPCMethod.jobRegister, .jobPlan, .jobValidate] {
      #expect(try server.denies(method, registration("x", ["Namespace": "prod"]), as: developer))
      #expect(try server.denies(method, registration("x", ["namespace": "prod"]), as: developer))
    }
    let named = try server.call(.jobStatuses, ["Jobs": [["ID": "secret", "Namespace": "prod"]]], as: developer)
    #expect(named["Jobs"]?.array?.isEmpty ?? true)
  }

  @Test func `a repeated key cannot show the check one object and the handler another`() throws {
    var request: JSONObject = [
      "AllocID": .string("\(try #require(server.allocation).id)"), "AuthToken": .string(developer),
    ]
    request.members.append(.init(name: "AllocID", value: .string("\(hidden.id)")))
    #expect(try server.refusal(.allocationGetAllocation, request).contains("decode error"))
  }

  @Test func `a job needs rights for what it reaches outside its namespace`() throws {
    func mounting(readOnly: Bool) -> JSONObject {
      registration(
        "v", group: ["Volumes": ["v": ["Name": "v", "Type": "host", "Source": "data", "ReadOnly": .bool(readOnly)]]])
    }
    let reader = try server.token(#"namespace "default" { policy = "write" } host_volume "data" { policy = "read" }"#)
    #expect(try server.denies(.jobRegister, mounting(readOnly: true), as: developer))
    #expect(try server.denies(.jobRegister, mounting(readOnly: false), as: reader))
    _ = try server.call(.jobRegister, mounting(readOnly: true), as: reader)
    // Going back to a version is submitting it.
    _ = try server.call(.jobRegister, registration("v"), as: developer)
    #expect(try server.denies(.jobRevert, ["JobID": "v", "JobVersion": 0], as: developer))
    var overriding = registration()
    overriding["PolicyOverride"] = true
    #expect(try server.denies(.jobPlan, overriding, as: developer))
    let stopper = try server.token(#"namespace "default" { capabilities = ["deregister-job"] }"#)
    #expect(try server.denies(.jobDeregister, ["JobID": "v", "Purge": true], as: stopper))
  }

  @Test func `operators can close the region to new jobs`() throws {
    _ = try server.call(.operatorSchedulerSetConfiguration, ["Config": ["RejectJobRegistration": true]])
    var request = registration("new")
    _ = try server.call(.jobRegister, request)
    request["AuthToken"] = .string(developer)
    #expect(try server.refusal(.jobRegister, request).hasSuffix("disabled by the scheduler configuration"))
  }

  @Test func `who may only write a variable never learns its items or its lock`() throws {
    try put("drop/a")
    let conflict = try put("drop/a", ["ModifyIndex": 1], op: "cas", as: developer)
    #expect(conflict["Result"] == "conflict-redacted" && !JSONValue.object(conflict).text().contains("hush"))
    let locked = try server.call(.variablesApply, ["Op": "lock-acquire", "Var": ["Path": "drop/a"]], as: developer)
    #expect(locked["Result"] == "ok" && !JSONValue.object(locked).text().contains("hush"))
    #expect(try server.denies(.variablesApply, ["Op": "delete", "Var": ["Path": "app/a"]], as: developer))

    let lock = try #require(put("app/a", op: "lock-acquire")["Output"]?["Lock"]?["ID"]?.string)
    for method in [RPCMethod.variablesRead, .variablesList] {
      let text = JSONValue.object(try server.call(method, ["Path": "app/a"], as: developer)).text()
      #expect(text.contains("app/a") && !text.contains(lock))
    }
  }

  @Test func `a task's identity reads its own variables and what its job is given, until it ends`() throws {
    let allocation: JSONValue = .string("\(try #require(server.allocation).id)")
    let pulled = try server.call(.allocationGetAllocations, ["AllocIDs": [allocation], "AuthToken": LoneServer.secret])
    let task = try #require(pulled["Allocs"]?.array?.first?["SignedIdentities"]?["t"]?.string)
    func mayRead(_ path: JSONValue) throws -> Bool { try !server.denies(.variablesRead, ["Path": path], as: task) }
    #expect(
      try ["nomad/jobs/web/g/t", "nomad/jobs/web/g/t/x", "nomad/jobs/secret", "app"].map(mayRead) == [
        true, false, false, false,
      ])
    #expect(try !server.denies(.serviceRegistrationList, as: task) && server.denies(.jobList, as: task))
    let checksums = JSONValue.array(Array(repeating: 0, count: 256))
    for token in [task, "", try #require(LoneServer.secret.string)] {
      let isDenied = try server.denies(
        .serviceRegistrationList, ["NomaddPosition": 0, "NomaddShardChecksums": checksums, "Namespace": "*"], as: token)
      #expect(isDenied == (token != LoneServer.secret.string))
    }
    _ = try server.policy(
      #"namespace "default" { variables { path "app" { capabilities = ["read"] } } }"#,
      job: ["Namespace": "default", "JobID": "web"])
    #expect(try mayRead("app"))
    let report: JSONValue = [["ID": allocation, "ClientStatus": "complete"]]
    _ = try server.call(.nodeUpdateAllocation, ["Alloc": report, "AuthToken": LoneServer.secret])
    #expect(try !mayRead("nomad/jobs/web"))
  }

  @Test(arguments: ["complete", "failed", "lost"], ["running", "pending", "unknown"])
  func `the end of an allocation is final, so its node cannot revive its identities`(end: String, revival: String)
    throws
  {
    let allocation: JSONValue = .string("\(try #require(server.allocation).id)")
    let secret = try #require(LoneServer.secret.string)
    let pulled = try server.call(.allocationGetAllocations, ["AllocIDs": [allocation]], as: secret)
    let task = try #require(pulled["Allocs"]?.array?.first?["SignedIdentities"]?["t"]?.string)
    #expect(try !server.denies(.aclWhoAmI, as: task))
    for status in [end, revival] {
      let report: JSONValue = [["ID": allocation, "ClientStatus": .string(status)]]
      _ = try server.call(.nodeUpdateAllocation, ["Alloc": report], as: secret)
      #expect(try server.denies(.aclWhoAmI, as: task))
    }
  }

  // MARK: Requests that last

  private func events(since start: Int) -> String { String(decoding: server.streamed[start...], as: UTF8.self) }

  @Test func `an event stream shows only what its token may read`() throws {
    let start = server.open(
      .eventStream, ["Namespace": "*", "Topics": ["Job": ["*"], "Variable": ["*"]]], as: developer
    ).start
    try put("app/shown")
    try put("other/hidden")
    _ = try server.call(.jobRegister, registration("hidden", ["Namespace": "prod"]))
    _ = try server.call(.jobRegister, registration("listed"))
    #expect(["app/shown", "listed", "hidden"].map(events(since: start).contains) == [true, true, false])
    #expect(try server.denies(.eventStream, ["Topics": ["*": ["*"]]], as: developer))
  }

  @Test(arguments: [RPCMethod.eventStream, .agentMonitor], ["expiry", "policy"])
  func `a stream ends with its token`(method: RPCMethod, cause: String) throws {
    let policy = try server.policy(#"namespace "default" { policy = "read" } agent { policy = "read" }"#)
    let token = try server.token(policies: [policy], lifetime: .minutes(2))
    let start = server.open(method, ["Topics": ["Job": ["*"]]], as: token).start
    server.pass(.minutes(1))
    #expect(!events(since: start).contains(Permission.denied))
    if cause == "expiry" {
      server.pass(.seconds(62))
    } else {
      _ = try server.call(.aclDeletePolicies, ["Names": [.string(policy)]])
    }
    _ = try server.call(.jobRegister, registration("later"))
    server.pass(.seconds(1))
    #expect(events(since: start).contains(Permission.denied) && !events(since: start).contains("later"))
    #expect(server.machine.streams.tasks.isEmpty)
  }

  @Test(arguments: [false, true])
  func `an exec without a delegation token ends when it loses alloc-node-exec`(hadRight: Bool) {
    var isAllowed: Bool?
    server.drive { machine, _, _ in
      let origin = machine.core.origin(ofLocal: .loopback)
      var task = StreamTask(.local(LocalStreamID(number: 99)), .allocationsExec, from: origin)
      task.grant = (developer, Caller.Target())
      task.beganWithNodeExec = hadRight
      var streams = StreamService()
      let id = streams.insert(task)
      isAllowed = streams.reader(of: id, &machine.core) != nil
    }
    #expect(isAllowed == !hadRight)
  }

  @Test func `a snapshot is not sent to a stream that was ended while it was packed`() {
    let request = ["Region": "global", "AuthToken": LoneServer.management].packed
    let stream = LocalStreamID(number: 99)
    let start = server.streamed.count
    server.drive { machine, now, effects in
      machine.openStream(stream, .operatorSnapshotSave, request: request, at: now, effects: &effects)
      machine.streams.pause(stream, true, &machine.core, &effects)
      guard let id = machine.streams.task(ofCaller: stream) else { return }
      machine.streams.failStream(id, 403, Denial.revoked.text, &machine.core, &effects)
    }
    server.drive { machine, _, effects in machine.streams.pause(stream, false, &machine.core, &effects) }
    #expect(events(since: start).contains(Permission.denied))
    #expect(!events(since: start).contains("sha-256="))
  }

  @Test func `a management token that ends during a restore changes nothing`() throws {
    let start = server.open(.operatorSnapshotSave, [:], as: LoneServer.management).start
    let saved = Array(server.streamed[start...])
    var reader = MessagePackReader(saved.bytes)
    try reader.skip()
    var upload: [UInt8] = []
    StreamChunk.encode(Array(saved[reader.offset...]), isLast: true, into: &upload)
    try put("later")
    for isDeleted in [true, false] {
      let made = try server.call(.aclUpsertTokens, ["Tokens": [["Type": "management"]]])["Tokens"]?.array?.first
      let stream = server.open(.operatorSnapshotRestore, [:], as: try #require(made?["SecretID"]?.string)).stream
      if isDeleted { _ = try server.call(.aclDeleteTokens, ["AccessorIDs": [try #require(made?["AccessorID"])]]) }
      let start = server.streamed.count
      server.drive { $0.sendStream(stream, upload, at: $1, effects: &$2) }
      #expect(events(since: start).contains(Permission.denied) == isDeleted)
      if isDeleted { #expect(server.state.variable(ScopedName("later", in: "default")) != nil) }
    }
  }

  @Test func `nothing is stored under another spelling of a namespace`() throws {
    _ = try server.call(.namespaceUpsertNamespaces, ["Namespaces": [["Name": "Kx"]]])
    let job = #expect(throws: RPCErrorMessage.self) {
      try server.call(.jobRegister, registration("a", ["Namespace": "\u{212A}x"]))
    }
    #expect(job?.text.contains("nonexistent namespace") == true)
    let volume = #expect(throws: RPCErrorMessage.self) {
      try server.call(.hostVolumeCreate, ["Volume": ["Name": "v", "Namespace": "\u{212A}x", "PluginID": "mkdir"]])
    }
    #expect(volume?.text.contains("no such namespace") == true)
    _ = try server.call(.jobRegister, registration("a", ["Namespace": "Kx"]))
  }

  @Test func `a blocking query is checked again when it wakes`() throws {
    let policy = try server.policy(#"namespace "default" { policy = "read" }"#)
    let token = try server.token(policies: [policy])
    let waiting = server.send(
      .jobList, ["MinQueryIndex": .unsigned(server.state.jobsIndex), "AuthToken": .string(token)])
    _ = try server.call(.aclDeletePolicies, ["Names": [.string(policy)]])
    _ = try server.call(.jobRegister, registration("later"))
    let denial = Denial(reason: #"the token lacks list-jobs in the namespace "default""#)
    #expect(throws: RPCErrorMessage(denial.text)) { try server.answer(to: waiting) }
  }
}
