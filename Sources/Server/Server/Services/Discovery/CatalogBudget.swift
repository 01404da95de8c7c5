import Base
import Wire
import Workload

/// Divides the room in the clients' copies of the catalog, so that whoever takes up most of it loses instances first.
struct CatalogBudget: Sendable {
  private enum Account: Hashable {
    case namespace(String, CatalogShard.List)
    case share(String, ofShard: Int)
    case shard(Int, CatalogShard.List)
  }

  private struct Entry {
    let instance: CatalogShard.Instance
    let size: Int
  }

  /// The limit on the edits that a server keeps.
  let historyBytes: Int
  /// The limit on what one namespace adds to each list in the memory of every client.
  private let namespaceBytes: Int
  /// The limit on each list of one shard.
  private let shardBytes: Int
  private var usage: [Account: Int] = [:]
  private var reservations: [CatalogStore.Key: (size: Int, shard: Int)] = [:]

  init(historyBytes: Int, namespaceBytes: Int = 16 << 20, shardBytes: Int = 4 << 20) {
    self.historyBytes = historyBytes
    self.namespaceBytes = namespaceBytes
    self.shardBytes = shardBytes
  }

  /// Takes room for a row in place of what it had. Returns false if there is none, and the row then has none.
  mutating func reserve(_ size: Int, for key: CatalogStore.Key, inShard shard: Int) -> Bool {
    release(key)
    let limits = limits(of: key, inShard: shard)
    guard limits.allSatisfy({ usage[$0.account, default: 0] + size <= $0.bytes }) else { return false }
    for (account, _) in limits { usage[account, default: 0] += size }
    reservations[key] = (size, shard)
    return true
  }

  mutating func release(_ key: CatalogStore.Key) {
    guard let (size, shard) = reservations.removeValue(forKey: key) else { return }
    for (account, _) in limits(of: key, inShard: shard) {
      usage[account]? -= size
      if usage[account] == 0 { usage[account] = nil }
    }
  }

  private func limits(of key: CatalogStore.Key, inShard shard: Int) -> [(account: Account, bytes: Int)] {
    // Nodes have no namespace.
    let namespace = key.name.namespace
    var limits: [(account: Account, bytes: Int)] = [(.shard(shard, key.list), shardBytes)]
    if !namespace.isEmpty { limits.append((.namespace(namespace, key.list), namespaceBytes)) }
    // `divide` covers only instances. A job's author chooses its shard, and must not fill that for other namespaces.
    if key.list == .jobs { limits.append((.share(namespace, ofShard: shard), shardBytes / 16)) }
    return limits
  }

  /// Chooses the instances that get room, whatever has been reserved so far.
  func divide(_ instances: [CatalogShard.Instance]) -> (kept: [CatalogShard.Instance], omitted: [CatalogShard.Instance])
  {
    var omitted: [CatalogShard.Instance] = []
    func omit(_ entry: Entry) { omitted.append(entry.instance) }
    let entries = instances.map { instance in Entry(instance: instance, size: instance.estimatedMemory) }
    let namespaces = Dictionary(grouping: entries) { entry in entry.instance.registration.key.namespace }
    var candidates = [[Entry]](repeating: [], count: CatalogShard.count)
    for name in namespaces.keys.sorted() {
      for entry in Self.fit(namespaces[name] ?? [], into: namespaceBytes, omit: omit) {
        candidates[entry.instance.shardNumber].append(entry)
      }
    }
    let kept = candidates.flatMap { shard in Self.fit(shard, into: shardBytes, omit: omit) }
    return (kept.map(\.instance), omitted)
  }

  /// Max-min fairness among namespaces, among the jobs of a namespace, and among the nodes of a job.
  private static func fit(_ entries: [Entry], into limit: Int, omit: (Entry) -> Void) -> [Entry] {
    guard entries.reduce(0, { sum, entry in sum + entry.size }) > limit else { return entries }
    var order = entries.indices.sorted { first, second in entries[first].size < entries[second].size }
    var ranks = [Int](repeating: 0, count: entries.count)
    for depth in [3, 2, 1] {
      var usage: [ArraySlice<String>: Int] = [:]
      for index in order {
        let record = entries[index].instance.registration
        let owner: ArraySlice<String> = [record.key.namespace, record.jobID, record.nodeID].prefix(depth)
        ranks[index] = usage[owner, default: 0] + entries[index].size
        usage[owner] = ranks[index]
      }
      order.sort { first, second in ranks[first] < ranks[second] }
    }
    var room = limit
    var kept: [Entry] = []
    for index in order {
      room -= entries[index].size
      if room >= 0 { kept.append(entries[index]) } else { omit(entries[index]) }
    }
    return kept
  }
}

extension ServiceRegistration {
  /// About how many bytes a client needs for this registration, which is more than its known fields take in a reply.
  var estimatedMemory: Int {
    let textOverhead = 32
    var total = 512 + key.name.utf8.count + key.namespace.utf8.count + name.utf8.count
    total += jobID.utf8.count + address.utf8.count + datacenter.utf8.count
    for tag in tags { total += tag.utf8.count + textOverhead }
    for (name, value) in meta { total += name.utf8.count + value.utf8.count + 2 * textOverhead }
    return total
  }
}

extension CatalogShard.Instance {
  var estimatedMemory: Int { registration.estimatedMemory + host.estimatedMemory }
  var shardNumber: Int { CatalogShard.number(of: registration.name) }
}

extension CatalogShard.Host {
  var estimatedMemory: Int { 128 + name.utf8.count + datacenter.utf8.count + address.utf8.count }
}
