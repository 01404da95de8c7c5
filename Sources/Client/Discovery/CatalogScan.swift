import Base
import Wire
import Workload

/// Reads the catalog service by service, as Nomad's servers require. They report neither health nor the names of nodes.
struct CatalogScan: Sendable {
  private struct Listing: Record {
    var namespaces: [ListedNamespace] = []

    mutating func declare(_ field: inout Fields) { field("Services", &namespaces) }
  }

  private struct ListedNamespace: Record {
    var name = ""
    var services: [ListedService] = []

    mutating func declare(_ field: inout Fields) {
      field("Namespace", &name)
      field("Services", &services)
    }
  }

  private struct ListedService: Record {
    var name = ""

    mutating func declare(_ field: inout Fields) { field("ServiceName", &name) }
  }

  let namespaces: [String]
  let startedAt: Instant
  private(set) var shards: [CatalogShard]
  private var calls: [CatalogCall]
  private var listed: Set<ScopedName> = []

  init(namespaces: [String], startedAt: Instant) {
    self.namespaces = namespaces
    self.startedAt = startedAt
    calls = namespaces.map { name in
      CatalogCall(method: .serviceRegistrationList, namespace: name, fields: EncodedFields())
    }
    shards = (0..<CatalogShard.count).map { number in
      var shard = CatalogShard()
      shard.number = Int64(number)
      // Zero would mark the shard as empty, and it would not be saved.
      shard.checksum = 1
      return shard
    }
  }

  /// Nil when the scan is complete.
  var nextCall: CatalogCall? { calls.last }

  /// Takes the reply to `nextCall`.
  mutating func handleReply(_ reply: [UInt8]) throws(WireError) {
    if calls.popLast()?.method == .serviceRegistrationList { return try addCalls(for: Listing(decoding: reply.bytes)) }
    for registration in try reply.bytes.field(.services, or: [ServiceRegistration]()) {
      var instance = CatalogShard.Instance()
      instance.registration = registration
      instance.host.id = registration.nodeID
      instance.host.name = registration.nodeID
      instance.host.address = registration.address
      shards[CatalogShard.number(of: registration.name)].instances.append(instance)
    }
  }

  private mutating func addCalls(for listing: Listing) {
    for namespace in listing.namespaces {
      for name in namespace.services.map(\.name).sorted() {
        guard listed.insert(ScopedName(name, in: namespace.name)).inserted else { continue }
        var query = ServiceQuery()
        query.name = name
        query.isPassingOnly = true
        let fields = EncodedFields(of: query)
        calls.append(CatalogCall(method: .serviceRegistrationGetService, namespace: namespace.name, fields: fields))
      }
    }
  }
}
