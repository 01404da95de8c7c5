import Base
import Crypto
import Testing
import Wire
import Workload

@testable import Client

/// Simulates the driver and the clock for one allocation.
struct AllocationPlayer {
  var machine: AllocationMachine
  var effects = Effects(seed: 1)
  var now = Moment(instant: .start, wall: WallTime(unixNanoseconds: 1_797_492_099_000_000_000))
  var context = AllocationMachine.Context(
    host: TaskHost(), hasServerAnswered: true, lastContact: .start, isUnblocked: true)
  private(set) var directives: [TaskDirective] = []

  static let key = AESGCM(key: [UInt8](repeating: 7, count: 32))

  init(_ allocation: TestAllocation, rules: AllocationRules = AllocationRules()) throws {
    var host = TaskHost()
    host.rules = rules
    host.rules.secretsKey = Self.key
    context = AllocationMachine.Context(host: host, hasServerAnswered: true, lastContact: .start, isUnblocked: true)
    machine = try AllocationMachine(Self.decode(allocation), at: now)
    advance()
  }

  init(
    restoring record: [UInt8], at now: Moment, hasServerAnswered: Bool = false, host: TaskHost = TaskHost(),
    key: AESGCM? = Self.key
  ) throws {
    var host = host
    host.rules.secretsKey = key
    context = AllocationMachine.Context(host: host, hasServerAnswered: false, lastContact: .start, isUnblocked: true)
    self.now = now
    context.hasServerAnswered = hasServerAnswered
    machine = try AllocationMachine(decoding: record, rules: host.rules, at: now)
    machine.recover(context, at: now, into: &directives)
    advance()
  }

  static func decode(_ allocation: TestAllocation) throws -> Allocation {
    var bytes: [UInt8] = []
    allocation.pack(into: &bytes)
    var reader = MessagePackReader(bytes.bytes)
    return try Allocation(&reader)
  }

  /// Templates and the expressions in `config` are evaluated at once.
  mutating func advance() {
    machine.advance(context, at: now, &effects, into: &directives)
    for case (let index, .hook(let id, .render(let work))) in directives.enumerated() {
      directives.remove(at: index)
      return report(id.task, .hook(.rendered(work.evaluate(with: InProcessInterpreter()))))
    }
    for case (let index, .start(let task)) in directives.enumerated() {
      do throws(TaskFailure) { directives[index] = .start(try task.interpreted()) } catch {
        directives.remove(at: index)
        return report(task.id.task, .failed(error))
      }
    }
  }

  /// Removes the calls to Vault from the directives.
  mutating func takeCalls() -> [VaultCall] {
    var calls: [VaultCall] = []
    directives.removeAll {
      guard case .hook(_, .callVault(let call)) = $0 else { return false }
      calls.append(call)
      return true
    }
    return calls
  }

  /// The machine's directives since the last call, abbreviated and without the searches for ports.
  mutating func take() -> [String] {
    defer { directives = [] }
    return directives.compactMap {
      switch $0 {
      case .start(let specification): "start \(specification.id.task)"
      case .recover(let specification): "recover \(specification.id.task)"
      case .stop(let id, let signal, let limit): "stop \(id.task) \(signal)\(GoDuration.text(limit))"
      case .signal(let id, let name): "signal \(id.task) \(name)"
      case .connect(let request): "connect \(request.mode)"
      case .disconnect: "disconnect"
      case .announce: "announce"
      case .check(_, let number, let request): "check \(number) \(request.address)"
      case .write(_, let file): "write \(file.path) \(String(decoding: file.bytes, as: UTF8.self))"
      case .hook(_, let hook): String("\(hook)".prefix { $0 != "(" })
      case .findPorts, .probeReadiness: nil
      case .moveData: "move"
      case .removeDirectory: "remove"
      }
    }
  }

  mutating func report(_ task: String, _ report: TaskReport) {
    machine.handle(report, of: task, at: now, &effects)
    advance()
  }

  /// Answers the next search for the ports of the task `main`.
  mutating func open(_ ports: Set<UInt16>) {
    wait(.seconds(1))
    report("main", .openPorts(ports))
  }

  mutating func exit(_ task: String, _ code: Int, signal: Int = 0) {
    report(task, .exited(TaskExit(code: code, signal: signal)))
  }

  mutating func update(_ allocation: TestAllocation) throws {
    machine.handleUpdate(try Self.decode(allocation), at: now)
    advance()
  }

  var deadline: Instant? { earliest(machine.deadline, machine.nextCheckAt) }

  mutating func wait(_ interval: Interval) {
    let end = now.instant + interval
    while let due = deadline, due <= end {
      move(to: max(due, now.instant))
      let before = deadline
      advance()
      if deadline == before {
        Issue.record("the machine asks for the same time again")
        break
      }
    }
    move(to: end)
  }

  mutating func move(to instant: Instant) {
    now = Moment(instant: instant, wall: now.wall + (instant - now.instant))
  }

  func events(_ task: String) -> [String] {
    machine.tasks.first { $0.task.name == task }?.state.decodedEvents().map(\.type) ?? []
  }

  func messages(_ task: String) -> [String] {
    machine.tasks.first { $0.task.name == task }?.state.decodedEvents().map(\.message) ?? []
  }

  func lastMessage(_ task: String) -> String? { messages(task).last }

  var status: String { "\(machine.status.0): \(machine.status.1)" }
}

extension TaskSpecification {
  /// The task as its driver gets it.
  func interpreted() throws(TaskFailure) -> TaskSpecification {
    var task = self
    if let work = task.configWork.take() { task.config = try work.evaluate(with: InProcessInterpreter()) }
    return task
  }
}
