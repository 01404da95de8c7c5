import Base
import Client
import Workload

/// The images of one machine's container engine. It stands in for `ImagePrefetcher` and a registry.
final class VirtualImages {
  /// The names of the images that the engine has. They outlive the agent and the power.
  var present: Set<String> = []
  /// Whether the registry has an image.
  var exists: (String) -> Bool = { _ in true }
  /// The longest time that a pull takes.
  var pullTimeMax = Interval.seconds(1)
  /// Called when a pull has begun.
  var didBeginPull: () -> Void = {}
  /// A pull ends with the life of the agent that has begun it.
  private var pulls: [String: (life: Int, endsAt: Instant)] = [:]
  private unowned let agent: VirtualAgent
  private unowned let simulation: Simulation

  private static let busyAfter = Interval.seconds(10)

  init(_ agent: VirtualAgent, in simulation: Simulation) {
    self.agent = agent
    self.simulation = simulation
  }

  func fetch(_ request: ImageFetch, completion: @escaping NodeHandlers.Completion<ImageFetchProgress>) {
    let names = request.images.map(\.image)
    let done = names.filter { !present.contains($0) }.map(pull).max() ?? simulation.now
    simulation.at(min(done, simulation.now + Self.busyAfter)) { [self] in
      let failure = names.first { !exists($0) }.map { "no registry has \($0)" }
      let isBusy = failure == nil && !present.isSuperset(of: names)
      completion(.success(ImageFetchProgress(isBusy: isBusy, failure: failure ?? "")))
    }
  }

  /// Returns when the pull will end, which an earlier call may have begun.
  private func pull(_ name: String) -> Instant {
    if let pull = pulls[name], pull.life == agent.life { return pull.endsAt }
    let endsAt = simulation.now + simulation.random.interval(.zero, pullTimeMax)
    pulls[name] = (agent.life, endsAt)
    simulation.note("\(agent.plan.name) pulls \(name)")
    simulation.at(endsAt) { [self, life = agent.life] in
      guard agent.isRunning, agent.life == life else { return }
      pulls[name] = nil
      if exists(name) { present.insert(name) }
    }
    didBeginPull()
    return endsAt
  }
}
