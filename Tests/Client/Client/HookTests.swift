import Base
import Templates
import Testing
import Wire
import Workload

@testable import Client

/// What happens before a task starts or restarts.
@Suite struct HookTests {
  private let artifacts: (String, Tree) = (
    "Artifacts", [["GetterSource": "http://x/a"], ["GetterSource": "http://x/b"]]
  )

  @Test func `each artifact is downloaded once, before the template that uses it`() throws {
    let template: (String, Tree) = ("Templates", [["SourcePath": "${NOMAD_TASK_DIR}/a", "DestPath": "f"]])
    var player = try AllocationPlayer(TestAllocation(tasks: [("main", [artifacts, template])]))
    player.report("main", .hook(.downloaded(failure: nil)))
    player.report("main", .hook(.downloaded(failure: "404")))
    #expect(player.events("main").suffix(2) == ["Failed Artifact Download", "Restarting"])
    #expect(player.machine.templates.isEmpty)
    player.wait(.seconds(3))
    player.report("main", .hook(.downloaded(failure: nil)))
    #expect(player.take() == ["download", "download", "download"])
    player.report("main", .hook(.answered(TemplateQuery(.file, "local/a"), .success("{{add 1 2}}"))))
    #expect(player.take() == ["start main"])
    #expect(player.machine.tasks[0].rendered == [0: "3"])
  }

  @Test(arguments: [
    ("http://u:hush@x/a?token=hush&checksum=md5:0", "http://REDACTED@x/a?token=REDACTED&checksum=md5:0"),
    ("http://u:hush/hush@x:1/a", "http://REDACTED@x:1/a"), ("http://[::1]:8/a@1", "http://[::1]:8/a@1"),
    ("git::ssh://x/a?ref=v1&sshkey=hush", "git::ssh://x/a?ref=v1&sshkey=REDACTED"),
    ("git@x:a?sshkey=hush", "git@x:a?sshkey=REDACTED"), ("https://x/a@1?hush", "https://x/a@1?REDACTED"),
    ("http://x/a?checksum=file:http://u:hush@x/sum", "http://x/a?checksum=REDACTED"),
    ("http://u:hush?x@x/a", "http://REDACTED"), ("http://u@x.org:hush/x@x/a", "http://REDACTED@x/a"),
    ("u:hush@x/a", "REDACTED@x/a"), ("http://u:1/hush@x/a", "http://REDACTED@x/a"),
    ("http://x:1/a?key=a@hush", "http://REDACTED"),
  ])
  func `a failed download is reported without the secrets in its source`(source: String, shown: String) throws {
    let block: (String, Tree) = ("Artifacts", [["GetterSource": .text(source)]])
    var player = try AllocationPlayer(TestAllocation(tasks: [("main", [block])]))
    player.report("main", .hook(.downloaded(failure: "unable to access 'https://hush@x/a'")))
    let messages = player.messages("main").joined(separator: "\n")
    #expect(messages.contains("artifact \(shown.quoted): unable to access") && !messages.contains("hush"))
  }

  @Test func `stopping a task cancels its download`() throws {
    var allocation = TestAllocation(tasks: [("main", [artifacts])])
    var player = try AllocationPlayer(allocation)
    allocation.desiredStatus = "stop"
    try player.update(allocation)
    #expect(player.take() == ["download", "cancelFetch"])
    #expect(player.machine.hasEnded)
  }

  @Test(arguments: [TaskReport.lost, .exited(TaskExit(code: 255))])
  func `after a reboot a task starts without a server, whatever its restart policy`(found: TaskReport) throws {
    var player = try AllocationPlayer(TestAllocation(restart: ["Attempts": 0]))
    player.report("main", .started)
    player.machine.bootID = "first"
    var host = TaskHost()
    host.attributes[NodeIDTaken.bootAttribute] = "second"
    player = try AllocationPlayer(restoring: player.machine.encoded(), at: player.now, host: host)
    player.report("main", found)
    #expect(player.take() == ["recover main"])
    player.wait(AllocationMachine.resumeDelay)
    #expect(player.take() == ["start main"])
  }

  @Test(arguments: [("secrets/key", true), ("${NOMAD_SECRETS_DIR}", true), ("local", false)])
  func `after a reboot only the artifacts in secrets are fetched again`(destination: String, isLost: Bool) throws {
    let artifact: Tree = ["GetterSource": "http://x/a", "RelativeDest": .text(destination)]
    var player = try AllocationPlayer(TestAllocation(tasks: [("main", [("Artifacts", [artifact])])]))
    player.report("main", .hook(.downloaded(failure: nil)))
    player.report("main", .started)
    player.machine.bootID = "first"
    var host = TaskHost()
    host.attributes[NodeIDTaken.bootAttribute] = "second"
    player = try AllocationPlayer(restoring: player.machine.encoded(), at: player.now, host: host)
    player.report("main", .lost)
    player.wait(AllocationMachine.resumeDelay)
    if isLost { player.report("main", .hook(.downloaded(failure: nil))) }
    #expect(player.take() == (isLost ? ["recover main", "download", "start main"] : ["recover main", "start main"]))
  }

  @Test func `restarting all tasks repeats the prestart task`() throws {
    var player = try AllocationPlayer(
      TestAllocation(tasks: [("main", []), ("pre", [("Lifecycle", ["Hook": "prestart"])])]))
    for _ in 0..<2 {
      #expect(player.take() == ["start pre"])
      player.report("pre", .started)
      player.exit("pre", 0)
      player.report("main", .started)
      player.machine.groupRestart = .lifecycle
      player.advance()
      #expect(player.take() == ["start main", "stop main 5s"])
      player.exit("main", 130)
    }
  }

  @Test(arguments: [0, 1, 60, 61, 16384])
  func `a payload survives a round trip through Snappy`(count: Int) {
    let bytes = (0..<count).map { UInt8(truncatingIfNeeded: $0) }
    let stored = Snappy.wrap(bytes)
    let expanded = Snappy.expand(stored.bytes)
    #expect(expanded == bytes)
  }
}
