import Base
import JSON
import Testing

@testable import Client

@Suite struct TaskTemplateTests {
  private func play(_ text: String = "{{(nomadVar `a`).x}}", mode: String = "restart") throws -> AllocationPlayer {
    let block: Tree = ["DestPath": "f", "EmbeddedTmpl": .text(text), "ChangeMode": .text(mode), "ChangeSignal": "HUP"]
    return try AllocationPlayer(TestAllocation(tasks: [("main", [("Templates", [block])])]))
  }

  private func set(_ value: String, _ player: inout AllocationPlayer) {
    for query in player.machine.templates["main"]?.queries ?? [] {
      player.machine.handle(.success(["Items": ["x": .string(value)]]), to: query, of: "main")
    }
    player.advance()
  }

  @Test(arguments: [
    ("restart", ["stop main 5s"]), ("signal", ["signal main HUP"]), ("noop", []), ("script", ["runScript"]),
  ])
  func `a task waits for its variable and then tracks changes`(mode: String, action: [String]) throws {
    var player = try play(mode: mode)
    player.wait(.seconds(3))
    #expect(player.lastMessage("main")?.hasPrefix("Missing: nomad.var.block(a@") == true)
    #expect(player.take() == [])
    set("1", &player)
    player.report("main", .started)
    set("2", &player)
    player.wait(.seconds(4))
    set("3", &player)
    player.wait(.seconds(4))
    #expect(player.take() == ["start main"])
    player.wait(.seconds(1))
    #expect(player.take() == ["write f 3"] + action)
  }

  @Test(arguments: [
    ("{{(nomadVar `a`).y}}", "prints the item y, which does not exist"),
    ("{{with nomadVar `a`}}{{.y.Value | toJSON}}{{end}}", "prints the item y, which does not exist"),
    ("{{range nomadService `bd`}}.{{end}}", "lists the service bd, which has no instance"),
    ("{{(nomadVar `a`).x}}{{(nomadVar `a`).Keys}}", ""), ("{{or (nomadVar `a`).y.Value `z`}}", ""),
    ("{{range nomadService `bd`}}.{{else}}none{{end}}", ""),
  ])
  func `what is rendered as nothing is reported, unless the template expects that`(text: String, gap: String) throws {
    var player = try play(text)
    set("1", &player)
    player.report("main", .started)
    #expect(player.status == "running: Tasks are running")
    player.wait(.seconds(3))
    #expect(player.status == "running: Tasks are running" + (gap.isEmpty ? "" : "; a template of task main " + gap))
  }

  @Test func `a limit on templates is a setting, and names it`() throws {
    var rules = AllocationRules()
    (rules.templates.outputBytesMax, rules.templates.queriesPerTaskMax) = (3, 1)
    for (text, setting) in [
      ("four", "max_output_size"), ("{{nomadVarExists `a`}}{{nomadVarExists `b`}}", "max_queries_per_task"),
    ] {
      let block: Tree = ["DestPath": "f", "EmbeddedTmpl": .text(text)]
      let player = try AllocationPlayer(TestAllocation(tasks: [("main", [("Templates", [block])])]), rules: rules)
      #expect(player.messages("main").contains { $0.contains("raise \(setting) in") }, "\(player.messages("main"))")
    }
  }

  @Test func `a restarted agent recovers and restarts its task without a server`() throws {
    var player = try play()
    set("1", &player)
    player.report("main", .started)
    player = try AllocationPlayer(restoring: player.machine.encoded(), at: player.now)
    player.report("main", .recovered)
    player.exit("main", 1)
    player.wait(.seconds(3))
    #expect(player.take() == ["recover main", "start main"])
    player.report("main", .started)
    set("1", &player)
    player.wait(.seconds(60))
    #expect(player.take() == [])
  }

  @Test(arguments: [false, true])
  func `a restart keeps the task's edits unless the rendered text has changed`(hasChanged: Bool) throws {
    var player = try play(mode: "noop")
    set("1", &player)
    player.report("main", .started)
    player.exit("main", 1)
    if hasChanged { set("2", &player) }
    player.wait(.seconds(3))
    var files: [TaskSpecification.File] = []
    for case .start(let task) in player.directives { files += task.files }
    #expect(files.map(\.overwrites) == [true, hasChanged])
  }

  @Test func `an error fails a new task without revealing the value`() throws {
    var player = try play("{{(nomadVar `a`).x.Value | parseInt}}")
    set("secret", &player)
    #expect(
      player.messages("main").first { $0.hasPrefix("Template") }
        == "Template failed: f: line 1: error calling parseInt: invalid syntax, "
        + "at <(nomadVar \"a\").x.Value | parseInt>"
    )
    #expect(player.take() == [])
    #expect(player.status == "failed: Failed tasks")
  }

  @Test(arguments: ["V={{(nomadVar `a`).x.Value | parseInt}}", "V={{(nomadVar `a`).x}}"])
  func `a bad value is reported, and a running task keeps the last output`(text: String) throws {
    let block: Tree = ["DestPath": "f", "EmbeddedTmpl": .text(text), "Envvars": true]
    var player = try AllocationPlayer(TestAllocation(tasks: [("main", [("Templates", [block])])]))
    set("1", &player)
    player.report("main", .started)
    set("hunter2's", &player)
    player.wait(.seconds(60))
    #expect(player.take() == ["start main"])
    #expect(player.status.hasPrefix("running: Tasks are running; a template of task main cannot be rendered: f: "))
    #expect(!player.status.contains("hunter2"))
    set("2", &player)
    #expect(player.status == "running: Tasks are running")
    player.wait(.seconds(5))
    #expect(player.take() == ["write f V=2", "stop main 5s"])
  }

  @Test(arguments: [
    ("hunter2", "key `a`"), ("hunter2\n", "key `a` | trimSpace"), (#"{"x":"hunter2"}"#, "(key `a` | parseJSON).x"),
  ])
  func `a value of Consul is in no event`(value: String, pipeline: String) throws {
    var player = try play("{{with \(pipeline)}}{{key .}}{{end}}")
    let query = try #require(player.machine.templates["main"]?.queries.first)
    let bytes = Array(value.utf8)
    player.machine.handle(.success([["Value": .string(Base64.encode(bytes.bytes))]]), to: query, of: "main")
    player.advance()
    player.wait(.seconds(5))
    #expect(
      player.lastMessage("main")?.hasPrefix("Missing: kv.block([redacted])") == true, "\(player.messages("main"))")
  }

  @Test func `a short secret among hundreds of longer ones is in no event`() throws {
    var player = try play("{{with nomadVar `a`}}{{nomadVar .x.Value}}{{end}}")
    var items: JSONObject = ["x": "hunter2"]
    for number in 0..<300 { items["other\(number)"] = .string("a longer one \(number)") }
    let query = try #require(player.machine.templates["main"]?.queries.first)
    player.machine.handle(.success(["Items": .object(items)]), to: query, of: "main")
    player.advance()
    player.wait(.seconds(5))
    #expect(player.lastMessage("main")?.hasPrefix("Missing: nomad.var.block([redacted]@") == true)
  }

  @Test func `the words of a driver are shown without identities`() {
    let text = "cannot run /no/eyJhbGciOiJub25lIn0.eyJhIjoxfQ.c2ln: eyJ.txt is missing"
    #expect(text.withoutJWTs == "cannot run /no/[redacted]: eyJ.txt is missing")
  }

  @Test func `a task waits for its named identity, keeps it across restarts, and is told of renewals`() throws {
    let block: Tree = ["Name": "aws", "File": true, "ChangeMode": "signal", "ChangeSignal": "HUP"]
    var player = try AllocationPlayer(TestAllocation(tasks: [("main", [("Identities", [block])])]))
    let query = try #require(player.machine.templates["main"]?.queries.first)
    #expect(player.take() == [])
    player.machine.handle(.success("one"), to: query, of: "main")
    player.advance()
    #expect(player.take() == ["start main"])
    player.report("main", .started)
    player = try AllocationPlayer(restoring: player.machine.encoded(), at: player.now)
    player.report("main", .recovered)
    #expect(player.machine.token(for: query, of: "main") == "one")
    player.machine.handle(.success("two"), to: query, of: "main")
    player.advance()
    #expect(player.take() == ["recover main", "write secrets/nomad_aws.jwt two", "signal main HUP"])
  }

  @Test func `an identity is renewed halfway through its lifetime`() {
    // Issued at 100, expires at 160.
    let token = "e30.eyJpYXQiOjEwMCwgImV4cCI6MTYwfQ.x"
    #expect(NamedIdentity.timeToRenewal(of: token) == .seconds(30))
    #expect(NamedIdentity.timeToRenewal(of: token, at: WallTime(unixNanoseconds: 120_000_000_000)) == .seconds(10))
    #expect(NamedIdentity.timeToRenewal(of: token, at: WallTime(unixNanoseconds: 999_000_000_000)) == .zero)
    #expect(NamedIdentity.timeToRenewal(of: "e30.e30.x") == nil)
  }

  @Test func `an unsupported feature fails the task and is named`() throws {
    #expect(try play("{{connect `x`}}").messages("main").contains { $0.contains("needs Consul Connect") })
    #expect(try play(mode: "other").status == "failed: Failed tasks")
  }
}
