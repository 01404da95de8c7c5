import Base
import Client
import Glibc
import Reactor
import Workload

/// Reboots the host for `nomad node reboot`. The agent's unit lacks `CAP_SYS_BOOT`, and needs none: systemd does it for
/// root, and first stops the agent, which stops its tasks in order.
enum HostReboot {
  static let ability: RebootAbility = {
    guard getuid() == 0 else { return .notRoot }
    // The directory is how sd_booted(3) tells that systemd runs the host.
    let isService = getppid() == 1 && ProcessEnvironment.systemdVariables["NOTIFY_SOCKET"] != nil
    let isBooted = unsafe access("/run/systemd/system", F_OK) == 0
    return isService && isBooted ? .able : .noService
  }()

  static func perform(_ order: RebootOrder, on loop: Loop, answer: @escaping NodeHandlers.Completion<RebootReply>) {
    guard order.bootID == HostSystem.bootID else { return answer(.success(RebootReply())) }
    guard ability == .able else { return answer(.success(RebootReply(failure: "its agent is no service of root"))) }
    loop.submitWork(in: .host) { () -> RebootReply in
      let call = ProgramCall(["systemctl", "reboot"], within: .seconds(20))
      // The shutdown may end the command, or have begun at an earlier order.
      if call.isSuccess || isShuttingDown { return RebootReply() }
      let errors = call.errors.split(whereSeparator: \.isNewline).joined(separator: " ")
      return RebootReply(failure: "'systemctl reboot' has failed" + (errors.isEmpty ? "" : " (\(errors))"))
    } completion: {
      answer(.success($0))
    }
  }

  /// systemd 252 reports `stopping` from the moment at which a shutdown, reboot or kexec is queued. Blocks.
  static var isShuttingDown: Bool {
    ProgramCall(["systemctl", "is-system-running"], within: .seconds(5)).output == Array("stopping\n".utf8)
  }
}
