import Agent
import Base
import Client

/// Tasks of simulated clients: they start, run until told to stop, and then stop.
extension Simulation {
  func carryOut(_ directive: TaskDirective, _ agent: VirtualAgent, _ life: Int) {
    let (id, report): (TaskID, TaskReport)
    switch directive {
    case .start(let task):
      if !agent.tasks.insert(task.id).inserted { checker.violation("\(agent.plan.name) starts \(task.id) twice") }
      id = task.id
      report = .started
    case .hook(let task, .render(let work)):
      id = task
      report = .hook(.rendered(work.evaluate(with: InProcessInterpreter())))
    case .hook(let task, .synchronise):
      id = task
      report = .hook(.synchronised)
    case .hook: return
    case .recover(let task):
      id = task.id
      report = agent.tasks.contains(task.id) ? .recovered : .lost
    case .stop(let task, _, _):
      agent.tasks.remove(task)
      id = task
      report = .exited(TaskExit(code: 143, signal: 15))
    case .connect(let request):
      let network = GroupNetwork(path: "", address: "172.26.64.2", container: "", hostname: "")
      id = TaskID(allocation: request.allocation, task: "")
      report = .network(.ready(network))
    case .disconnect, .announce: return
    case .check(let task, let number, _):
      id = task
      report = .checked(number: number, .connected)
    case .findPorts(let task, _):
      id = task
      report = .openPorts(nil)
    case .probeReadiness(let task, _, _, _):
      id = task
      report = .probed(ReadinessFinding())
    case .signal, .write, .moveData, .removeDirectory: return
    }
    // A fixed delay keeps the reports of a task in order.
    after(.milliseconds(20)) { [self] in
      turn(agent, life: life) { $0.handleTask(id, report, at: $1) }
    }
  }
}
