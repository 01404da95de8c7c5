import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Creates, repairs and removes allocation networks, one at a time and in order: the plugins race on shared iptables
/// chains, and a port must be unmapped before the next allocation maps it.
final class GroupNetworks {
  private let loop: Loop
  var settings: RunnerSettings
  private let engine: DockerEngine
  private let steps = SerialSteps()
  private let report: (AllocationID, NetworkReport) -> Void
  var warn: (String) -> Void = { _ in }
  /// The allocations whose networks are still to be removed.
  private var pendingRemovals: Set<AllocationID> = []
  /// The errors of the last comparison.
  private var failures: [String] = []
  /// Nil during a comparison.
  private var timer: DelayedCall?
  /// The firewall's version when the last comparison began.
  private var compared: RulesetVersion?

  /// How often the host's network is compared with the recorded state and repaired.
  private static let comparisonInterval = Interval.seconds(10)

  /// `report` gets the outcome of each `connect`, and a network whose address has changed in a repair.
  init(_ settings: RunnerSettings, on loop: Loop, report: @escaping (AllocationID, NetworkReport) -> Void) {
    self.report = report
    self.loop = loop
    self.settings = settings
    engine = DockerEngine(on: loop, socket: settings.docker.socket)
    // The previous agent removed these allocations, but exited before removing their networks.
    for id in NetworkAttachment.recorded(settings) where unsafe access("\(settings.allocations)/\(id)", F_OK) != 0 {
      disconnect(id)
    }
    if getuid() == 0 { scheduleComparison(after: .zero) }
  }

  func connect(_ request: NetworkRequest) {
    pendingRemovals.remove(request.allocation)
    let finish = { [self] (outcome: NetworkReport) in
      guard steps.isRunning else { return }
      report(request.allocation, outcome)
      steps.next()
    }
    steps.enqueue { [self] in
      var attachment = NetworkAttachment(request.allocation, settings)
      do throws(TaskFailure) { try attachment.begin(request) } catch { return finish(.failed(error)) }
      guard request.hasContainers else { return attach(request, to: nil, then: finish) }
      PauseContainer(request.allocation, engine, settings).run(hostname: request.hostname) { [self] in
        switch $0 {
        case .success(let owner): attach(request, to: owner, then: finish)
        case .failure(let failure):
          let text = "failed to create network for alloc: \(failure.text)"
          let refusal = TaskFailure(.setup, text, isFinal: !failure.isTransient)
          finish(.failed(failure.isUnanswered ? refusal.blamingHost : refusal))
        }
      }
    }
  }

  func disconnect(_ id: AllocationID) {
    pendingRemovals.insert(id)
    steps.enqueue { [self] in
      let attachment = NetworkAttachment(id, settings)
      loop.submitWork(in: .host) {
        attachment.exists ? attachment.tearDown() : []
      } completion: { [self] (failures: [String]) in
        guard steps.isRunning else { return }
        for text in failures { warn("cannot remove the network of allocation \(id): \(text)") }
        guard attachment.hasContainer else {
          attachment.forget()
          pendingRemovals.remove(id)
          return steps.next()
        }
        PauseContainer(id, engine, settings).remove { [self] isGone in
          if isGone {
            attachment.forget()
            pendingRemovals.remove(id)
          }
          steps.next()
        }
      }
    }
  }

  func close(removingAll: Bool) {
    steps.close()
    timer?.cancel()
    for id in NetworkAttachment.recorded(settings) where removingAll {
      let attachment = NetworkAttachment(id, settings)
      attachment.tearDown().forEach(warn)
      attachment.forget()
      if attachment.hasContainer { PauseContainer(id, engine, settings).remove { _ in } }
    }
  }

  private func attach(
    _ request: NetworkRequest, to owner: PauseContainer.Running?, then finish: @escaping (NetworkReport) -> Void
  ) {
    loop.submitWork(in: .host) { [settings] () -> (NetworkReport, NetworkReconciler) in
      var attachment = NetworkAttachment(request.allocation, settings)
      var reconciler = NetworkReconciler(settings)
      do throws(TaskFailure) {
        let network = try attachment.attach(request, to: owner) { reconciler.removeStaleState() }
        return (.ready(network), reconciler)
      } catch {
        return (.failed(error), reconciler)
      }
    } completion: { [self] (outcome: (NetworkReport, NetworkReconciler)) in
      for text in outcome.1.changes + outcome.1.failures { warn(text) }
      finish(outcome.0)
    }
  }

  // MARK: Comparing

  /// Brings the next comparison forward if the firewall has changed. A repair that fails keeps its slow pace.
  func compareChangedRules() {
    if timer != nil, failures.isEmpty, compared != .current { compare() }
  }

  private func scheduleComparison(after delay: Interval) {
    timer = DelayedCall(on: loop, after: delay) { [weak self] in self?.compare() }
  }

  private func compare() {
    timer.take()?.cancel()
    compared = .current
    // Retry the networks whose pause containers could not be removed.
    for id in pendingRemovals.sorted() { disconnect(id) }
    steps.enqueue { [self] in
      loop.submitWork(in: .host) { [settings, pendingRemovals] () -> NetworkReconciler in
        var reconciler = NetworkReconciler(settings)
        reconciler.reconcile(NetworkAttachment.recorded(settings).filter { !pendingRemovals.contains($0) })
        return reconciler
      } completion: { [self] (reconciler: NetworkReconciler) in
        guard steps.isRunning else { return }
        // A failure that lasts is logged once.
        for text in reconciler.changes + reconciler.failures.filter({ !failures.contains($0) }) { warn(text) }
        // A first failure may come from a reload that was still under way.
        let retry: Interval = failures.isEmpty ? .seconds(2) : .minutes(1)
        failures = reconciler.failures
        for (id, network) in reconciler.moved.sorted(by: { $0.key < $1.key }) { report(id, .ready(network)) }
        scheduleComparison(after: failures.isEmpty ? Self.comparisonInterval : retry)
        steps.next()
      }
    }
  }
}
