import Base
import Client
import HTTP
import Testing

@testable import Runner

/// A container machine, and an engine with room for its one container.
private struct ContainerWorld {
  enum Container: Equatable {
    case created, running
    case exited(Int)
  }

  var machine: ContainerMachine
  var random: RandomSource
  var now = Instant.start
  /// The chance that a call fails before the engine has carried it out, and again afterwards.
  var faults = 0.0
  var container: Container?
  var record: TaskExit?
  var isPodman = false
  /// The engine answers every `create` with 500.
  var refuses = false
  var starts = 0
  var calls: [ContainerMachine.Call] = []
  var outcomes: [TaskReport] = []
  private var pending: [ContainerMachine.Call] = []

  init(seed: UInt64 = 1) {
    machine = ContainerMachine(RunnerHost.task("t", ""), wantsProcess: seed % 2 == 0)
    random = RandomSource(seed: seed)
    isPodman = seed % 3 == 0
  }

  /// Answers one call, in any order; time passes if none can be.
  mutating func step() {
    while let directive = machine.nextDirective() { perform(directive) }
    let ready = pending.indices.filter { pending[$0] != .wait || container != .running || random.chance(faults) }
    guard let index = ready.randomElement(using: &random) else {
      now = max(now, min(machine.deadline ?? .distantFuture, now + .seconds(1)))
      return machine.handleTimeout(at: now)
    }
    let call = pending.remove(at: index)
    var answer: Result<JSONValue, HTTPRequestFailure> = .failure(HTTPRequestFailure(status: 0, text: "EOF"))
    if !random.chance(faults), call != .wait || container != .running {
      let result = carryOut(call)
      if !random.chance(faults) { answer = result }
    }
    machine.handle(answer, to: call, at: now)
  }

  mutating func run(steps: Int = 30) { for _ in 0..<steps { step() } }

  /// The calls under way are lost.
  mutating func restartAgent() {
    (machine, pending) = (ContainerMachine(RunnerHost.task("t", ""), wantsProcess: false), [])
    machine.recover(exit: record)
  }

  private mutating func perform(_ directive: ContainerMachine.Directive) {
    switch directive {
    case .prepare: machine.handleImage(on: isPodman ? .podman5 : .docker, checks: [.freePorts])
    case .probe:
      let lost = HTTPRequestFailure(status: 0, text: "EOF")
      machine.handle(random.chance(faults) ? .failure(lost) : .success(.clear), at: now)
    case .sendRequest(let call): (pending, calls) = (pending + [call], calls + [call])
    case .drainLogs: machine.handleLogsDrained()
    case .store(let exit):
      if !random.chance(faults) { record = exit }
      machine.handleExitStored(record != nil)
    case .end(let outcome): outcomes.append(outcome)
    case .followLogs, .followLocalLogs, .checkLogs, .recordVolumes, .report, .watchProcess, .watchNetwork: break
    }
  }

  private mutating func carryOut(_ call: ContainerMachine.Call) -> Result<JSONValue, HTTPRequestFailure> {
    switch (call, container) {
    case (.create, _) where refuses: return .failure(HTTPRequestFailure(status: 500, text: "no such runtime"))
    case (.create, nil): container = .created
    case (.create, _): return .failure(HTTPRequestFailure(status: isPodman ? 500 : 409, text: "name in use"))
    case (_, nil): return .failure(HTTPRequestFailure(status: 404, text: "no such container"))
    case (.start, .running), (.interrupt, _), (.signal, _): break
    case (.start, _): (container, starts) = (.running, starts + 1)
    case (.remove, _): container = nil
    case (.unpause, _): return .failure(HTTPRequestFailure(status: 500, text: "it is not paused"))
    case (.stop, _): if container == .running { container = .exited(137) }
    case (_, .created): return .success(["State": ["Status": "created"]])
    case (_, .running): return .success(["State": ["Status": "running", "Running": true]])
    case (_, .exited(let code)):
      let code = JSONValue.integer(Int64(code))
      return .success(["StatusCode": code, "State": ["Status": "exited", "ExitCode": code]])
    }
    return .success(.null)
  }
}

@Suite struct ContainerMachineTests {
  @Test func `signals wait for an engine that is away`() {
    var world = ContainerWorld()
    world.machine.start()
    world.run()
    world.faults = 1
    world.machine.signal("SIGHUP")
    world.machine.stop(signal: "SIGINT", within: .seconds(5), at: world.now)
    world.run(steps: 60)
    #expect(world.container == .running && !world.calls.contains(.stop(seconds: 0)))
    #expect(world.calls.count { $0 == .signal("SIGHUP") } > 1 && world.calls.count { $0 == .interrupt("SIGINT") } > 1)
    world.faults = 0
    world.run()
    #expect(world.container == nil)
  }

  @Test func `a stop is repeated every five seconds, however long the engine is away`() {
    var world = ContainerWorld()
    world.machine.start()
    world.run()
    world.machine.stop(signal: "", within: .seconds(5), at: world.now)
    for _ in 0..<5 {
      #expect(world.machine.nextDirective() == .sendRequest(.stop(seconds: 5)))
      world.machine.handle(.failure(HTTPRequestFailure(status: 0, text: "EOF")), to: .stop(seconds: 5), at: world.now)
      world.now += .seconds(5)
      world.machine.handleTimeout(at: world.now)
    }
  }

  @Test func `advertise_ipv6_address may be text, as the result of an expression is`() {
    let networks: JSONValue = ["six": ["IPAddress": "172.18.0.2", "GlobalIPv6Address": "fd00::2"]]
    let description: JSONValue = ["State": ["Running": true], "NetworkSettings": ["Networks": networks]]
    for (text, host) in [("true", "fd00::2"), ("false", "172.18.0.2")] {
      var task = RunnerHost.task("t", "")
      task.wantsAddress = true
      task.config["advertise_ipv6_address"] = .text(text)
      var machine = ContainerMachine(task, wantsProcess: false)
      machine.recover(exit: nil)
      machine.handle(.success(description), to: .inspect, at: .start)
      var hosts: [String] = []
      while let directive = machine.nextDirective() {
        if case .report(.network(.container(let address))) = directive { hosts.append(address.host) }
      }
      #expect(hosts == [host])
    }
  }

  @Test func `a leftover container is replaced, and the exit is stored before the container goes`() {
    var world = ContainerWorld()
    world.container = .exited(1)
    world.machine.start()
    world.run()
    world.container = .exited(0)
    world.run()
    #expect(world.calls == [.create, .remove, .create, .start, .inspect, .wait, .inspect, .remove])
    #expect(world.outcomes == [.exited(TaskExit(code: 0))] && world.record == TaskExit(code: 0))
  }

  @Test func `on Podman a leftover container is replaced too, and other refusals stand`() {
    var world = ContainerWorld(seed: 3)
    world.container = .exited(1)
    world.machine.start()
    world.run()
    #expect(world.calls == [.create, .remove, .create, .inspect, .start, .inspect, .wait])
    world = ContainerWorld(seed: 3)
    world.refuses = true
    world.machine.start()
    world.run()
    #expect(world.calls == [.create, .remove])
    #expect(world.outcomes == [.failed(TaskFailure(.driver, "failed to create container: no such runtime"))])
  }

  @Test func `a container that has vanished has not succeeded, whatever the wait says`() {
    var world = ContainerWorld()
    world.machine.start()
    world.run()
    world.container = .exited(0)
    world.step()
    world.container = nil
    world.run()
    #expect(world.outcomes == [.exited(TaskExit(code: -1, message: "the container was removed"))])
  }

  @Test func `an exited container can be kept, also by the next agent`() {
    var world = ContainerWorld()
    world.machine = ContainerMachine(RunnerHost.task("t", ""), wantsProcess: false, keepsExited: true)
    world.machine.start()
    world.run()
    world.container = .exited(3)
    world.run()
    world.machine = ContainerMachine(RunnerHost.task("t", ""), wantsProcess: false, keepsExited: true)
    world.machine.recover(exit: world.record)
    world.run()
    #expect(world.container == .exited(3) && world.outcomes.count == 2)
  }

  @Test func `a container that ignores its signal is killed when its time is up`() {
    var world = ContainerWorld()
    world.machine.start()
    world.run()
    world.machine.stop(signal: "SIGHUP", within: .seconds(100), at: world.now)
    world.run(steps: 100)
    #expect(world.calls.last == .interrupt("SIGHUP"))
    world.run()
    #expect(world.calls.contains(.stop(seconds: 0)) && world.record?.code == 137)
  }

  @Test(arguments: [(137, 137), (0, -1)])
  func `a container that somebody has restarted has not succeeded`(waited: Int64, expected: Int) {
    var world = ContainerWorld()
    world.machine.start()
    world.run()
    world.machine.handle(.success(["StatusCode": .integer(waited)]), to: .wait, at: world.now)
    let state: JSONValue = ["Status": "running", "Running": true, "ExitCode": 0]
    world.machine.handle(.success(["State": state]), to: .inspect, at: world.now)
    world.machine.handleLogsDrained()
    world.step()
    #expect(world.record?.code == expected)
  }

  @Test(arguments: ["running", "exited"])
  func `a restart is noticed although the wait stays open`(status: String) {
    var machine = ContainerMachine(RunnerHost.task("t", ""), wantsProcess: false)
    machine.recover(exit: nil)
    let first: JSONValue = ["State": ["Status": "running", "Running": true, "StartedAt": "1"]]
    machine.handle(.success(first), to: .inspect, at: .start)
    machine.handleProcessEnd(at: .start)
    while machine.nextDirective() != nil {}
    let second: JSONValue = ["State": ["Status": .string(status), "ExitCode": 0, "StartedAt": "2"]]
    for answer in [first, second] {
      let now = machine.deadline ?? .start
      machine.handleTimeout(at: now)
      #expect(machine.nextDirective() == .sendRequest(.reinspect))
      machine.handle(.success(answer), to: .reinspect, at: now)
    }
    machine.handleLogsDrained()
    machine.handleExitStored(true)
    // This is no answer to the removal.
    machine.handle(.success(["StatusCode": 0]), to: .wait, at: .start)
    let exit = TaskExit(code: -1, message: "the container was restarted through its engine")
    #expect((0..<4).map { _ in machine.nextDirective() } == [.drainLogs, .store(exit), .sendRequest(.remove), nil])
  }

  @Test(arguments: [false, true], [false, true])
  func `work that runs once waits for its exit code until it is stopped`(isRecovered: Bool, isStopped: Bool) {
    var task = RunnerHost.task("t", "")
    task.runsOnce = true
    var world = ContainerWorld()
    world.machine = ContainerMachine(task, wantsProcess: false)
    world.container = .running
    world.faults = isRecovered ? 1 : 0
    world.machine.recover(exit: nil)
    world.run()
    world.faults = 1
    world.container = .exited(0)
    world.machine.handleProcessEnd(at: world.now)
    world.run(steps: 1000)
    #expect(world.now > .start + .minutes(2) && world.outcomes.isEmpty)
    if isStopped { world.machine.stop(signal: "", within: .seconds(5), at: world.now) } else { world.faults = 0 }
    world.run()
    let code: Int? = if case .exited(let exit) = world.outcomes.first { exit.code } else { nil }
    #expect(code == (isStopped ? -1 : 0))
  }

  @Test func `a stop does not wait for the image`() {
    var machine = ContainerMachine(RunnerHost.task("t", ""), wantsProcess: false)
    machine.start()
    machine.stop(signal: "", within: .seconds(5), at: .start)
    machine.handleImage()
    let directives = (0..<3).map { _ in machine.nextDirective() }
    #expect(directives == [.prepare, .end(.lost), nil])
  }

  /// Calls fail before or after they have worked, the container exits, and the agent restarts or stops the task, all
  /// at seeded moments. When the faults are over, a stop must bring the one last report.
  @Test func `a container runs once at most, and its exit is never lost`() {
    for seed in 1...1000 as ClosedRange<UInt64> {
      var world = ContainerWorld(seed: seed)
      world.faults = world.random.fraction() / 2
      world.machine.start()
      var hasExited = false
      for _ in 0..<world.random.below(60) where world.outcomes.isEmpty {
        switch world.random.below(20) {
        case 0...3 where world.container == .running: (world.container, hasExited) = (.exited(3), true)
        case 4: world.restartAgent()
        case 5: world.machine.stop(signal: world.random.chance(0.5) ? "" : "SIGINT", within: .seconds(5), at: world.now)
        default: world.step()
        }
      }
      world.faults = 0
      world.machine.stop(signal: "", within: .seconds(5), at: world.now)
      world.run(steps: 50)
      #expect(world.starts <= 1 && world.outcomes.count == 1 && world.container != .running, "seed \(seed)")
      let code: Int? = if case .exited(let exit) = world.outcomes.first { exit.code } else { nil }
      #expect(code == (world.starts == 0 ? nil : hasExited ? 3 : 137), "seed \(seed)")
    }
  }
}
