import ACL
import Base
import Crypto
import State
import Wire
import Workload

/// The native service catalog. Write methods validate a request and return its log message.
struct DiscoveryService {
  private static let perAllocationMax = 1024
  /// A new `CatalogProjection` reads all registrations, also those that exceed the `CatalogBudget`.
  private static let bytesPerAllocationMax = 4 << 20
  private static let tagsMax = 1024
  /// The room for fields of newer peers in one registration, which `estimatedMemory` does not count.
  private static let unknownBytesMax = 1024

  let query: StateQuery

  /// `ServiceRegistration.List`, which also carries the queries of the catalog's feed.
  static func list(_ request: borrowing AuthorizedRequest, _ core: ServerCore) throws -> PreparedRead {
    if let changes = try CatalogFeed.read(request, core) { return changes }
    let query = StateQuery(request, core)
    return PreparedRead(
      .catalog(.services), index: query.state.index(ofCatalog: .services),
      isLong: query.isLong(reading: .services) || isLong(query.state.services)
    ) { try Self(query: query).names() }
  }

  /// The names of the services in each namespace, with the tags of all their instances.
  private func names() throws -> EncodedFields {
    var tags: [String: [String: Set<String>]] = [:]
    // An unauthenticated caller may ask about all namespaces, and must not cost a pass over the table.
    let seesSome = query.namespace != "*" || query.caller.rights.allows(.readJob, in: "*")
    // The identity of a task may list a single namespace, but not all at once.
    let visible = (seesSome ? query.state.services : []).filter {
      query.namespace == "*" ? query.shows($0.key.namespace) : query.covers($0.key.namespace)
    }
    for one in try Listing.services.filter(visible, query.options) {
      tags[one.key.namespace, default: [:]][one.service.name, default: []].formUnion(one.tags)
    }
    return EncodedFields(reply: .services, each: tags.sorted { $0.key < $1.key }) { namespace, services in
      EncodedFields { field in
        field.derived("Namespace", namespace)
        field.derived("Services", each: services.sorted { $0.key < $1.key }) { name, tags in
          EncodedFields { field in
            field.derived("ServiceName", name)
            field.derived("Tags", tags.sorted(), .neverNil)
          }
        }
      }
    }
  }

  static func hasManyInstances(_ query: StateQuery) -> Bool {
    guard let name = try? query.decoded(as: ServiceQuery.self).name else { return false }
    return isLong(query.state.services(named: ScopedName(name, in: query.namespace)))
  }

  /// Whether the registrations are too many or too large to be read on the event loop.
  static func isLong(_ registrations: [ServiceRegistration]) -> Bool {
    guard registrations.count <= LongList.length else { return true }
    var bytesLeft = 2 << 20
    for registration in registrations where bytesLeft >= 0 { bytesLeft -= registration.estimatedMemory }
    return bytesLeft < 0
  }

  func instances() throws -> EncodedFields {
    let request: ServiceQuery = try query.decoded()
    let name = ScopedName(request.name, in: query.namespace)
    var all = query.state.services(named: name)
    if request.isPassingOnly { all = all.filter { !isFailing($0) } }
    all = preferringReachable(all, isForDNS: request.isPassingOnly)
    if request.isPassingOnly, all.count > 1 {
      let passedOver = all.compactMap { $0.allocation.flatMap(query.state.allocation) }.passedOver
      all.removeAll { $0.allocation.map(passedOver.contains) == true }
    }
    let page = try Listing.services.page(all, query.options)
    var reply = EncodedFields(reply: .services, limited(try choose(request.choice, from: page.records)), .neverNil)
    reply.append("NextToken", page.next, .sparse)
    return reply
  }

  /// Tells a proxy where it may connect for a tenant.
  private func limited(_ instances: [ServiceRegistration]) -> [ServiceRegistration] {
    guard let network = query.configuration.privateNetwork, !JobSeparation.operatorNamespaces.contains(query.namespace),
      case let settings = query.state.separation, settings.tenants.contains(query.namespace)
    else { return instances }
    return instances.map { instance in
      var instance = instance
      instance.limits = ServiceRegistration.Limits(of: instance, settings, in: network, query.state)
      return instance
    }
  }

  private func isFailing(_ instance: ServiceRegistration) -> Bool {
    let failing = instance.allocation.flatMap(query.state.allocation)?.failingChecks ?? []
    return failing.contains { $0.serviceID == instance.key.name }
  }

  /// An instance on a silent or disconnected node may still serve, which is worth a try only if there is no other.
  /// Clients select by tag afterwards, so such an instance also stays if no reachable one has one of its tags.
  private func preferringReachable(_ all: [ServiceRegistration], isForDNS: Bool) -> [ServiceRegistration] {
    guard all.count > 1 else { return all }
    let silent = Set(all.map(\.nodeID)).filter { node($0)?.isUnreachable == true }
    func isReachable(_ instance: ServiceRegistration) -> Bool {
      if silent.contains(instance.nodeID) { return !isForDNS && !followsHealth(instance) }
      return !isForDNS || instance.allocation.flatMap(query.state.allocation)?.clientStatus != .unknown
    }
    let reachable = all.filter(isReachable)
    guard !reachable.isEmpty, reachable.count < all.count else { return all }
    let tags = Set(reachable.flatMap(\.tags))
    return all.filter { isReachable($0) || !tags.isSuperset(of: $0.tags) }
  }

  /// Whether the instance's client would take it out of the catalog if it failed. Other instances stay listed.
  private func followsHealth(_ instance: ServiceRegistration) -> Bool {
    if node(instance.nodeID)?.attribute("nomadd.withdraw-failing-services") != nil { return true }
    guard let group = instance.allocation.flatMap(query.state.allocation)?.group else { return false }
    // All services of a group have one provider.
    return group.services.contains { $0.provider != "nomad" }
      || group.tasks.contains { $0.services.contains { $0.provider != "nomad" } }
  }

  private func node(_ id: String) -> Node? { (try? NodeID(id)).flatMap(query.state.node) }

  /// Rendezvous hashing as in Nomad 2.0 (1.11 uses MD5), so that a template gets the same choice from every server.
  private func choose(_ choice: String, from all: [ServiceRegistration]) throws -> [ServiceRegistration] {
    if choice.isEmpty { return all }
    // The key is hashed once for each instance.
    try RequestError.checkSize(choice.utf8.count, of: "the parameter choose", limit: 4 << 10)
    let parts = choice.split(separator: "|", maxSplits: 1)
    guard parts.count == 2, let count = Int(parts[0]), count >= 0 else {
      throw RequestError.invalid("failed to choose services: Parameter for choose must be in form '<number>|<key>'")
    }
    var ranked: [(hash: [UInt8], instance: ServiceRegistration)] = []
    for one in all {
      var bytes: [UInt8] = []
      bytes.append(bigEndian: UInt64(bitPattern: one.port))
      let texts = [one.allocationID, one.key.name, one.key.namespace, one.address, one.service.name]
      for text in texts + one.tags { bytes += text.utf8 }
      bytes += parts[1].utf8
      guard let hash = Digest.sha256.of(bytes) else { throw RequestError.refused("SHA-256 is not available") }
      ranked.append((hash, one))
    }
    return ranked.sorted { $0.hash.lexicographicallyPrecedes($1.hash) }.prefix(count).map(\.instance)
  }

  func ofJob() throws -> EncodedFields {
    let key = try query.jobKey()
    return try reply(query.state.job(key) == nil ? nil : query.state.allocations(of: key))
  }

  func ofAllocation() throws -> EncodedFields {
    try reply(AllocationID(try query.field(.allocationID)).flatMap(query.state.allocation).map { [$0] })
  }

  /// Nil tells the caller that the job or allocation does not exist.
  private func reply(_ allocations: [Allocation]?) throws -> EncodedFields {
    let all = allocations?.flatMap { query.state.services(of: $0.id) }
    return EncodedFields(reply: .services, try all.map { try Listing.services.filter($0, query.options) })
  }

  // MARK: Writes

  static func upsert(_ query: StateQuery) throws -> PreparedWrite {
    let posted = try query.field(.services)
    // The allocation may be about to be purged with its job.
    let jobs = posted.map { JobKey(namespace: $0.key.namespace, id: $0.jobID) }
    return PreparedWrite(type: .serviceUpsert, needs: jobs.map { .job($0) }, answer: .repeatable) {
      try Self(query: query).update(posted)
    }
  }

  private func update(_ posted: [ServiceRegistration]) throws -> EncodedFields {
    try query.require(.allocations)
    guard posted.count <= Self.perAllocationMax else {
      throw RequestError.invalid("a request can register at most \(Self.perAllocationMax) services")
    }
    var accepted: [ServiceRegistration] = []
    // The size of each registration of an allocation, as it will be after this write.
    var sizes: [AllocationID: [String: Int]] = [:]
    for var new in posted {
      new.indexes = RecordIndexes()
      new.limits = nil
      let byteCount = new.packed.count
      try RequestError.checkSize(byteCount, of: "the registration of a service", limit: 256 << 10)
      try RequestError.checkSize(
        byteCount - new.withKnownFieldsOnly.packed.count, of: "the unknown part of a service's registration",
        limit: Self.unknownBytesMax)
      try RequestError.checkSize(
        new.service.name.utf8.count, of: "the name of a service", limit: ServiceRegistration.nameBytesMax)
      try RequestError.checkSize(new.key.name.utf8.count, of: "the ID of a service", limit: 4 << 10)
      guard new.tags.count <= Self.tagsMax else {
        throw RequestError.invalid("service \(new.service.name.quoted) can have at most \(Self.tagsMax) tags")
      }
      if new.key.name.isEmpty || new.service.name.isEmpty {
        throw RequestError.invalid("a service registration needs an ID and a service name")
      }
      if ["0.0.0.0", "::"].contains(new.address) { throw RequestError.refused("invalid service registration address") }
      guard let allocation = new.allocation.flatMap(query.state.allocation),
        allocation.jobKey == JobKey(namespace: new.key.namespace, id: new.jobID),
        allocation.nodeID.map({ "\($0)" }) == new.nodeID
      else { throw RequestError.invalid("service \(new.service.name.quoted) belongs to no allocation of this node") }
      // Clients derive IDs from the allocation, so a node could otherwise take one that another node will need.
      if new.key.name.hasPrefix("_nomad-task-"), !new.key.name.hasPrefix("_nomad-task-\(new.allocationID)") {
        throw RequestError.denied
      }
      // A registration replaces the one with its ID.
      if let old = query.state.service(new.key), old.nodeID != new.nodeID { throw RequestError.denied }
      var own = sizes.removeValue(forKey: allocation.id) ?? [:]
      if own.isEmpty {
        for old in query.state.services(of: allocation.id) { own[old.key.name] = old.estimatedMemory }
      }
      own[new.key.name] = new.estimatedMemory
      sizes[allocation.id] = own
      try RequestError.checkSize(
        own.values.reduce(0, +), of: "the list of an allocation's services", limit: Self.bytesPerAllocationMax)
      guard own.count <= Self.perAllocationMax else {
        throw RequestError.invalid("an allocation can register at most \(Self.perAllocationMax) services")
      }
      // A terminal allocation's services are removed; a late request must not bring them back.
      if !allocation.clientStatus.hasEnded { accepted.append(new) }
    }
    return EncodedFields(.services, accepted)
  }

  static func delete(_ query: StateQuery) throws -> PreparedWrite {
    let key = ScopedName(try query.field(.id), in: query.namespace)
    // Clients stop retrying on this exact message.
    guard query.state.service(key) != nil else { throw RequestError.refused("service registration not found") }
    return PreparedWrite(type: .serviceDelete) {
      EncodedFields { field in
        field.derived("ID", key.name)
        field.derived("Namespace", key.namespace)
      }
    }
  }
}
