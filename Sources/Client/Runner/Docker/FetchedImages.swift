import Base
import Client
import HTTP
import Reactor
import Workload

/// The images that this client has pulled or loaded, and removes again when they are unused.
final class FetchedImages {
  /// The ID of each current task's image, which may have no container yet.
  var held: [TaskID: String] = [:]
  var reservations = ImageReservations()
  var kept: KeptImages
  /// By ID, with the names under which the client fetched them.
  private var images: NameMap<(lastUse: Instant, names: [String])> = [:]
  /// A line for each image: its ID and its names, with spaces between them.
  private let file: CollectorFile
  /// How long an unused image is kept; nil for ever.
  private let delay: Interval?
  private let engine: DockerEngine
  private let locks: ImageLocks
  private var isSweeping = false

  init(records: String, delay: Interval?, engine: DockerEngine, locks: ImageLocks) {
    file = CollectorFile(path: records + "/images")
    kept = KeptImages(file: CollectorFile(path: records + "/kept-images"))
    self.delay = delay
    self.engine = engine
    self.locks = locks
    for words in file.read().map({ $0.fields(separatedBy: " ") }) {
      images[words[0]] = (engine.loop.now, Array(words.dropFirst()))
    }
  }

  /// Tracks an image that this client has fetched, to remove it once it is unused.
  func adopt(image: String, named name: String) {
    guard delay != nil else { return }
    images[image] = (engine.loop.now, (images[image]?.names ?? []).filter { $0 != name } + [name])
    store()
  }

  func recordUse(of image: String) { images[image]?.lastUse = engine.loop.now }

  /// `used` has the image ID of each container.
  func sweep(used: [String]) async throws {
    kept.giveWay(to: Set(used + held.values))
    for image in used + held.values + reservations.images(at: engine.loop.now) + kept.ids { recordUse(of: image) }
    guard let delay, !isSweeping else { return }
    isSweeping = true
    defer { isSweeping = false }
    let cutoff = engine.loop.now - delay
    while images.contains(where: { $0.value.lastUse <= cutoff }) {
      try await locks.turns.run { try await self.removeImage(unusedSince: cutoff) }
    }
  }

  /// Each image is chosen when its turn has come, because a task may use it while the removal waits for a load.
  private func removeImage(unusedSince cutoff: Instant) async throws {
    guard let (image, entry) = images.first(where: { $0.value.lastUse <= cutoff }) else { return }
    // If the removal fails, the next attempt comes after another delay.
    recordUse(of: image)
    try await locks.removing(entry.names) {
      if try await remove(image: image, names: entry.names) { forget(entry.names, of: image) }
    }
  }

  /// Removes each of `names` that still refers to the image; the engine deletes the image with its last name. This
  /// keeps an image that the operator has tagged with another name. It also removes an image that was pulled under two
  /// names, which a removal by ID would not.
  ///
  /// Returns false if the image is left for a later collection: after a failure, or because it has one of the
  /// names that tasks are fetching.
  private func remove(image: String, names: [String]) async throws -> Bool {
    var hasRemovedName = false
    for name in names {
      let result = try await engine.response("GET", "/images/\(name)/json")
      guard result.isSuccessOrNotFound else { return false }
      guard result.json?["Id"]?.string == image else { continue }
      guard !locks.isFetching(name), try await engine.response("DELETE", "/images/\(name)").failure == nil else {
        return false
      }
      hasRemovedName = true
    }
    return hasRemovedName ? true : try await removeIfUntagged(image: image)
  }

  /// Removes an image that has lost all the names under which this client fetched it, unless it has another tag. When
  /// removing by ID, Docker 20.10.24 and Podman 4.3.1 and 5.8.2 also delete the last tag, which this client did not
  /// create.
  private func removeIfUntagged(image: String) async throws -> Bool {
    let result = try await engine.response("GET", "/images/\(image)/json")
    guard let description = result.json else { return result.failure?.status == 404 }
    guard description["RepoTags"]?.array?.isEmpty ?? true else { return true }
    return try await engine.response("DELETE", "/images/\(image)").isSuccessOrNotFound
  }

  private func forget(_ names: [String], of image: String) {
    // A task may have pulled the image under another name meanwhile, which a later collection must remove.
    images[image]?.names.removeAll(where: names.contains)
    if images[image]?.names.isEmpty == true { images[image] = nil }
    store()
  }

  private func store() { file.write(images.map { ([$0.name] + $0.value.names).joined(separator: " ") }) }
}
