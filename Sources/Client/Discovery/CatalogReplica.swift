import Base
import Wire
import Workload

/// The client's copy of the service catalog, indexed by name.
struct CatalogReplica: Sendable {
  /// An instance, prepared for DNS.
  struct Target: Sendable {
    /// The registered address, which may be a host name, or else that of the node.
    let host: String
    let address: IPAddress?
    let port: UInt16
    let tags: Set<String>
    let namespace: String
    let namespaceLabel: String
    let jobID: String
    let jobLabel: String
    let node: CatalogShard.Host

    init(_ instance: CatalogShard.Instance) {
      let registration = instance.registration
      host = instance.hostName
      address = instance.address
      port = UInt16(clamping: registration.port)
      tags = Set(registration.tags.map { tag in tag.lowercased() })
      namespace = registration.key.namespace
      namespaceLabel = SearchDomain.label(for: namespace)
      jobID = registration.jobID
      jobLabel = instance.jobLabel
      node = instance.host
    }
  }

  /// The services of one name, in all namespaces.
  struct Service: Sendable {
    let instances: [CatalogShard.Instance]
    /// The instances of the namespaces that share the domain `consul` and the catalog.
    let consulInstances: [CatalogShard.Instance]
    /// The instances without a failing check, by the DNS label of their namespace. They are kept apart so that no
    /// namespace adds to the cost of another's queries.
    let targets: [String: [Target]]
    let consulTargets: [Target]
    /// The DNS labels of the jobs that have an instance, even a failing one.
    let jobLabels: Set<String>
    /// The replica's `index` when `consulInstances` last changed.
    let index: UInt64
    /// The estimated time for one pass over `consulInstances` with their tags.
    let readCost: Interval
  }

  private(set) var shards = [CatalogShard](repeating: CatalogShard(), count: CatalogShard.count)
  /// Keyed by the name in lower case.
  private(set) var services: [String: Service] = [:]
  /// How many nodes each datacenter has, by its name in lower case.
  private(set) var datacenters: [String: Int] = [:]
  /// Grows with every change. Raft's index would not do: it goes back after a restore, and ignores changes of nodes.
  private(set) var index: UInt64
  /// The `index` of the last change that is visible in the Consul-compatible catalog. Blocking queries watch this
  /// index, so that changes which they cannot see do not wake them.
  private(set) var consulIndex: UInt64
  /// The keys of the services that have `consulInstances`.
  private(set) var consulNames: Set<String> = []
  /// For each shard, the namespaces of which the server has left instances out.
  private(set) var truncatedNamespaces = [[String]](repeating: [], count: CatalogShard.count)
  private(set) var hostCount = 0
  /// The `index` of the last change of the private network's members.
  private(set) var membersIndex: UInt64
  private(set) var access = AccessIndex()
  private let settings: DiscoverySettings

  // These estimates need only have the right order of magnitude, because they decide when a caller is slowed down.
  private static let recordCost = Interval.microseconds(10)
  private static let textNanoseconds = 500
  private static let byteNanoseconds = 20

  init(index: UInt64, _ settings: DiscoverySettings) {
    self.index = index
    consulIndex = index
    membersIndex = index
    self.settings = settings
  }

  /// The instances without a failing check that `name` covers, whatever their tags.
  func targets(of service: String, coveredBy name: DNSName) -> [Target] {
    guard let found = services[service] else { return [] }
    return name.domain == .consul ? found.consulTargets : found.targets[name.qualifier ?? "default"] ?? []
  }

  /// The namespace that may have more instances of a service than the replica holds. `label` is the DNS label of the
  /// namespace that was asked for, or nil for those that share the domain `consul`.
  func truncatedNamespace(of service: String, label: String?) -> String? {
    truncatedNamespaces[CatalogShard.number(of: service)].first { namespace in
      label == nil ? settings.shows(namespace) : SearchDomain.label(for: namespace) == label
    }
  }

  var hosts: [CatalogShard.Host] { shards.flatMap(\.hosts).sorted { first, second in first.name < second.name } }

  var rowCount: Int { shards.reduce(hostCount) { sum, shard in sum + shard.instances.count } }

  func hosts(named name: String) -> [CatalogShard.Host] {
    shards[CatalogShard.number(of: name)].hosts.filter { host in host.name.lowercased() == name }
  }

  /// Something that responses show has changed outside the shards.
  mutating func advanceIndex() {
    index += 1
    consulIndex = index
  }

  /// Applies all of a server's reply, or throws and applies nothing.
  mutating func apply(_ changes: CatalogChanges) throws(WireError) {
    var changed: [Int64: CatalogShard] = [:]
    for encoded in changes.shards {
      if let shard = try encoded.decoded() { changed[shard.number] = shard }
    }
    for encoded in changes.edits {
      guard let edit = try encoded.decoded(), shards.indices.contains(Int(clamping: edit.number)) else {
        throw .malformed
      }
      try changed[edit.number, default: shards[Int(edit.number)]].apply(edit)
      changed[edit.number]?.number = edit.number
    }
    apply(changed.values.sorted { first, second in first.number < second.number })
  }

  /// Replaces shards. One with an unknown number is skipped.
  mutating func apply(_ changed: [CatalogShard]) {
    let next = index + 1
    for shard in changed {
      let number = Int(clamping: shard.number)
      guard shards.indices.contains(number), shards[number] != shard else { continue }
      index = next
      var groups = Dictionary(grouping: shard.instances) { instance in instance.registration.name.lowercased() }
      // An instance without a name is a marker: the server has left some instances of its namespace out of the shard.
      truncatedNamespaces[number] = (groups.removeValue(forKey: "") ?? []).map(\.registration.key.namespace)
      if shard.hosts != shards[number].hosts { consulIndex = next }
      if shard.members != shards[number].members { membersIndex = next }
      for name in shards[number].instances.map({ $0.registration.name.lowercased() }) where groups[name] == nil {
        services[name] = nil
        if consulNames.remove(name) != nil { consulIndex = next }
      }
      for (name, instances) in groups where services[name]?.instances != instances {
        setInstances(instances, of: name)
      }
      for host in shards[number].hosts { datacenters[host.datacenter.lowercased(), default: 0] -= 1 }
      for host in shard.hosts { datacenters[host.datacenter.lowercased(), default: 0] += 1 }
      access.replace(shards[number], with: shard)
      shards[number] = shard
    }
    datacenters = datacenters.filter { entry in entry.value > 0 }
    hostCount = datacenters.values.reduce(0, +)
  }

  private mutating func setInstances(_ instances: [CatalogShard.Instance], of name: String) {
    // A longer address is no host name, and would only make each query expensive.
    let usable = instances.filter { instance in instance.hostName.utf8.count < 255 }
    let targets = usable.filter { instance in !instance.isFailing }.map(Target.init)
    let shown = usable.filter { instance in settings.shows(instance.registration.key.namespace) }
    let consulTargets = targets.filter { target in settings.shows(target.namespace) }
    var changedAt = services[name]?.index ?? consulIndex
    if shown != services[name]?.consulInstances ?? [] {
      changedAt = index
      consulIndex = index
    }
    if shown.isEmpty { consulNames.remove(name) } else { consulNames.insert(name) }
    services[name] = Service(
      instances: instances, consulInstances: shown, targets: Dictionary(grouping: targets, by: \.namespaceLabel),
      consulTargets: consulTargets, jobLabels: Set(instances.map(\.jobLabel)), index: changedAt,
      readCost: Self.cost(shown))
  }

  /// The estimated time for a pass over one service, or over the whole catalog for nil.
  func readCost(of name: String?) -> Interval {
    let hostsCost = Self.recordCost * hostCount
    guard let name else { return consulNames.reduce(hostsCost) { sum, name in sum + readCost(of: name) } }
    return name == "nomad-client" ? hostsCost : services[name]?.readCost ?? .zero
  }

  private static func cost(_ instances: [CatalogShard.Instance]) -> Interval {
    var nanoseconds = 0
    for instance in instances {
      let record = instance.registration
      var texts = record.tags + [record.key.name]
      for (key, value) in record.meta { texts += [key, value] }
      for text in texts {
        nanoseconds += textNanoseconds + text.utf8.count * byteNanoseconds
      }
    }
    return recordCost * instances.count + .nanoseconds(Int64(nanoseconds))
  }
}

extension CatalogShard.Instance {
  var jobLabel: String {
    SearchDomain.label(for: JobKey(namespace: registration.key.namespace, id: registration.jobID))
  }

  /// The registered address, which may be a host name, or else that of the node.
  var hostName: String { registration.address.isEmpty ? host.address : registration.address }

  /// Nil if another name server has to resolve `hostName`.
  var address: IPAddress? { IPAddress(hostName) ?? (hostName.lowercased() == "localhost" ? .loopback : nil) }
}
