import ACL
import Base
import RPC
import Raft
import Region
import State
import Wire
import Workload

/// Accepts pushed images, passes their chunks between callers and nodes, replaces lost copies and collects garbage, on
/// the leader (docs/internals/images.md).
struct ImageService: Service {
  private var holders = ImageHolders()
  /// The files of all images at the last round.
  private var wanted: Set<String> = []
  /// Nil in a region that has no image.
  private var roundDue: Instant?
  private var isCollecting = false

  static let imagesPerNamespaceMax = 500
  private static let roundInterval = Interval.seconds(10)
  private static let surveysPerRound = 64
  private static let repairsPerRound = 4
  /// How many nodes are tried for one image.
  private static let candidatesMax = 6

  func deadline(_ core: ServerCore) -> Instant? { core.region.isEstablished ? roundDue : nil }

  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    self = ImageService()
    if ImageCatalog.isUsed(in: core.replica.state) { roundDue = core.now.instant }
  }

  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) { self = ImageService() }

  // MARK: Pushing

  /// `Nomadd.PushImage`. The caller repeats it, and uploads what is missing, until the reply asks for nothing more.
  mutating func push(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws
  {
    let query = StateQuery(request, core)
    var image: PushedImage = try query.decoded()
    image.namespace = query.namespace
    if core.deferIfWritePending(request, until: [.namespace(image.namespace)], &effects) { return }
    let stored = try admit(image, core)
    image.serial = stored?.serial ?? 0
    image.pushTime = stored?.pushTime
    image.uploadTime = query.now
    roundDue = roundDue ?? core.now.instant
    let near: NodeID? = try? NodeID(request.body.text(at: PushedImage.nearNodeField))
    let candidates = holders.receivers(for: image, near: near, at: core.now.instant).prefix(Self.candidatesMax)
    let next = ProposalAnswer.then { [image] server, entry, effects in
      server.images.place(image, on: candidates, ImageProgress(), for: entry.caller, &server.core, &effects)
    }
    try ImageCatalog.write(image, for: request.caller, next, &core, &effects)
  }

  /// Refuses an image that the region cannot take, and returns its record from an earlier push.
  private mutating func admit(_ image: PushedImage, _ core: ServerCore) throws -> PushedImage? {
    let state = core.replica.state
    if let other = core.nomadServers.first {
      throw RequestError.invalid("\(other.gossipName) runs Nomad; pushed images need nomadd on all servers")
    }
    guard state.hasNamespace(spelled: image.namespace) else {
      throw RequestError.invalid("the namespace does not exist; see 'nomad namespace list'")
    }
    guard image.isWellFormed else {
      throw RequestError.invalid("an image needs a name with a tag, a configuration up to 1 MiB, and 1 to 127 layers")
    }
    let architectures = holders.refresh(from: state)
    guard let usual = architectures.min(), !holders.nodes.isEmpty else {
      throw RequestError.invalid("images are kept on hosts that run tasks, and none is ready; see 'nomad node status'")
    }
    guard architectures.contains(image.architecture) || image.architecture == MountedFiles.architecture else {
      throw RequestError.invalid(
        "it is built for \(image.architecture), which no host has; build it for linux/\(usual)")
    }
    let catalog = ImageCatalog(state, image.namespace)
    let stored = catalog.images.first { $0.reference == image.reference }
    if stored?.blobs == image.blobs, stored?.architecture == image.architecture { return stored }
    guard stored?.pushTime == nil else {
      throw RequestError.invalid("it differs from the pushed image with the same ID; build and push it again")
    }
    let size = catalog.size(adding: image)
    let limit = core.configuration.retention.imageBytesMax
    guard size <= limit, catalog.images.count < Self.imagesPerNamespaceMax else {
      throw RequestError.invalid(
        "the namespace would have \(size >> 20) MiB in \(catalog.images.count + 1) images, and may have "
          + "\(limit >> 20) MiB in \(Self.imagesPerNamespaceMax); use 'nomad image delete', or raise "
          + "server.image_quota")
    }
    return nil
  }

  /// Has the candidates hold the image in turn, until enough of them do. `outcome` has those so far.
  private mutating func place(
    _ image: PushedImage, on candidates: ArraySlice<NodeID>, _ outcome: ImageProgress, for caller: CallerID,
    _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard outcome.holders.count < ImageHolders.copiesWanted, let node = candidates.first else {
      holders.uploads[image.reference] = nil
      do { try commit(image, outcome, for: caller, &core, &effects) } catch {
        core.fail(caller, RequestError(error).text, &effects)
      }
      return
    }
    hold(image, on: node, &core, &effects) { server, progress, effects in
      var outcome = outcome
      if progress.isDamaged { return Self.answer(caller, progress, &server.core, &effects) }
      if progress.isBusy || (outcome.holders.isEmpty && !progress.missing.isEmpty) {
        outcome.isBusy = progress.isBusy
        outcome.missing = progress.missing
        outcome.holders = [progress.ticket.isEmpty ? "\(node)" : "\(node)/\(progress.ticket)"]
        if !progress.isBusy { server.images.beginUpload(of: image, to: candidates, &server.core, &effects) }
        return server.core.respond(caller, &effects, with: outcome)
      }
      if progress.missing.isEmpty, progress.failure.isEmpty {
        outcome.holders.append("\(node)")
      } else {
        outcome.failure = progress.failure
      }
      server.images.place(image, on: candidates.dropFirst(), outcome, for: caller, &server.core, &effects)
    }
  }

  /// Has the second candidate fetch the chunks while the first receives them. The end of the push asks both again.
  private mutating func beginUpload(
    of image: PushedImage, to candidates: ArraySlice<NodeID>, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    holders.uploads[image.reference] = Array(candidates.prefix(ImageHolders.copiesWanted))
    if let second: NodeID = candidates.dropFirst().first { hold(image, on: second, &core, &effects) { _, _, _ in } }
  }

  /// Makes the name mean this build.
  private func commit(
    _ image: PushedImage, _ outcome: ImageProgress, for caller: CallerID, _ core: inout ServerCore,
    _ effects: inout Effects
  ) throws {
    guard !outcome.holders.isEmpty else { throw RequestError.coded(503, outcome.failure) }
    let builds = ImageCatalog(core.replica.state, image.namespace, image.name).images
    guard builds.contains(where: { $0.blobs == image.blobs }) else { throw Self.deleted }
    var image = image
    // The index orders the pushes that are not applied yet. It may have begun anew in a restored cluster.
    image.serial = max(core.region.raft.lastLogIndex.value, (builds.map(\.serial).max() ?? 0) &+ 1)
    image.pushTime = core.now.wall
    image.uploadTime = nil
    try ImageCatalog.write(image, for: caller, .fields(EncodedFields(of: outcome)), &core, &effects)
  }

  private static let deleted = RequestError.coded(404, "the cluster no longer has this build; push it again")

  /// Lets nodes read the images of a namespace in which they have no allocation yet, for `NodeCall.fetchImages`.
  mutating func allowReading(_ namespace: String, on nodes: [NodeID], _ core: ServerCore) {
    if nodes.contains(where: { holders.nodes[$0] == nil }) { holders.refresh(from: core.replica.state) }
    for node in nodes { holders.nodes[node]?.namespaces.insert(namespace) }
  }

  /// `Nomadd.UploadImage` and `Nomadd.ReadImage`.
  mutating func transfer(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    let asked = try request.decoded(as: ImageRequest.self)
    let state = core.replica.state
    let namespace = request.options.namespace.isEmpty ? "default" : request.options.namespace
    if let node = request.from.node, holders.nodes[node]?.namespaces.contains(namespace) != true,
      !state.allocations(on: node).contains(where: { $0.jobKey.namespace == namespace })
    {
      throw RequestError.denied
    }
    guard let image = ImageCatalog(state, namespace, asked.name, asked.digest).images.first else {
      throw Self.deleted
    }
    var order = ImageOrder()
    order.verb = request.method == .nomaddReadImage ? .read : .write
    order.image = image
    order.chunk = asked.chunk
    if order.verb == .read, asked.holder.isEmpty {
      var reply = ImageProgress()
      reply.image = image
      reply.holders = sources(of: image, core).map(\.description)
      return core.respond(request.caller, &effects, with: reply)
    }
    let node: NodeID = try NodeID(asked.destination.node)
    send(order, to: node, &core, &effects) { [caller = request.caller] server, progress, effects in
      Self.answer(caller, progress, &server.core, &effects)
    }
  }

  /// The nodes to ask for an image's blobs, with the most promising first.
  mutating func sources(of image: PushedImage, _ core: ServerCore) -> [NodeID] {
    holders.refresh(from: core.replica.state)
    // A node that takes no more blobs still gives those that it has.
    return Array(holders.ranked(for: image, at: core.now.instant + .hours(1)).prefix(Self.candidatesMax))
  }

  private static func answer(
    _ caller: CallerID, _ progress: ImageProgress, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard let error: String = progress.errorText else { return core.respond(caller, &effects, with: progress) }
    core.fail(caller, error, &effects)
  }

  // MARK: Listing and deleting

  /// `Nomadd.ListImages`.
  func list(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore) {
    let query = StateQuery(request, core)
    core.offLoop("list", in: .replies) { [holders] in
      let catalog =
        query.namespace == "*" ? ImageCatalog(query.state) : ImageCatalog(query.state, query.namespace)
      var all = catalog.listings(query.state)
      for (index, count) in holders.copies(of: catalog.images).enumerated() where count > 0 || holders.isSurveyed {
        all[index].copies = count
      }
      let images: [ImageListing] = all.filter {
        query.caller.may(RPCMethod.nomaddListImages.permission, on: .init(namespace: $0.image.namespace))
      }
      // Whoever deploys may lack the right to read nodes, and needs their processors before a build.
      var present: ImageHolders = holders
      var reply: EncodedFields = EncodedFields("Images", images)
      reply.append("Architectures", present.refresh(from: query.state).sorted(), .neverNil)
      return reply
    } then: { [caller = request.caller] (server, reply: EncodedFields, effects) in
      server.core.respond(caller, &effects, with: reply)
    }
  }

  /// `Nomadd.DeleteImage` takes the name from all of its builds, which leaves them to the garbage collection.
  mutating func delete(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    let query = StateQuery(request, core)
    if core.deferIfWritePending(request, until: [.namespace(query.namespace)], &effects) { return }
    let name = ImageReference.canonical(try query.decoded(as: ImageRequest.self).name) ?? ""
    let builds = ImageCatalog(query.state, query.namespace, name).images.sorted { $0.serial < $1.serial }
    guard !builds.isEmpty else { throw RequestError.coded(404, "no image has this name; see 'nomad image list'") }
    let finish = ProposalAnswer.then { server, entry, effects in
      server.images.roundDue = server.core.now.instant
      server.core.respond(entry.caller, &effects, with: WriteMeta(index: entry.index))
    }
    for (index, var image) in builds.enumerated() {
      image.serial = 0
      image.uploadTime = nil
      try ImageCatalog.write(image, for: index == builds.count - 1 ? request.caller : nil, finish, &core, &effects)
    }
  }

  // MARK: Rounds

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    let now = core.now
    let state = core.replica.state
    roundDue = now.instant + Self.roundInterval
    let catalog = readCatalog(core)
    holders.refresh(from: state)
    let unfinished: Set<ImageReference> = Set(catalog.images.filter { $0.uploadTime != nil }.map(\.reference))
    holders.uploads = holders.uploads.filter { unfinished.contains($0.key) }
    let scarce = zip(catalog.images, holders.copies(of: catalog.images)).filter { image, copies in
      image.pushTime != nil && (1..<ImageHolders.copiesWanted).contains(copies)
    }
    for (image, _) in scarce.prefix(Self.repairsPerRound) where holders.isSurveyed {
      guard let node = holders.target(for: image, at: now.instant) else { continue }
      hold(image, on: node, &core, &effects) { server, progress, effects in
        if !progress.failure.isEmpty { Self.warn("cannot copy an image", progress.failure, server.core, &effects) }
      }
    }
    for (_, node) in holders.nodes.map({ ($1.surveyedAt, $0) }).sorted(by: <).prefix(Self.surveysPerRound) {
      holders.nodes[node]?.surveyedAt = now.instant
      send(ImageOrder(), to: node, &core, &effects) { server, progress, effects in
        server.images.removeUnwanted(among: progress.files, from: node, &server.core, &effects)
      }
    }
    guard !isCollecting else { return }
    isCollecting = true
    core.offLoop("images", in: .bulk) {
      Set(catalog.garbage(state, at: now.wall).map(\.namespace)).sorted()
    } then: { server, namespaces, effects in
      server.images.isCollecting = false
      do { for namespace in namespaces { try Self.collect(in: namespace, &server.core, &effects) } } catch {
        Self.warn("cannot collect images", RequestError(error).text, server.core, &effects)
      }
    }
  }

  /// Decides again from the current state, because a job may have named an image since the search.
  private static func collect(in namespace: String, _ core: inout ServerCore, _ effects: inout Effects) throws {
    guard core.route == .here, core.pending.first(of: [.namespace(namespace), .namespaceUse(namespace)]) == nil else {
      return
    }
    for image in ImageCatalog(core.replica.state, namespace).garbage(core.replica.state, at: core.now.wall) {
      try OwnTables.images.delete(ImageCatalog.id(of: image), &core, &effects)
      core.recordChange(to: [.namespace(namespace)])
    }
  }

  private mutating func removeUnwanted(
    among files: [String], from node: NodeID, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    // A push may have begun since the round, under this leader or the next.
    guard !wanted.isSuperset(of: files), core.route == .here, core.isConfirmedLeader(since: nil) else { return }
    let catalog = readCatalog(core)
    var order = ImageOrder()
    order.unwanted = files.filter { !wanted.contains($0) && !catalog.mayNeed(unlistedFile: $0) }
    send(order, to: node, &core, &effects) { _, _, _ in }
  }

  /// Also brings `wanted` up to date.
  private mutating func readCatalog(_ core: ServerCore) -> ImageCatalog {
    let catalog = ImageCatalog(core.replica.state)
    wanted = Set(catalog.images.flatMap(\.files).flatMap { [$0, $0 + ImageOrder.partialSuffix] })
    return catalog
  }

  private static func warn(_ message: StaticString, _ error: String, _ core: ServerCore, _ effects: inout Effects) {
    effects.log.logRateLimited(.warn, "nomad.images", message, ["error": error], at: core.now.instant)
  }

  // MARK: Calls to nodes

  private mutating func hold(
    _ image: PushedImage, on node: NodeID, _ core: inout ServerCore, _ effects: inout Effects,
    then next: @escaping Continuation<ImageProgress>
  ) {
    var order = ImageOrder()
    order.verb = .hold
    order.image = image
    holders.nodes[node]?.namespaces.insert(image.namespace)
    send(order, to: node, &core, &effects, then: next)
  }

  /// `next` always runs, and later. It gets any error as the reply's `failure`.
  private func send(
    _ order: ImageOrder, to node: NodeID, _ core: inout ServerCore, _ effects: inout Effects,
    then next: @escaping Continuation<ImageProgress>
  ) {
    var withoutData = order
    withoutData.chunk.data = []
    let name = core.replica.state.node(node)?.name ?? "\(node)"
    NodeCall.imageWork.send(order, to: node, &core, &effects) { [order = withoutData] server, answer, effects in
      var progress =
        switch answer {
        case .success(let reply): reply
        case .failure(.refused(let text)): ImageProgress(failure: text)
        case .failure(.silent(let text)): ImageProgress(failure: "the agent does not answer (\(text))")
        case .failure(.notConnected): ImageProgress(failure: "the agent does not answer (no connection)")
        }
      if !progress.failure.isEmpty, !progress.isDamaged { progress.failure = "on \(name), \(progress.failure)" }
      server.images.holders.record(progress, to: order, from: node, at: server.core.now.instant)
      next(&server, progress, &effects)
    }
  }
}
