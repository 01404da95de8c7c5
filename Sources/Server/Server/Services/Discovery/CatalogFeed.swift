import ACL
import Base
import Raft
import State
import Wire
import Workload

/// Keeps `Replica.catalog` up to date from the first query of a client on, and answers the queries about it
/// (docs/internals/catalog-feed.md).
struct CatalogFeed: Service {
  var subscribers: CatalogSubscribers = CatalogSubscribers()
  /// The changes since the state from which a worker thread is making a projection; nil unless one is.
  private var missed: [CatalogChange]?
  private var rebalancingAllowedAt = Instant.start

  /// The shards of a larger reply are put together on a worker thread.
  private static let shortReplyBytes = 256 << 10

  func deadline(_ core: ServerCore) -> Instant? {
    guard core.replica.watches.isCatalogFollowed, missed == nil else { return nil }
    guard let needsRebalancing = core.replica.catalog?.needsRebalancing else { return core.now.instant }
    return needsRebalancing ? rebalancingAllowedAt : nil
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    missed = []
    let network = core.configuration.privateNetwork
    let budget = CatalogBudget(historyBytes: core.configuration.catalogHistoryBytes)
    core.offLoop("catalog", in: .replies) { [state = core.replica.state] in
      CatalogProjection(state, network: network, budget: budget)
    } then: { [epoch = core.replica.epoch, start = core.now.instant] server, made, _ in
      server.catalogFeed.install(made, of: epoch, begunAt: start, &server.core)
    }
  }

  mutating func applied(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects) {
    guard core.replica.watches.isCatalogFollowed else { return }
    var changes = core.replica.watches.takeCatalogChanges()
    if core.hasPlantedBug(.catalogChangeLost), changes.count > 1 { changes.removeLast() }
    missed? += changes
    let position = core.replica.catalog?.store.position
    core.replica.catalog?.refresh(changes, from: core.replica.state)
    if core.replica.catalog?.store.position != position { core.replica.watches.wake(.catalogFeed) }
  }

  private mutating func install(
    _ made: CatalogProjection, of epoch: UInt64, begunAt start: Instant, _ core: inout ServerCore
  ) {
    guard let changes = missed.take(), epoch == core.replica.epoch else { return }
    core.replica.catalog = made
    core.replica.catalog?.refresh(changes, from: core.replica.state)
    core.replica.watches.wake(.catalogFeed)
    rebalancingAllowedAt = core.now.instant + max(.seconds(1), (core.now.instant - start) * 10)
  }

  // MARK: Queries

  /// Answers `ServiceRegistration.List` if it is a `CatalogChangesQuery`; otherwise nil.
  static func read(_ request: borrowing AuthorizedRequest, _ core: ServerCore) throws -> PreparedRead? {
    let query: CatalogChangesQuery = try request.decoded()
    guard let position = query.position else { return nil }
    guard request.from.mayReadCatalog else { throw RequestError.denied }
    guard query.checksums.isEmpty || query.checksums.count == CatalogShard.count else {
      throw RequestError.invalid("the catalog has \(CatalogShard.count) shards, not \(query.checksums.count)")
    }
    guard let store = core.replica.catalog?.store else {
      var read = PreparedRead(topic: .catalogFeed) { _ in throw RequestError.refused("the catalog is not ready yet") }
      read.blocks = true
      return read
    }
    var read = changes(for: query, in: store)
    read.topic = .catalogFeed
    read.index = core.replica.state.lastIndex
    read.blocks = position == store.position && request.options.minQueryIndex > 0
    if query.subscribes, request.options.minQueryIndex > 0, store.knows(position) { read.subscription = position }
    return read
  }

  private static func changes(for query: CatalogChangesQuery, in store: CatalogStore) -> PreparedRead {
    var reply = CatalogChanges(edits: [])
    var shards: [CatalogStore.Shard] = []
    if let edits = query.position.flatMap(store.edits) {
      reply.edits = edits
    } else {
      (shards, reply.hasMore) = query.checksums.isEmpty ? ([], true) : store.shards(differingFrom: query.checksums)
    }
    let byteCount = shards.reduce(0) { sum, shard in sum + shard.byteCount }
    return PreparedRead(nil, index: 0, isLong: byteCount > shortReplyBytes) { [reply, shards] in
      var reply = reply
      reply.shards = shards.map(\.encoded)
      return EncodedFields(of: reply)
    }
  }
}

extension Caller {
  /// The catalog covers all namespaces and names all nodes, which is more than the permission to list services grants.
  var mayReadCatalog: Bool {
    switch identity {
    case .unchecked, .node(_, isSigned: true): true
    // The first nodes of a cluster have only their secrets for a minute, because there was no key to sign with.
    case .node: certificate != .other
    case .anonymous, .token, .workload, .introduction: false
    }
  }
}
