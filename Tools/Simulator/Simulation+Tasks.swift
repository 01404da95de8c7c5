import Agent
import Base
import Client

/// Tasks of simulated clients: they start, run until they are stopped, and obey.
extension Simulation {
  func carryOut(_ directive: TaskDirective, _ agent: VirtualAgent, _ life: Int) {
    let (id, report): (TaskID, TaskReport)
    switch directive {
    case .start(let task): (id, report) = (task.id, .started)
    case .recover(let task): (id, report) = (task.id, .lost)
    case .stop(let task, _, _): (id, report) = (task, .exited(TaskExit(code: 143, signal: 15)))
    case .signal, .moveData, .removeDirectory: return
    }
    after(random.interval(.zero, .milliseconds(50))) { [self] in
      turn(agent, life: life) { $0.handleTask(id, report, at: $1) }
    }
  }
}
