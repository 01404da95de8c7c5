import ACL
import Base
import State
import Wire
import Workload

/// The catalog as clients replicate it.
extension DiscoveryService {
  /// A reply takes no further large shard once it has this size.
  private static let replyBytesMax = 4 << 20
  /// A shard up to this size is never put off to a later reply.
  private static let smallShardBytes = 32 << 10

  /// The shards whose checksums differ from the client's. Reads every registration and every node.
  func changes(since checksums: [UInt64]) throws -> CatalogChanges {
    // The reply covers all namespaces and names all nodes, which is more than the permission to list services grants.
    switch query.caller.identity {
    case .unchecked, .node(_, isSigned: true): break
    // The first nodes of a cluster have only their secrets for a minute, because there was no key to sign with.
    case .node where query.caller.certificate != .other: break
    case .anonymous, .token, .workload, .node, .introduction: throw RequestError.denied
    }
    guard checksums.count == CatalogShard.count else {
      throw RequestError.invalid("the catalog has \(CatalogShard.count) shards, not \(checksums.count)")
    }
    let (all, sizes) = shards()
    let changed = all.indices.filter { number in all[number].checksum != checksums[number] }
    let chosen = Self.select(changed, sizes: sizes, seed: checksums.reduce(0, &+))
    var reply = CatalogChanges()
    reply.isSupported = true
    reply.shards = chosen.map { number in all[number] }
    reply.hasMore = chosen.count < changed.count
    return reply
  }

  /// The changed shards that go into one reply. The large ones are taken in an order that varies with `seed`, because
  /// one that keeps changing would otherwise fill every reply, and clients would never hear of the others.
  static func select(_ changed: [Int], sizes: [Int], seed: UInt64) -> [Int] {
    guard !changed.isEmpty else { return [] }
    let start = Int((CatalogShard.hash("\(seed)") >> 8) % UInt64(changed.count))
    var byteCount = 0
    return (Array(changed[start...]) + changed[..<start]).filter { number in
      guard sizes[number] > smallShardBytes else { return true }
      defer { byteCount += sizes[number] }
      return byteCount < replyBytesMax
    }
  }

  private func shards() -> (shards: [CatalogShard], sizes: [Int]) {
    let budget = CatalogBudget()
    var shards = [CatalogShard](repeating: CatalogShard(), count: CatalogShard.count)
    var hostBytes = [Int](repeating: 0, count: CatalogShard.count)
    var hosts: [String: (host: CatalogShard.Host, checksum: UInt64)] = [:]
    query.state.forEachNode { node in
      let host = CatalogShard.Host(node)
      let texts = [host.name, host.datacenter, host.address, "\(host.port)", host.id]
      let checksum = texts.reduce(host.isReachable ? 1 : 0) { (seed: UInt64, text) in
        CatalogShard.hash(text, seed: seed)
      }
      hosts[host.id] = (host, checksum)
      let number = CatalogShard.number(of: host.name)
      // Any number of nodes can share a name, and so a shard.
      guard hostBytes[number] < budget.shardBytes else { return }
      hostBytes[number] += host.estimatedMemory
      shards[number].hosts.append(host)
      shards[number].checksum &+= checksum
    }
    var instances: [CatalogShard.Instance] = []
    for registration in query.state.services {
      guard let host = hosts[registration.nodeID]?.host else { continue }
      let allocation = registration.allocation.flatMap { id in query.state.allocation(id) }
      var instance = CatalogShard.Instance()
      instance.registration = registration.withKnownFieldsOnly
      instance.host = host
      instance.isFailing = allocation?.failingChecks.contains { $0.serviceID == registration.key.name } ?? false
      if allocation?.clientStatus == .unknown { instance.host.isReachable = false }
      instances.append(instance)
    }
    var sizes = budget.distribute(instances, over: &shards)
    for number in shards.indices {
      shards[number].number = Int64(number)
      sizes[number] += hostBytes[number]
      for instance in shards[number].instances {
        let record = instance.registration
        let health: UInt64 = (instance.isFailing ? 2 : 0) + (instance.host.isReachable ? 1 : 0)
        let hostChecksum = hosts[record.nodeID]?.checksum ?? 0
        let revision = hostChecksum &+ (record.indexes.modify &* 4) &+ health
        // Equal small changes of two seeds could cancel out in the sum, so the revision is hashed as text.
        let seed = CatalogShard.hash(record.key.namespace, seed: CatalogShard.hash("\(revision)"))
        shards[number].checksum &+= CatalogShard.hash(record.key.name, seed: seed)
      }
    }
    return (shards, sizes)
  }
}

extension ServiceRegistration {
  /// A copy without the fields that nomadd does not know, which `estimatedMemory` cannot count.
  var withKnownFieldsOnly: ServiceRegistration {
    var copy = ServiceRegistration()
    copy.key = key
    copy.name = name
    copy.nodeID = nodeID
    copy.datacenter = datacenter
    copy.jobID = jobID
    copy.allocationID = allocationID
    copy.address = address
    copy.port = port
    copy.tags = tags
    copy.meta = meta
    copy.indexes = indexes
    return copy
  }
}

extension CatalogShard.Host {
  /// Enough for the longest DNS name with a port.
  private static let textBytesMax = 260

  /// A node's texts are copied into each of its instances and hashed for each query, so they must be short.
  private static func clip(_ text: String) -> String {
    text.utf8.count <= textBytesMax ? text : String(decoding: text.utf8.prefix(textBytesMax), as: UTF8.self)
  }

  fileprivate init(_ node: Node) {
    self.init()
    id = "\(node.id)"
    name = Self.clip(node.name)
    datacenter = Self.clip(node.datacenter)
    address = Self.clip(node.address)
    port = Self.clip(node.httpAddress).split(separator: ":").last.flatMap { Int64($0) } ?? 0
    isReachable = !node.isUnreachable && node.status != Node.down
  }
}
