import API
import Base
import Raft
import Region
import Server

/// Agent readiness and shutdown.
extension AgentMachine {
  /// A signal that ends the agent: SIGINT or SIGTERM.
  public enum StopSignal: Hashable, Sendable {
    case interrupt, terminate
    /// SIGTERM while the host shuts down, which no task survives.
    case hostShutdown
  }

  /// The agent's progress in handling a shutdown of its host.
  enum HostShutdown {
    /// The host is not shutting down. The next state is `announced`.
    case none
    /// The shutdown signal has arrived. The next state is `stoppingTasks`.
    case announced
    case stoppingTasks
  }

  /// Notifies the service manager. The first message signals readiness.
  mutating func reportStatus(_ text: String) {
    isReady = true
    events.append(.status(text))
  }

  /// Handles a shutdown signal. A second one exits immediately.
  public mutating func stop(_ signal: StopSignal, at now: Moment) {
    self.now = now
    let leavesCluster = signal == .interrupt ? settings.leavesOnInterrupt : settings.leavesOnTerminate
    effects.log.log(.info, "agent", "caught signal", ["signal": signal == .interrupt ? "interrupt" : "terminated"])
    let isSecondSignal = isLeaving || client?.isDraining == true
    if signal == .hostShutdown, hostShutdown == .none { hostShutdown = .announced }
    if leavesCluster, !isSecondSignal, client?.beginDrain(at: now.instant, effects: &effects) == true {
      return events.append(.stopping("draining the node"))
    }
    if !isSecondSignal, stopTasks() { return }
    shutDown(leavesCluster: leavesCluster, isSecondSignal: isSecondSignal)
  }

  /// Continues the shutdown after the node's own drain has ended, or its tasks have stopped for a host shutdown.
  mutating func handleDrainEnded(failure: String?) {
    if let failure {
      effects.log.log(.error, "agent", failure)
    } else if hostShutdown != .stoppingTasks, retirement == nil {
      effects.log.log(
        .info, "agent", "the node is drained, and stays ineligible until `nomad node eligibility -enable`")
    }
    if retirement != nil { return leave(at: now) }
    // A drain may have left tasks, such as those of system jobs.
    if stopTasks() { return }
    if let failure, !hasServer { return end(status: 1, words: failure) }
    shutDown(leavesCluster: hostShutdown != .stoppingTasks || settings.leavesOnTerminate, isSecondSignal: false)
  }

  /// Starts stopping the running tasks if the host is shutting down. If this returns true, `handleDrainEnded` is called
  /// later.
  private mutating func stopTasks() -> Bool {
    guard hostShutdown == .announced, client?.stopTasks(at: now.instant) == true else { return false }
    hostShutdown = .stoppingTasks
    // The hand-over needs a leader that outlasts it.
    server?.withRegion(at: now, effects: &effects) { [now] region, effects in
      guard region.raft.role == .leader else { return }
      do throws(RaftError) { try region.raft.transferLeadership(at: now.instant, effects: &effects) } catch {
        effects.log.log(.info, "agent", "keeping the leadership until the end", ["reason": error.text])
      }
    }
    effects.log.log(.info, "agent", "stopping all tasks, because the host is shutting down")
    events.append(.stopping("stopping the tasks"))
    return true
  }

  private mutating func shutDown(leavesCluster: Bool, isSecondSignal: Bool) {
    if isSecondSignal || !leavesCluster || !hasServer {
      events.append(.stopping("stopping without leaving"))
      client?.stop(at: now.instant, effects: &effects)
      // Exit with 0 under a service manager, which would otherwise report the stop that it requested as a failure.
      return end(status: !isSecondSignal && (leavesCluster || settings.hasServiceManager) ? 0 : 1)
    }
    if let blockingReason = server?.region.reasonNotToLeave {
      // The signal must still stop the process. Skip the leave, which unlike a stop is permanent.
      effects.log.log(.error, "agent", "stopping without leaving", ["reason": blockingReason])
      events.append(.stopping("stopping without leaving"))
      client?.stop(at: now.instant, effects: &effects)
      return end(status: 1, words: "stopped without leaving: \(blockingReason)")
    }
    leave(at: now)
  }

  /// Leaves the cluster, then exits with status 0, or 1 if the leave did not complete cleanly.
  public mutating func leave(at now: Moment) {
    self.now = now
    guard !isLeaving else { return }
    isLeaving = true
    effects.log.log(.info, "agent", "requesting shutdown")
    events.append(.stopping("leaving the cluster"))
    client?.stop(at: now.instant, effects: &effects)
    if !hasServer { return end(status: 0) }
    server?.withRegion(at: now, effects: &effects) { region, effects in region.leave(effects: &effects) }
  }

  /// Leaves for good. The host's tasks are stopped first, because no agent will come back to supervise them.
  mutating func retire(answering call: LocalCallID) {
    retirement = call
    guard client?.stopTasks(at: now.instant) == true else { return leave(at: now) }
    effects.log.log(.info, "agent", "stopping all tasks, because this server leaves")
  }

  /// A server that the others may still count as a voter must be able to start again, so nothing is recorded for it.
  mutating func handleLeft(isRemoved: Bool) {
    guard let retirement else { return end(status: isRemoved ? 0 : 1) }
    if isRemoved { return events.append(.storeDeparture) }
    answer(retirement, .failure(Retirement.unconfirmed))
    end(status: 1)
  }

  /// Completes `.storeDeparture`, and ends the agent. `failure` is the error if nothing was recorded.
  public mutating func departureStored(failure: String?, at now: Moment) {
    self.now = now
    if let retirement { answer(retirement, failure.map { .failure(Retirement.unrecorded($0)) } ?? .done) }
    end(status: 0, words: failure)
  }

  /// A fatal error: prints the message and exits with status 1.
  public mutating func fail(_ sentence: String) {
    effects.log.log(.error, "agent", sentence)
    // An agent that has failed must not go on serving while it deregisters.
    consul = nil
    end(status: 1, words: sentence)
  }

  mutating func end(status: Int32, words: String? = nil) {
    guard !hasEnded, consul?.delayExit(status: status, words: words, at: now.instant) != true else { return }
    consul = nil
    hasEnded = true
    effects.log.log(.info, "agent", "shutdown complete")
    events.append(.end(status: status, words: words))
  }

  /// Logs the quorum report, in response to a signal.
  public mutating func logQuorum() {
    guard let report = server?.region.quorumReport else { return }
    effects.log.log(.info, "agent", "quorum report", ["summary": report.summary, "remedy": report.remedy])
  }
}
