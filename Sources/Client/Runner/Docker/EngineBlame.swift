import Base
import Client
import HTTP

/// Decides whether a run of a container has ended through its engine's fault.
///
/// A Docker that stops sends its containers their stop signal, and reports an ordinary exit. But it then answers no
/// further request, or, where systemd holds its socket, only as a new process.
struct EngineBlame {
  /// `DockerOutages.daemonRunID` when the engine was last asked to wait for the container.
  var awaitedRun: String?
  private var lastFault: Instant?

  /// A new Docker takes this long to end the containers that a killed one has left.
  private static let aftermath = Interval.seconds(15)

  /// Takes the outcome of a request.
  mutating func handle(_ failure: HTTPRequestFailure?, at now: Instant) {
    if let failure, failure.isUnanswered || failure.engineCode == .missingFirewallChain { lastFault = now }
  }

  func judge(_ outcome: TaskReport, daemonRun: String, at now: Instant) -> TaskReport {
    guard lastFault.map({ now - $0 < Self.aftermath }) == true || awaitedRun ?? daemonRun != daemonRun else {
      return outcome
    }
    if case .failed(let failure) = outcome { return .failed(failure.blamingHost) }
    guard case .exited(var exit) = outcome, !exit.isOutOfMemory else { return outcome }
    exit.isCausedByEngine = true
    return .exited(exit)
  }
}
