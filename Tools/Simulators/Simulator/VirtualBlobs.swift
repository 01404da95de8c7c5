import Base
import Client
import Wire
import Workload

/// The files of pushed images on one machine. It stands in for `BlobStore`; each blob travels as one chunk.
final class VirtualBlobs {
  private(set) var files: Set<String> = []
  private unowned let agent: VirtualAgent
  private unowned let simulation: Simulation

  init(_ agent: VirtualAgent, in simulation: Simulation) {
    self.agent = agent
    self.simulation = simulation
  }

  func perform(_ order: ImageOrder, completion: @escaping NodeHandlers.Completion<ImageProgress>) {
    simulation.afterDiskWork(on: agent) { [self] in
      var progress = ImageProgress()
      switch order.verb {
      case .survey:
        simulation.statistics.blobsRemoved += order.unwanted.count(where: files.contains)
        files.subtract(order.unwanted)
        progress.files = files.sorted()
      case .read: if files.contains(order.image.files[order.chunk.blob]) { progress.data = [1] }
      case .write:
        files.insert(order.image.files[order.chunk.blob])
        progress = status(of: order.image)
      case .hold: return hold(order.image) { completion(.success($0)) }
      }
      completion(.success(progress))
    }
  }

  private func status(of image: PushedImage) -> ImageProgress {
    var progress = ImageProgress()
    for (index, file) in image.files.enumerated() {
      var chunk = ImageChunk()
      chunk.blob = index
      if files.contains(file) { progress.files.append(file) } else { progress.missing.append(chunk) }
    }
    return progress
  }

  private func hold(_ image: PushedImage, then finish: @escaping (ImageProgress) -> Void) {
    read(ImageRequest(image)) { [self] found in
      guard let found else { return finish(ImageProgress(failure: "the leader does not name the holders")) }
      let reads = status(of: image).missing.flatMap { chunk in found.holders.map { ImageRequest(image, chunk, at: $0) }
      }
      fetch(reads, of: image, then: finish)
    }
  }

  /// Tries the reads in turn, except those whose blob has arrived.
  private func fetch(_ reads: [ImageRequest], of image: PushedImage, then finish: @escaping (ImageProgress) -> Void) {
    let open = reads.filter { !files.contains(image.files[$0.chunk.blob]) }
    guard let next = open.first else { return finish(status(of: image)) }
    read(next) { [self] reply in
      if reply?.data.isEmpty == false { files.insert(image.files[next.chunk.blob]) }
      fetch(Array(open.dropFirst()), of: image, then: finish)
    }
  }

  private func read(_ request: ImageRequest, then next: @escaping (ImageProgress?) -> Void) {
    simulation.ask(agent, .nomaddReadImage, request) { [agent, life = agent.life] (reply: ImageProgress?) in
      if agent.isRunning, agent.life == life { next(reply) }
    }
  }
}

extension ImageRequest {
  init(_ image: PushedImage, _ chunk: ImageChunk = ImageChunk(), at holder: String = "") {
    self.init()
    name = image.name
    digest = image.reference.digest
    self.chunk = chunk
    self.holder = holder
  }
}
