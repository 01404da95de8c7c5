import Base
import JSON
import Templates
import Testing
import Workload

@testable import Client

/// Templates together with each other, with restarts, with services and with the operator's settings.
@Suite struct TemplateChangeTests {
  private static let variable = "{{(nomadVar `a`).x}}"

  private func block(_ file: String, _ text: String = variable, _ members: [(String, Tree)] = []) -> Tree {
    .map([("DestPath", .text(file)), ("EmbeddedTmpl", .text(text)), ("Splay", .seconds(5))] + members)
  }

  private let hangUp: [(String, Tree)] = [("ChangeMode", "signal"), ("ChangeSignal", "SIGHUP")]

  private func running(
    _ blocks: [Tree], _ allocation: TestAllocation = TestAllocation(), rules: AllocationRules = AllocationRules()
  ) throws -> AllocationPlayer {
    var allocation = allocation
    allocation.tasks[0].1.append(("Templates", .list(blocks)))
    var player = try AllocationPlayer(allocation, rules: rules)
    set("1", &player)
    player.report("main", .started)
    return player
  }

  private func set(_ value: String, _ player: inout AllocationPlayer) {
    for query in player.machine.templates["main"]?.queries ?? [] {
      let answer: JSONValue = query.kind == .variable ? ["Items": ["x": .string(value)]] : .array([])
      player.machine.handle(.success(answer), to: query, of: "main")
    }
    player.advance()
  }

  /// The files of the last start.
  private func files(_ player: AllocationPlayer) -> [String] {
    var texts: [String] = []
    for case .start(let task) in player.directives {
      texts = task.files.map { String(decoding: $0.bytes, as: UTF8.self) }
    }
    return texts
  }

  @Test(arguments: [(1, 20), (3, 10)])
  func `a change is written after the least wait, and a stream of changes after the longest`(changes: Int, rest: Int64)
    throws
  {
    let wait: Tree = ["Min": .seconds(20), "Max": .seconds(40)]
    var player = try running([block("f", Self.variable, [("ChangeMode", "noop"), ("Wait", wait)])])
    for change in 1...changes {
      player.wait(.seconds(15))
      set("v\(change)", &player)
    }
    player.wait(.seconds(rest - 1))
    #expect(player.take() == ["start main"])
    player.wait(.seconds(1))
    #expect(player.take() == ["write f v\(changes)"])
  }

  @Test func `all files of a change are written before one signal`() throws {
    var player = try running([block("cert", Self.variable, hangUp), block("key", Self.variable, hangUp)])
    set("2", &player)
    player.wait(.seconds(11))
    #expect(player.take() == ["start main", "write cert 2", "write key 2", "signal main SIGHUP"])
  }

  @Test func `a restart replaces the signal, and sees all files`() throws {
    var player = try running([block("a"), block("b", Self.variable, hangUp), block("c")])
    set("2", &player)
    player.wait(.seconds(11))
    #expect(player.take() == ["start main", "write a 2", "write b 2", "write c 2", "stop main 5s"])
  }

  @Test func `a change waits for the script of the one before`() throws {
    var player = try running([block("f", Self.variable, [("ChangeMode", "script")])])
    for value in ["2", "3"] {
      set(value, &player)
      player.wait(.seconds(11))
    }
    #expect(player.take() == ["start main", "write f 2", "runScript"])
    player.report("main", .hook(.scriptEnded(ChangeScript(ChangeScriptBlock()), .success(0))))
    player.wait(.seconds(5))
    #expect(player.take() == ["write f 3", "runScript"])
  }

  @Test func `a template that reads a later one changes with it`() throws {
    var player = try running([
      block("local/all", "<{{file `/local/key`}}>", hangUp), block("local/key", Self.variable, hangUp),
    ])
    set("2", &player)
    player.wait(.seconds(11))
    #expect(player.take() == ["start main", "write local/all <2>", "write local/key 2", "signal main SIGHUP"])
  }

  @Test func `a template waits for the file of another that still lacks data`() throws {
    let blocks: Tree = [block("local/all", "<{{file `/local/key`}}>"), block("local/key")]
    var player = try AllocationPlayer(TestAllocation(tasks: [("main", [("Templates", blocks)])]))
    let queries = player.machine.templates["main"]?.queries ?? []
    let variable = try #require(queries.first { $0.kind == .variable })
    let file = try #require(queries.first { $0.kind == .file })
    player.machine.handle(.failure(TaskFailure(.setup, "no leader")), to: variable, of: "main")
    player.report("main", .hook(.answered(file, .failure(TaskFailure(.setup, "no such file")))))
    player.machine.handle(.success(["Items": ["x": "1"]]), to: variable, of: "main")
    player.advance()
    #expect(files(player) == ["<1>", "1"])
  }

  @Test(arguments: [true, false]) func `render_templates evaluates templates for each restart`(hasServer: Bool) throws {
    var allocation = TestAllocation()
    allocation.restart = ["Attempts": 2, "Interval": .seconds(60), "Delay": .seconds(2), "RenderTemplates": true]
    var player = try running(
      [block("t", "{{timestamp `unix`}}"), block("o", Self.variable, [("Once", true)])], allocation)
    #expect(files(player) == ["1797492099", "1"])
    player.exit("main", 1)
    player.wait(.seconds(3))
    if hasServer { set("2", &player) } else { player.wait(TaskTemplates.refreshTimeout) }
    #expect(files(player) == ["1797492101", hasServer ? "2" : "1"])
    #expect(player.machine.templates["main"]?.queries == [])
  }

  @Test func `render_templates reads a template's source again`() throws {
    var allocation = TestAllocation(tasks: [("main", [("Templates", [["DestPath": "f", "SourcePath": "local/s"]])])])
    allocation.restart = ["Attempts": 2, "Interval": .seconds(60), "Delay": .seconds(2), "RenderTemplates": true]
    var player = try AllocationPlayer(allocation)
    for text in ["old", "new"] {
      let query = try #require(player.machine.templates["main"]?.queries.first)
      player.report("main", .hook(.answered(query, .success(text))))
      #expect(files(player) == [text])
      _ = player.take()
      player.report("main", .started)
      player.exit("main", 1)
      player.wait(.seconds(3))
    }
  }

  @Test func `a template always sees the services of its own allocation`() throws {
    let allocation = TestAllocation(group: [("Services", [["Name": "db", "Provider": "nomad"]])])
    #expect(files(try running([block("f", "{{len (nomadService `db`)}}")], allocation)) == ["1"])
  }

  @Test func `a list of variables keeps the slash of its prefix`() throws {
    let player = try running([block("f", "{{nomadVarList `/app/`}}")])
    #expect(player.machine.templates["main"]?.queries.map(\.name) == ["app/"])
  }

  @Test func `a missing environment variable is named`() throws {
    let player = try running([block("f", "{{mustEnv `NOT_SET`}}")])
    #expect(player.messages("main").contains { $0.contains("required environment variable NOT_SET is empty") })
  }

  @Test(arguments: [true, false]) func `the operator can open the sandbox`(isSandboxed: Bool) throws {
    var rules = AllocationRules()
    rules.templates.isSandboxed = isSandboxed
    let blocks: Tree = [block("f", "{{file `/etc/a`}}"), ["DestPath": "g", "SourcePath": "/etc/b"]]
    let player = try AllocationPlayer(TestAllocation(tasks: [("main", [("Templates", blocks)])]), rules: rules)
    #expect(player.machine.hasEnded == isSandboxed)
    #expect(
      player.machine.templates["main"]?.queries.map(\.name).sorted() == (isSandboxed ? nil : ["/etc/a", "/etc/b"]))
  }

  @Test func `the operator can deny functions`() throws {
    var rules = AllocationRules()
    rules.templates.deniedFunctions = ["sprig_*"]
    let player = try running([block("f", "{{toUpper `a` | sprig_lower}}")], rules: rules)
    #expect(player.messages("main").contains { $0.contains("sprig_lower: function is disabled") })
  }

  @Test(arguments: [
    ("*Encode", true), ("base64*code", true), ("*64**co*", true), ("*", true), ("*Decode", false),
    ("base64En*Encode", false), ("base64", false),
  ])
  func `a star stands anywhere in the name of a denied function`(pattern: String, isDenied: Bool) throws {
    var rules = AllocationRules()
    rules.templates.deniedFunctions = [pattern]
    let player = try running([block("f", "{{base64Encode `a`}}")], rules: rules)
    #expect(player.messages("main").contains { $0.contains("function is disabled") } == isDenied)
  }

  @Test(arguments: ["mustEnv `A`", "envOrDefault `A` `b`"])
  func `a function is denied with its variants`(call: String) throws {
    var rules = AllocationRules()
    rules.templates.deniedFunctions = ["env"]
    let player = try running([block("f", "{{\(call)}}")], rules: rules)
    #expect(player.messages("main").contains { $0.contains("function is disabled") })
  }

  @Test(arguments: [false, true]) func `the operator sets and bounds the wait`(hasOwn: Bool) throws {
    var rules = AllocationRules()
    (rules.templates.waitMin, rules.templates.boundMin) = (.seconds(20), .seconds(20))
    let own: [(String, Tree)] = hasOwn ? [("Wait", ["Min": 0, "Max": 0])] : []
    var player = try running([block("f", Self.variable, [("ChangeMode", "noop")] + own)], rules: rules)
    set("2", &player)
    player.wait(.seconds(19))
    #expect(player.take() == ["start main"])
    player.wait(.seconds(1))
    #expect(player.take() == ["write f 2"])
  }
}
