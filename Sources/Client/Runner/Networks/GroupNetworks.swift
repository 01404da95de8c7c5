import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Creates and removes allocation networks, one at a time and in order: the plugins race on shared iptables chains, and
/// a port must be unmapped before the next allocation maps it.
final class GroupNetworks {
  private let loop: Loop
  private let settings: RunnerSettings
  private let engine: DockerEngine
  private let steps = SerialSteps()
  var warn: (String) -> Void = { _ in }

  init(_ settings: RunnerSettings, on loop: Loop) {
    self.loop = loop
    self.settings = settings
    engine = DockerEngine(on: loop, socket: settings.docker.socket)
    // The previous agent removed these allocations, but exited before removing their networks.
    for id in recorded where unsafe access("\(settings.allocations)/\(id)", F_OK) != 0 { disconnect(id) }
  }

  func connect(_ request: NetworkRequest, report: @escaping (NetworkReport) -> Void) {
    let finish = { [self] (outcome: NetworkReport) in
      guard steps.isRunning else { return }
      report(outcome)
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
          finish(.failed(TaskFailure(.setup, text, isFinal: !failure.isTransient)))
        }
      }
    }
  }

  func disconnect(_ id: AllocationID) {
    steps.enqueue { [self] in
      let attachment = NetworkAttachment(id, settings)
      loop.submitWork {
        attachment.exists ? attachment.undo() : []
      } completion: { [self] (failures: [String]) in
        guard steps.isRunning else { return }
        for text in failures { warn("cannot remove the network of allocation \(id): \(text)") }
        guard attachment.hasContainer else {
          attachment.forget()
          return steps.next()
        }
        PauseContainer(id, engine, settings).remove { [self] isGone in
          if isGone { attachment.forget() }
          steps.next()
        }
      }
    }
  }

  func close(removingAll: Bool) {
    steps.close()
    for id in recorded where removingAll {
      let attachment = NetworkAttachment(id, settings)
      attachment.undo().forEach(warn)
      if attachment.hasContainer { PauseContainer(id, engine, settings).remove { _ in } }
    }
  }

  private var recorded: [AllocationID] {
    FileTree.names(in: settings.records, startingWith: NetworkAttachment.recordPrefix)
      .compactMap { AllocationID(String($0.dropFirst(NetworkAttachment.recordPrefix.count))) }
  }

  private func attach(
    _ request: NetworkRequest, to owner: PauseContainer.Running?, then finish: @escaping (NetworkReport) -> Void
  ) {
    loop.submitWork(
      { [settings] () -> NetworkReport in
        var attachment = NetworkAttachment(request.allocation, settings)
        do throws(TaskFailure) { return .ready(try attachment.attach(request, to: owner)) } catch {
          return .failed(error)
        }
      }, completion: finish)
  }
}
