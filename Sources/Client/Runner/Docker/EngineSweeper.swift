import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Removes images that this client pulled once they have been unused for a while, and its own dangling containers. The
/// engine is asked what is in use, so an agent restart loses nothing.
final class EngineSweeper {
  /// The container names of current tasks.
  var expected: () -> Set<String> = { [] }
  /// Allocations whose containers may still be claimed.
  var spared: Set<AllocationID> = []
  private let loop: Loop
  private let settings: RunnerSettings
  private let engine: DockerEngine
  private var lastUses: NameMap<Instant> = [:]
  private var timer: DelayedCall?
  private var request: EngineRequest?

  init(_ settings: RunnerSettings, on loop: Loop) {
    self.loop = loop
    self.settings = settings
    engine = DockerEngine(on: loop, socket: settings.docker.socket)
    for id in (FileBytes.read(file, maximum: 1 << 20) ?? "").split(separator: "\n") { lastUses[String(id)] = loop.now }
    if !settings.docker.socket.isEmpty { schedule() }
  }

  func adopt(_ image: String) {
    guard settings.docker.imageDelay != nil else { return }
    lastUses[image] = loop.now
    store()
  }

  func noteUse(of image: String) {
    if lastUses[image] != nil { lastUses[image] = loop.now }
  }

  func close() {
    timer?.cancel()
    request?.cancel()
  }

  private var file: String { settings.records + "/images" }
  private var interval: Interval { max(.seconds(2), min(settings.docker.imageDelay ?? .minutes(1), .minutes(1))) }

  private func store() { FileBytes.replace(file, with: Array(lastUses.names.joined(separator: "\n").utf8)) }

  private func schedule() {
    timer = DelayedCall(on: loop, after: interval) { [weak self] in
      self?.request = self?.engine.ask("GET", "/containers/json?all=1") { [weak self] in
        if let containers = $0.json?.array { self?.sweep(containers) }
        self?.schedule()
      }
    }
  }

  /// Removals that the engine refuses are retried in the next sweep.
  private func sweep(_ containers: [JSONValue]) {
    let expected = expected()
    for container in containers {
      noteUse(of: container["ImageID"]?.string ?? "")
      // Other agents may share the engine. Their containers have other directories.
      guard settings.docker.removesDanglingContainers, let id = container["Id"]?.string,
        let allocation = container["Labels"]?[ContainerRequest.label]?.string,
        let name = container["Names"]?.array?.first?.string, name.hasSuffix("-" + allocation),
        !expected.contains(String(name.dropFirst())), let mounts = container["Mounts"]?.array,
        mounts.contains(where: { $0["Source"]?.string?.path(below: settings.allocations)?.contains(allocation) == true }
        ),
        AllocationID(allocation).map(spared.contains) != true
      else { continue }
      engine.ask("DELETE", "/containers/\(id)?force=1") { _ in }
    }
    guard let delay = settings.docker.imageDelay else { return }
    for (image, lastUse) in lastUses where lastUse + max(delay, interval) <= loop.now {
      noteUse(of: image)
      engine.ask("DELETE", "/images/\(image)") { [self] in
        guard ($0.failure?.status ?? 404) == 404 else { return }
        lastUses[image] = nil
        store()
      }
    }
  }
}
