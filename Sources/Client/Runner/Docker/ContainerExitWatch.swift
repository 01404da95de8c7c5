import Base
import Client
import HTTP
import Reactor
import Workload

/// Records a container's exit while the agent is down, since the engine forgets it when somebody prunes the container.
///
/// A `ContainerMachine` interprets the exit as the agent would. Nothing is changed in the engine.
final class ContainerExitWatch {
  private(set) var hasEnded = false
  private let record: ContainerRecord
  private let engine: DockerEngine
  private let loop: Loop
  private var machine: ContainerMachine
  private var request: EndpointRequest?
  private var timer: DelayedCall?

  /// Nil unless the file `name` in `directory` is the record of a container that may be running.
  init?(record name: String, in directory: String, _ engine: DockerEngine, on loop: Loop) {
    // The file name is `ALLOCATION.TASK.RUN`, and the task's name may contain dots.
    let fields = name.fields(separatedBy: ".")
    guard let allocation = AllocationID(fields[0]), UInt64(fields[fields.count - 1]) != nil else { return nil }
    record = ContainerRecord(path: "\(directory)/\(name)")
    guard let container = record.container else { return nil }
    self.engine = engine
    self.loop = loop
    let task = TaskID(allocation: allocation, task: fields.dropFirst().dropLast().joined(separator: "."))
    machine = ContainerMachine(TaskSpecification(id: task), wantsProcess: false)
    machine.recover(exit: nil, id: container)
    advance()
  }

  func close() {
    hasEnded = true
    machine.detach()
    request?.cancel()
    timer?.cancel()
  }

  private func advance() {
    while let directive = machine.nextDirective() {
      switch directive {
      case .sendRequest(.inspect): sendRequest(.inspect, "GET", "json", within: DockerEngine.limit)
      case .sendRequest(.wait): sendRequest(.wait, "POST", "wait?condition=not-running", within: nil)
      case .drainLogs: machine.handleLogsDrained()
      case .store(let exit):
        record.save(standbyExit: exit)
        close()
      case .sendRequest, .probe, .end: close()
      case .prepare, .followLogs, .followLocalLogs, .checkLogs, .watchProcess, .watchNetwork, .recordVolumes, .report:
        break
      }
    }
    timer?.cancel()
    timer = machine.deadline.flatMap { due in
      DelayedCall(on: loop, after: due - loop.moment.instant) { [weak self] in
        guard let self else { return }
        machine.handleTimeout(at: loop.moment.instant)
        advance()
      }
    }
  }

  private func sendRequest(_ call: ContainerMachine.Call, _ method: String, _ path: String, within limit: Interval?) {
    request = engine.sendRequest(method, "/containers/\(machine.container)/\(path)", within: limit) {
      [weak self] result in
      guard let self else { return }
      machine.handle(result.map { EndpointRequest.json($0.body) ?? .null }, to: call, at: loop.moment.instant)
      advance()
    }
  }
}
