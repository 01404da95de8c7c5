import Base
import JSON
import JobFile
import Templates
import Testing
import Wire
import Workload

@testable import Client

/// Work and memory whose amount a job decides.
@Suite struct FairnessTests {
  private func failure(_ members: [(String, Tree)]) throws -> String {
    var player = try AllocationPlayer(TestAllocation(tasks: [("main", members)]))
    #expect(player.take() == [])
    #expect(player.status == "failed: Failed tasks")
    return player.messages("main").joined(separator: "\n")
  }

  private func allocation(_ number: Int, job: String, _ members: [(String, Tree)] = []) -> TestAllocation {
    let id = "\(10_000_000 + number)-474b-6b28-1f65-17cab3dfe365"
    return TestAllocation(id: id, tasks: [("main", members)], job: [("ID", .text(job))])
  }

  private func client(_ allocations: [TestAllocation]) -> (World, FakeServer) {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1])
    (server.allocations, server.allocationIndex) = (allocations, 10)
    return (world, server)
  }

  @Test(arguments: ["fail", "delay"]) func `a task that fails at once is not restarted at once`(mode: String) throws {
    var allocation = TestAllocation()
    allocation.restart = ["Attempts": 1_000_000, "Interval": 0, "Delay": 0, "Mode": .text(mode)]
    var player = try AllocationPlayer(allocation)
    player.report("main", .failed(TaskFailure(.driver, "no", isFinal: false)))
    #expect(player.take() == ["start main"])
    player.wait(.milliseconds(200))
    #expect(player.take() == ["start main"])
  }

  @Test func `all texts of a config share one limit`() throws {
    let list = "[\(Array(repeating: "1", count: 50).joined(separator: ","))]"
    let text = Tree.text("%{for a in \(list)}%{for b in \(list)}%{endfor}%{endfor}")
    var one = try AllocationPlayer(TestAllocation(tasks: [("main", [("Config", ["args": [text]])])]))
    #expect(one.take() == ["start main"])
    #expect(try failure([("Config", ["args": .list(Array(repeating: text, count: 40))])]).contains("too much work"))
  }

  @Test(arguments: ["Env", "Services"]) func `replacing variables has a limit on its result`(place: String) throws {
    let text = Tree.text(String(repeating: "${NOMAD_META_a}", count: 200))
    let user: Tree = place == "Env" ? ["A": text] : [["Name": "s", "Provider": "nomad", "Tags": [text]]]
    let meta: Tree = ["a": .text(String(repeating: "x", count: 100_000))]
    #expect(try failure([("Meta", meta), (place, user)]).contains("too much work"))
  }

  @Test(arguments: ["/*\n", "@", "${"]) func `a malformed config reports only its first errors`(piece: String) {
    var steps = 1000
    let result = DriverText.evaluate("${" + String(repeating: piece, count: 20_000), steps: &steps) { _ in nil }
    let error = #expect(throws: JobFileError.self) { try result.get() }
    #expect((1...4).contains(error?.diagnostics.count ?? 0))
  }

  @Test func `types, splats, literal keys and loops in a config count against its budget`() {
    let list = "[" + String(repeating: "0,", count: 500) + "]"
    let doubling = String(repeating: "%{ for x in [true ? [] : [[x, x]]] }", count: 15)
    let path = String(repeating: ".a", count: 100)
    let texts: [String] = [
      "%{ for x in [0] }" + doubling + String(repeating: "%{ endfor }", count: 16),
      "%{ for x in [missing] }${[for y in \(list) : x][*]\(path)}%{ endfor }",
      "%{ for x in \(list) }${meta[0.1]}%{ endfor }",
      "%{ for x in \(list) }" + String(repeating: "${x}", count: 500) + "%{ endfor }",
    ]
    for text in texts {
      var steps = 10_000
      _ = DriverText.evaluate(text, steps: &steps) { $0 == "missing" ? nil : "" }
      #expect(steps < 0 && steps > -20_000, "\(text.prefix(40))")
    }
  }

  @Test(arguments: [(257, 1), (4, 10_000)]) func `the mounts of a task have limits`(count: Int, bytes: Int) throws {
    let mount: Tree = ["Volume": "v", "Destination": .text(String(repeating: "a", count: bytes))]
    let mounts = Tree.list(Array(repeating: mount, count: count))
    #expect(try failure([("Driver", "exec"), ("VolumeMounts", mounts)]).contains("a task can have 256 mounts"))
  }

  @Test func `a resolver file from a template has a limit`() throws {
    let block: Tree = ["DestPath": "resolv.conf", "EmbeddedTmpl": .text(String(repeating: "a", count: 70_000))]
    #expect(try failure([("Templates", [block])]).contains("resolv.conf exceeds"))
  }

  @Test func `the path of a check has a limit after interpolation`() throws {
    let check: Tree = ["Name": "up", "Type": "http", "Path": "/${A}${A}"]
    let services: Tree = [["Name": "s", "Provider": "nomad", "Checks": [check]]]
    let environment: Tree = ["A": .text(String(repeating: "a", count: 10_000))]
    #expect(try failure([("Env", environment), ("Services", services)]).contains("the path exceeds 16384 bytes"))
  }

  @Test(arguments: ["Meta", "CanaryMeta", "TaggedAddresses"])
  func `the maps of a service have a limit`(field: String) throws {
    let keys: [(String, Tree)] = (1000...1256).map { ("k\($0)", Tree.text("v")) }
    let service: Tree = ["Name": "s", "Provider": "consul", field: .map(keys)]
    #expect(try failure([("Services", [service])]).contains("can have 256 keys"))
  }

  @Test func `numbering equal services counts as work`() throws {
    let service: Tree = ["Name": "s", "Provider": "nomad", "PortLabel": .text(String(repeating: "0", count: 4000))]
    #expect(try failure([("Services", .list(Array(repeating: service, count: 150)))]).contains("too much work"))
  }

  @Test func `the directories of all templates share one limit`() throws {
    let path = String(repeating: "a/", count: 100)
    let blocks: [Tree] = (0..<30).map { ["DestPath": .text("\($0)/\(path)f"), "EmbeddedTmpl": "x"] }
    #expect(try failure([("Templates", .list(blocks))]).contains("too much work"))
  }

  @Test func `all templates of a task share one limit`() throws {
    let text =
      "{{$a := sprig_repeat 1000 `x`}}{{$b := sprig_repeat 4000 $a}}{{range loop 6}}{{if eq $b $b}}{{end}}{{end}}"
    let blocks: [Tree] = (0..<8).map { ["DestPath": .text("f\($0)"), "EmbeddedTmpl": .text(text)] }
    #expect(try failure([("Templates", .list(blocks))]).contains("together exceed their work limit"))
  }

  @Test func `what a task reads is bounded in memory`() throws {
    let block: Tree = ["DestPath": "f", "EmbeddedTmpl": "{{range loop 20}}{{len (file (print `/local/` .))}}{{end}}"]
    var player = try AllocationPlayer(TestAllocation(tasks: [("main", [("Templates", [block])])]))
    let large = JSONValue.string(String(repeating: "x", count: 2 << 20))
    for query in player.machine.templates["main"]?.queries ?? [] {
      player.machine.handle(.success(large), to: query, of: "main")
    }
    player.advance()
    #expect(player.messages("main").contains { $0.hasSuffix("raise max_input_size in the client's template block") })
  }

  @Test func `the report of a task takes only its own allocation further`() throws {
    var (allocationTable, effects) = (AllocationTable(), Effects(seed: 1))
    let now = Moment(instant: .start, wall: WallTime(unixNanoseconds: 0))
    let all = try (0..<3).map { try AllocationMachine(AllocationPlayer.decode(allocation($0, job: "a")), at: now) }
    for machine in all { allocationTable.machines[machine.id] = machine }
    allocationTable.advancesAt = .start
    _ = allocationTable.advanceAllocations(only: all[1].id, at: now, &effects)
    #expect(all.map { allocationTable.machines[$0.id]?.tasks[0].phase } == [.waiting, .starting, .waiting])
    #expect(allocationTable.advancesAt == .start)
  }

  @Test func `the report of a task does not take away the deadline of restored allocations`() throws {
    var (allocationTable, effects) = (AllocationTable(), Effects(seed: 1))
    let now = Moment(instant: .start, wall: WallTime(unixNanoseconds: 0))
    let all = try (0..<2).map { try AllocationMachine(AllocationPlayer.decode(allocation($0, job: "a")), at: now) }
    for machine in all { allocationTable.machines[machine.id] = machine }
    allocationTable.restored.unconfirmed = [all[0].id]
    allocationTable.restored.waitsUntil = .start
    _ = allocationTable.advanceAllocations(only: all[1].id, at: now, &effects)
    #expect(allocationTable.deadline == .start)
    _ = allocationTable.advanceAllocations(at: now, &effects)
    #expect(allocationTable.machines[all[0].id]?.tasks[0].phase == .starting)
  }

  @Test func `starts that do not fit into a turn follow in later ones`() throws {
    var allocationTable = AllocationTable()
    var effects = Effects(seed: 1)
    let now = Moment(instant: .start, wall: WallTime(unixNanoseconds: 0))
    for number in 0..<60 {
      let machine = try AllocationMachine(AllocationPlayer.decode(allocation(number, job: "a")), at: now)
      allocationTable.machines[machine.id] = machine
    }
    var counts: [Int] = []
    repeat {
      allocationTable.remainingBudget = WorkMeter.turnLimit
      counts.append(
        allocationTable.advanceAllocations(at: now, &effects).count {
          if case .task(.start) = $0 { true } else { false }
        })
    } while allocationTable.advancesAt != nil && counts.count < 60
    #expect(counts.count > 1 && counts.reduce(0, +) == 60)
  }

  @Test func `the checks of one job cannot take all descriptors`() throws {
    let checks: [Tree] = (0..<100).map { ["Name": .text("c\($0)"), "Type": "tcp", "Interval": 1] }
    var many = (0..<3).map { allocation($0, job: "many") }
    for index in many.indices {
      many[index].group = [
        ("Services", [["Name": "s", "Provider": "nomad", "PortLabel": "80", "Checks": .list(checks)]])
      ]
    }
    let (world, _) = client(many)
    world.run(.seconds(5))
    let started = world.events.count { if case .task(.check) = $0 { true } else { false } }
    #expect(started == AllocationRules().runningChecksMax)
  }

  @Test func `a check advances only its own allocation, and those that wait for its room`() throws {
    var table = AllocationTable()
    var effects = Effects(seed: 1)
    let start = Moment(instant: .start, wall: WallTime(unixNanoseconds: 0))
    let check: Tree = ["Name": "up", "Type": "tcp", "Interval": .seconds(10)]
    table.host.rules.runningChecksMax = 1
    for number in 0..<5 {
      var one = allocation(number, job: "a")
      one.group = [("Services", [["Name": "s", "Provider": "nomad", "PortLabel": "80", "Checks": [check]]])]
      let machine = try AllocationMachine(AllocationPlayer.decode(one), at: start)
      table.machines[machine.id] = machine
    }
    _ = table.advanceAllocations(at: start, &effects)
    let now = Moment(instant: .start + .seconds(5), wall: start.wall)
    var checked: Set<AllocationID> = []
    var visits: [Int] = []
    for _ in 0..<5 {
      var outputs: [AllocationTable.Output] = []
      table.remainingBudget = WorkMeter.turnLimit
      visits.append(table.advanceChecks(at: now, &effects, into: &outputs).count)
      for case .task(.check(let task, let number, _)) in outputs {
        let report = TaskReport.checked(number: number, .connected)
        table.handle(report, of: task, at: now, &effects)
        _ = table.deferAdvancing(after: report, of: task.allocation, at: now.instant)
        checked.insert(task.allocation)
      }
    }
    #expect(visits == [5, 2, 2, 2, 2])
    #expect(checked.count == 5 && table.advancesAt == nil)
  }

  @Test func `the watches of one job leave room for those of another`() throws {
    let block = { (text: String) -> (String, Tree) in ("Templates", [["DestPath": "f", "EmbeddedTmpl": .text(text)]]) }
    let many = (0..<5).map {
      allocation($0, job: "many", [block("{{range loop 250}}{{nomadVarExists (print .)}}{{end}}")])
    }
    let (world, _) = client(many + [allocation(9, job: "one", [block("{{nomadVarExists `a`}}")])])
    world.client.handleTimeout(at: world.now, effects: &world.clientEffects)
    for _ in 0..<500 where world.client.watches.watches.count < 1251 { world.run(.milliseconds(1)) }
    let calling = world.client.watches.watches.values.filter { $0.query.call != nil }.map(\.owner.id)
    #expect(world.client.watches.watches.count == 1251)
    #expect(calling.count { $0 == "many" } == TemplateWatch.nonBlockingPerJobMax && calling.contains("one"))
  }

  @Test func `a task that waits to restart does not keep the loop busy while its group stops`() throws {
    var allocation = TestAllocation(group: [("ShutdownDelay", .seconds(30))])
    var player = try AllocationPlayer(allocation)
    player.exit("main", 1)
    allocation.desiredStatus = "stop"
    try player.update(allocation)
    player.wait(.seconds(30))
    #expect(player.machine.hasEnded)
  }
}
