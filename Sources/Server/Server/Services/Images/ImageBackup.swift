import Base
import State
import Wire
import Workload

/// The blobs of pushed images in a repository, one snapshot each. They lie beside the states, where no client can read
/// them. Every method blocks.
public protocol BlobRepository: Sendable {
  /// The snapshots' IDs, by the blob's name in `PushedImage.files`.
  func snapshots() throws -> [String: String]
  /// Throws if this server has no room for the blob.
  func beginUpload(of blob: ImageBlob, as file: String) throws -> any BlobUpload
}

/// A blob on its way to the repository. Nothing remains of one that is dropped.
public protocol BlobUpload: Sendable {
  /// Adds the next bytes.
  func append(_ bytes: [UInt8]) throws
  /// Saves the blob. Returns false, and saves nothing, if its content does not have its digest.
  func finish() throws -> Bool
}

/// Copies the blobs that jobs use, and that the repository lacks, from the nodes to the repository.
struct ImageBackup: Sendable {
  private struct Wanted {
    let image: PushedImage
    let index: Int
  }

  private let repository: any BlobRepository
  /// The activity of the state's backup. The work ends with it.
  private let activityID: String
  private let completion: Continuation<String?>
  private var wanted: ArraySlice<Wanted> = []
  /// The nodes that have yet to be asked for the first wanted blob.
  private var holders: ArraySlice<NodeID> = []
  private var failure: String?

  /// `checkWriter` blocks, and throws if this cluster must not write. `completion` gets a sentence, or nil for success.
  static func start(
    into repository: any BlobRepository, for activityID: String, _ core: inout ServerCore,
    checkWriter: @escaping @Sendable () throws -> Void, completion: @escaping Continuation<String?>
  ) {
    let backup = ImageBackup(repository: repository, activityID: activityID, completion: completion)
    backup.work(&core) { [state = core.replica.state] in
      var known = Set(try repository.snapshots().keys)
      let wanted = PushedImage.used(in: state).flatMap { image in
        image.files.enumerated().filter { known.insert($1).inserted }.map { Wanted(image: image, index: $0.offset) }
      }
      if !wanted.isEmpty { try checkWriter() }
      return wanted
    } then: { (server, wanted: [Wanted], effects) in
      backup.proceed(with: wanted[...], &server, &effects)
    }
  }

  /// The snapshots of the blobs that belong to no image any more. Blocks.
  static func obsoleteSnapshots(in repository: any BlobRepository, _ state: StateStore) throws -> [String] {
    let catalog = ImageCatalog(state)
    let files = Set(catalog.images.flatMap(\.files))
    return try repository.snapshots().filter { !files.contains($0.key) && !catalog.mayNeed(unlistedFile: $0.key) }
      .values.sorted()
  }

  private func proceed(with rest: ArraySlice<Wanted>, _ server: inout ServerMachine, _ effects: inout Effects) {
    guard let blob = rest.first else { return completion(&server, failure, &effects) }
    var next = self
    next.wanted = rest
    next.holders = server.images.sources(of: blob.image, server.core)[...]
    next.tryNextHolder(of: blob, &server, &effects)
  }

  private func tryNextHolder(of blob: Wanted, _ server: inout ServerMachine, _ effects: inout Effects) {
    var next = self
    guard let node = next.holders.popFirst() else {
      let image = blob.image.reference
      next.failure = "no running host has all of the image \(image.name); run '\(image.pushCommand)', or stop its job"
      return next.proceed(with: wanted.dropFirst(), &server, &effects)
    }
    work(&server.core) {
      try repository.beginUpload(of: blob.image.blobs[blob.index], as: blob.image.files[blob.index])
    } then: { [next] server, upload, effects in
      next.copy(blob, at: 0, from: node, to: upload, &server, &effects)
    }
  }

  private func copy(
    _ blob: Wanted, at offset: Int, from node: NodeID, to upload: any BlobUpload, _ server: inout ServerMachine,
    _ effects: inout Effects
  ) {
    guard offset < blob.image.blobs[blob.index].size else {
      return work(&server.core) {
        try upload.finish()
      } then: { server, isSaved, effects in
        guard isSaved else { return tryNextHolder(of: blob, &server, &effects) }
        proceed(with: wanted.dropFirst(), &server, &effects)
      }
    }
    var order = ImageOrder()
    order.verb = .read
    order.image = blob.image
    order.chunk.blob = blob.index
    order.chunk.offset = offset
    NodeCall.imageWork.send(order, to: node, &server.core, &effects) { server, answer, effects in
      guard case .success(let reply) = answer, !reply.data.isEmpty else {
        return tryNextHolder(of: blob, &server, &effects)
      }
      work(&server.core) {
        try upload.append(reply.data)
      } then: { server, _, effects in
        copy(blob, at: offset + reply.data.count, from: node, to: upload, &server, &effects)
      }
    }
  }

  /// Runs blocking work, whose failure ends the whole backup of images.
  private func work<Value: Sendable>(
    _ core: inout ServerCore, _ body: @escaping @Sendable () throws -> Value, then next: @escaping Continuation<Value>
  ) {
    core.offLoop("repository", in: .backups) {
      Result { try body() }
    } then: { server, result, effects in
      guard server.core.volumeActivities.contains(where: { $0.id == activityID && !$0.hasEnded }) else { return }
      switch result {
      case .success(let value): next(&server, value, &effects)
      case .failure(let error): completion(&server, RequestError(error).sentence, &effects)
      }
    }
  }
}

extension PushedImage {
  /// The records of all pushed images.
  public static func all(in state: StateStore) -> [PushedImage] { ImageCatalog(state).images }

  /// The pushed images of the jobs that are not stopped, and of their live allocations.
  public static func used(in state: StateStore, by isWanted: (JobKey) -> Bool = { _ in true }) -> [PushedImage] {
    let images = all(in: state)
    var used: Set<ImageReference> = []
    for namespace in Set(images.map(\.namespace)) {
      for job in state.jobs(in: namespace, narrowedTo: "") where !job.isStopped && isWanted(job.key) {
        let running = state.allocations(of: job.key).filter { !$0.isTerminal }.compactMap(\.job)
        // A run of a periodic or parameterized job needs its image only until it has ended.
        for version in (job.parentKey == nil ? [job] : []) + running {
          used.formUnion(version.groups.flatMap { $0.tasks }.flatMap { $0.pushedReferences(in: namespace) })
        }
      }
    }
    return images.filter { used.contains($0.reference) }
  }
}
