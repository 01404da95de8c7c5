import Agent
import Base
import Client
import Server
import Wire
import Workload

extension VirtualAgent {
  /// Gives the machine the virtual counterparts of the daemon's handlers.
  func serveNodeCalls(in simulation: Simulation) {
    let volumes = VirtualVolumes(self, in: simulation)
    let blobs = VirtualBlobs(self, in: simulation)
    let images = VirtualImages(self, in: simulation)
    let system = VirtualSystem(self, in: simulation)
    (self.volumes, self.blobs, self.images, self.system) = (volumes, blobs, images, system)
    func notSimulated<Request, Reply>(_: Request, _ answer: NodeHandlers.Completion<Reply>) {
      answer(.failure(.refused("this call is not simulated")))
    }
    handlers = NodeHandlers(
      fetchImages: images.fetch, resolveImage: notSimulated, imageWork: blobs.perform, volumeWork: volumes.perform,
      reboot: system.reboot, holdAddress: notSimulated, lastWords: notSimulated, searchLogs: notSimulated,
      readUsage: notSimulated, sampleTasks: notSimulated, keepTraffic: notSimulated)
  }
}

/// The leader's calls to simulated nodes.
extension Simulation {
  func carryOut(_ order: NodeOrder, _ agent: VirtualAgent) {
    agent.handlers.perform(order) { [unowned self, life = agent.life] answer in
      after(.zero) { [self] in turn(agent, life: life) { $0.answerOrder(order.request, answer, at: $1) } }
    }
  }

  /// Runs `body` after a while and after the machine's earlier work, unless its agent dies first.
  func afterDiskWork(on agent: VirtualAgent, _ body: @escaping () -> Void) {
    agent.filesBusyUntil = max(now, agent.filesBusyUntil) + random.interval(.milliseconds(1), .milliseconds(150))
    at(agent.filesBusyUntil) { [life = agent.life] in if agent.isRunning, agent.life == life { body() } }
  }

  /// Makes a request at an agent. `then` runs exactly once, with nil after an error or five seconds without an answer.
  func ask<Reply: Record>(
    _ agent: VirtualAgent, _ method: RPCMethod, _ request: some Record, then: @escaping (Reply?) -> Void
  ) {
    var waiting: ((Reply?) -> Void)? = then
    after(.seconds(5)) { waiting.take()?(nil) }
    var options = WriteRequest(region: agent.plan.region)
    options.authToken = agent.client?.ownToken ?? ""
    call(agent, method) {
      request.pack(with: options, into: &$0)
    } then: { [unowned self] result in
      switch result {
      case .success(let bytes): waiting.take()?(try? Reply(decoding: bytes.bytes))
      case .failure(let error):
        note("\(method.name) at \(agent.plan.name): \(error.text)")
        waiting.take()?(nil)
      }
    }
  }
}
