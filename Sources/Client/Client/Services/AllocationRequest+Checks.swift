import Base
import Wire
import Workload

extension AllocationRequest {
  private static let signals = """
    ABRT ALRM BUS CHLD CONT FPE HUP ILL INT IO IOT KILL PIPE PROF QUIT SEGV STOP SYS TERM TRAP TSTP TTIN TTOU URG \
    USR1 USR2 WINCH XCPU XFSZ
    """.split(separator: " ").map { "SIG\($0)" }

  /// As in `SIGHUP`, also for `hup`. A typo must not reach the task as some other signal.
  func signalName() throws(FileFailure) -> String {
    let given = signal.uppercased()
    guard let name = Self.signals.first(where: { $0 == given || $0 == "SIG" + given }) else {
      throw FileFailure(500, "invalid signal \(signal.quoted); use a name such as SIGHUP")
    }
    return name
  }

  /// What to run in the task: the caller's command, or that of an action.
  func command(in machine: AllocationMachine) throws(FileFailure) -> [String] {
    if action.isEmpty {
      if command.isEmpty { throw FileFailure(400, "command is not present") }
      return command
    }
    let actions = machine.group.tasks.first { $0.name == task }?.actions ?? []
    guard let found = actions.first(where: { $0.name == action }) else {
      throw FileFailure(400, "action \(action) not found in task \(task)")
    }
    return [found.command] + found.arguments
  }
}
