import ACL
import Base
import Crypto
import State
import Wire
import Workload

/// The native service catalog. Write methods validate a request and return its log message.
struct DiscoveryService {
  private static let maximumPerAllocation = 1024

  let query: StateQuery

  /// The names of the services in each namespace, with the tags of all their instances.
  func list() throws -> FieldMap {
    var tags: [String: [String: Set<String>]] = [:]
    // The identity of a task opens any one namespace, but not all at once.
    let visible = query.state.services.filter {
      query.namespace == "*" ? query.shows($0.key.namespace) : query.covers($0.key.namespace)
    }
    for one in try Listing.services.filter(visible, query.options) {
      tags[one.key.namespace, default: [:]][one.service.name, default: []].formUnion(one.tags)
    }
    var namespaces: [FieldMap] = []
    for (namespace, services) in tags.sorted(by: { $0.key < $1.key }) {
      let stubs = services.keys.sorted().map { name in
        var stub = FieldMap(texts: ["ServiceName": name])
        stub.set("Tags", texts: services[name]?.sorted())
        return stub
      }
      var entry = FieldMap("Services", maps: stubs)
      entry.set("Namespace", namespace)
      namespaces.append(entry)
    }
    return FieldMap("Services", maps: namespaces)
  }

  func instances() throws -> FieldMap {
    let name = ScopedName(try query.fields.text("ServiceName"), in: query.namespace)
    let page = try Listing.services.page(query.state.services(named: name), query.options)
    let chosen = try choose(try query.fields.text("Choose"), from: page.records)
    return FieldMap("Services", maps: chosen.map(\.fields), nextToken: page.next)
  }

  /// Rendezvous hashing as in Nomad 2.0 (1.11 uses MD5), so that a template gets the same choice from every server.
  private func choose(_ choice: String, from all: [ServiceRegistration]) throws -> [ServiceRegistration] {
    if choice.isEmpty { return all }
    let parts = choice.split(separator: "|", maxSplits: 1)
    guard parts.count == 2, let count = Int(parts[0]), count >= 0 else {
      throw RequestError.invalid("failed to choose services: Parameter for choose must be in form '<number>|<key>'")
    }
    var ranked: [(hash: [UInt8], instance: ServiceRegistration)] = []
    for one in all {
      var bytes: [UInt8] = []
      bytes.append(bigEndian: UInt64(bitPattern: one.port))
      let texts = [try one.fields.text("AllocID"), one.key.name, one.key.namespace, one.address, one.service.name]
      for text in texts + one.tags { bytes += text.utf8 }
      bytes += parts[1].utf8
      guard let hash = SHA256.digest(bytes) else { throw RequestError.refused("SHA-256 is not available") }
      ranked.append((hash, one))
    }
    return ranked.sorted { $0.hash.lexicographicallyPrecedes($1.hash) }.prefix(count).map(\.instance)
  }

  func ofJob() throws -> FieldMap {
    let key = try query.jobKey()
    return try reply(query.state.job(key) == nil ? nil : query.state.allocations(of: key))
  }

  func ofAllocation() throws -> FieldMap {
    try reply(AllocationID(try query.fields.text("AllocID")).flatMap(query.state.allocation).map { [$0] })
  }

  /// Nil tells the caller that the job or allocation does not exist.
  private func reply(_ allocations: [Allocation]?) throws -> FieldMap {
    guard let all = allocations?.flatMap({ query.state.services(of: $0.id) }) else {
      return FieldMap("Services", maps: nil)
    }
    return FieldMap("Services", maps: try Listing.services.filter(all, query.options).map(\.fields))
  }

  // MARK: Writes

  static func upsert(_ query: StateQuery) throws -> Writing {
    // The allocation may be about to be purged with its job.
    let jobs = try query.fields.maps("Services").map {
      JobKey(namespace: try $0.text("Namespace"), id: try $0.text("JobID"))
    }
    return Writing(
      type: .serviceUpsert, needs: jobs.map { .job($0) }, answer: .repeatable, message: Self(query: query).update)
  }

  private func update() throws -> FieldMap {
    try query.require(.allocations)
    var accepted: [FieldMap] = []
    for var fields in try query.fields.maps("Services") {
      for name in ["CreateIndex", "ModifyIndex"] { fields.set(name, unsigned: 0) }
      let new = try ServiceRegistration(fields)
      try RequestError.checkSize(fields.encoded.count, of: "the registration of a service", limit: 256 << 10)
      if new.key.name.isEmpty || new.service.name.isEmpty {
        throw RequestError.invalid("a service registration needs an ID and a service name")
      }
      if ["0.0.0.0", "::"].contains(new.address) { throw RequestError.refused("invalid service registration address") }
      guard let allocation = new.allocation.flatMap(query.state.allocation),
        allocation.jobKey == JobKey(namespace: new.key.namespace, id: new.jobID),
        allocation.nodeID.map({ "\($0)" }) == new.nodeID
      else { throw RequestError.invalid("service \(new.service.name.quoted) belongs to no allocation of this node") }
      // A registration replaces the one with its ID.
      if let old = query.state.service(new.key), old.nodeID != new.nodeID { throw RequestError.denied }
      guard query.state.services(of: allocation.id).count + accepted.count < Self.maximumPerAllocation else {
        throw RequestError.invalid("an allocation can register at most \(Self.maximumPerAllocation) services")
      }
      // A terminal allocation's services are removed; a late request must not bring them back.
      if !allocation.clientStatus.hasEnded { accepted.append(fields) }
    }
    return FieldMap("Services", maps: accepted)
  }

  static func delete(_ query: StateQuery) throws -> Writing {
    let key = ScopedName(try query.fields.text("ID"), in: query.namespace)
    // Clients stop retrying on this exact message.
    guard query.state.service(key) != nil else { throw RequestError.refused("service registration not found") }
    return Writing(type: .serviceDelete) { FieldMap(texts: ["ID": key.name, "Namespace": key.namespace]) }
  }
}
