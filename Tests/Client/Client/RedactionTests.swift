import Base
import JSON
import Templates
import Testing
import Workload

@testable import Client

@Suite struct RedactionTests {
  /// A running task with a variable of which `secret` is a part.
  private func play(_ secret: String, isOnce: Bool = false, services: Tree = []) throws -> AllocationPlayer {
    let block: Tree = [
      "DestPath": "f", "EmbeddedTmpl": "V=local:/x:{{(nomadVar `a`).x}}", "Envvars": true, "ChangeMode": "noop",
      "Once": isOnce ? true : false,
    ]
    var player = try AllocationPlayer(
      TestAllocation(tasks: [("main", [("Templates", [block]), ("Services", services)])]))
    set(secret, &player)
    try #require(player.take() == ["start main"])
    player.report("main", .started)
    return player
  }

  private func set(_ value: String, _ player: inout AllocationPlayer) {
    for query in player.machine.templates["main"]?.queries ?? [] {
      player.machine.handle(.success(["Items": ["x": .string(value)]]), to: query, of: "main")
    }
    player.advance()
  }

  private func shown(_ text: String, _ player: inout AllocationPlayer) -> String? {
    player.report("main", .message(text, details: [:]))
    return player.lastMessage("main")
  }

  @Test(arguments: [
    TaskReport.notWritten(TaskFailure(.setup, "cannot write local/hunter2/f")),
    .failed(TaskFailure(.driver, "the option \"hunter2\" is not allowed")),
    .message("Downloading image", details: ["image": "hunter2"]),
    .exited(TaskExit(code: 1, message: "no hunter2")),
  ])
  func `no report of a driver brings a secret into an event`(report: TaskReport) throws {
    var player = try play("hunter2")
    player.report("main", report)
    let events = String(decoding: player.machine.tasks[0].state.events.bytes, as: UTF8.self)
    #expect(!events.contains("hunter2") && events.contains("[redacted]"))
  }

  @Test func `the servers get a short report of a failing check, without secrets`() throws {
    let block: Tree = ["Name": "hunter2", "Type": "script", "Command": "true"]
    let player = try play("hunter2", services: [["Name": "web", "Provider": "consul", "Checks": [block]]])
    let check = try #require(player.machine.services.defined.first?.checks.first)
    let report = player.machine.describe(check, problem: "no hunter2 " + String(repeating: "x", count: 500))
    #expect(report.check == "[redacted]")
    #expect(report.problem.hasPrefix("no [redacted] x") && report.problem.utf8.count == 200)
  }

  @Test(arguments: [
    ("hunter2,swordfish", "swordfish"), ("SwordFish", "swordfish"), ("app/hunter2/", "app/hunter2"),
    ("correct-horse-battery-staple", "correct-horse-batt"), ("äöü-!?", "äöü-!?"),
  ])
  func `a secret is known when an error has split, folded or cut it`(secret: String, quoted: String) throws {
    var player = try play(secret)
    #expect(shown("no <\(quoted)>", &player) == "no <[redacted]>")
  }

  @Test(arguments: [
    ("ZQXqa?ZQXqb#ZQXqc", "at mount/appZQXqa", "at mount/app[redacted]"),
    ("ZQXaa//ZQXbb+ZQXcc", "kv/ZQXaa/ZQXbb%2BZQXcc?", "kv/[redacted]/[redacted]%2B[redacted]?"),
    ("a b:c:horse", "mode horse", "mode [redacted]"), ("Host7.lan/app", "lookup host7.lan", "lookup [redacted].lan"),
    ("a?0123456789abc", "cut 012345678", "cut [redacted]"), ("my-secret", "no secret exists", "no secret exists"),
    ("redis://a:hunter2@b", "pulling redis", "pulling redis"),
    (String(repeating: "no such host ", count: 50) + "pw1234", "such pw1234", "such [redacted]"),
  ])
  func `the words of a secret are removed, and those of the message stay`(
    secret: String, text: String, expected: String
  ) throws {
    var player = try play(secret)
    #expect(shown(text, &player) == expected)
  }

  @Test(arguments: [true, false])
  func `a secret is known after a restart of the agent, without servers`(isOnce: Bool) throws {
    let before = try play("hunter2", isOnce: isOnce)
    let record = before.machine.encoded()
    #expect(!String(decoding: record, as: UTF8.self).contains("hunter2"))
    var player = try AllocationPlayer(restoring: record, at: before.now)
    player.report("main", .recovered)
    #expect(shown("no hunter2", &player) == "no [redacted]")
  }

  @Test func `a replaced secret is known until it has left the task's variables`() throws {
    var player = try play("hunter2")
    set("hunter3", &player)
    #expect(shown("hunter2 hunter3", &player) == "[redacted] [redacted]")
    player.wait(.minutes(1))
    set("hunter4", &player)
    #expect(player.machine.tasks[0].templateSecrets.values == ["hunter3", "hunter4"])
  }

  @Test func `a number in Vault is a secret`() {
    let answer: JSONValue = ["data": ["data": ["pin": 12_345_678, "version": 1]]]
    let secrets = TemplateSecrets().updated(with: [(TemplateQuery(.vaultRead, "a"), answer)], keepingThoseIn: "")
    #expect(secrets.values == ["12345678"])
  }

  @Test(arguments: ["true", "client"])
  func `a secret that is a common word changes no fixed text`(secret: String) throws {
    var player = try play(secret)
    #expect(player.lastMessage("main") == "Task started by client")
    player.report("main", .notWritten(TaskFailure(.setup, "no room")))
    #expect(player.machine.tasks[0].state.decodedEvents().contains { $0.details["fails_task"] == "true" })
  }

  @Test func `a long text is not searched whole, even for a task without secrets`() throws {
    var run = try play("hunter2").machine.tasks[0]
    run.holdsSecrets = false
    let long = String(repeating: "a", count: 100_000)
    #expect(run.redacted(long).utf8.count == TemplateSecrets.longestBytes)
    #expect("https://user:\(long)@example.com".withoutURLSecrets == "REDACTED")
    #expect("https://example.com/?ref=a&\u{301}key=secret".withoutURLSecrets == "REDACTED")
    #expect("at https://\u{301}user:secret@\u{301}host".withoutSecretsOfURLs == "at REDACTED")
  }

  @Test func `a message is withheld if its task has too many secrets or variables`() throws {
    var run = try play("hunter2").machine.tasks[0]
    run.rendered[0] = String(repeating: "\n", count: 20_000)
    #expect(run.redacted("no").hasPrefix("[redacted, because"))
    run.rendered[0] = ""
    #expect(run.redacted("no") == "no")
    run.templateSecrets = TemplateSecrets(values: Array(repeating: "hunter2", count: TemplateSecrets.countMax))
    #expect(run.redacted("no").hasPrefix("[redacted, because"))
  }

  @Test func `secrets are searched as bytes`() throws {
    #expect("aaabaab".replacingBytes(of: "aab", with: "x") == "axx")
    #expect(!"abab".containsBytes(of: "abb"))
    #expect(try play("+-+-").machine.tasks[0].redacted("no +-+-\u{301}") == "no [redacted]\u{301}")
  }

  @Test func `any number of JWTs is redacted`() {
    let text = (0..<100).map { "eyJ\($0).a.a " }.joined()
    #expect(text.withoutJWTs == String(repeating: "[redacted] ", count: 100))
  }

  @Test func `many secrets are stored and searched within bounds`() throws {
    var run = try play("hunter2").machine.tasks[0]
    run.templateSecrets = TemplateSecrets(values: (10_000..<30_000).map { "key-\($0)" })
    #expect(run.templateSecrets.stored.count == (64 << 10) / 9)
    #expect(run.redacted("no key-29999") == "no [redacted]")
    #expect(run.redacted(run.templateSecrets.values.joined()).hasPrefix("[redacted, because"))
  }
}
