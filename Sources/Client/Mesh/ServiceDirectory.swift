import Base
import Wire
import Workload

/// What a node's rules need of the catalog, and the stable address that the node has given each service.
///
/// The node that answers a name also translates the address, so nodes need not agree, and nothing is written to Raft.
public struct ServiceDirectory: Record, Hashable, Sendable {
  struct Instance: Record, Hashable, Sendable {
    var allocation = "", nodeID = "", address = ""
    var port = 0
    var isFailing = false
    /// It has left the catalog: it drains, its check fails, or it is down.
    var isWithdrawn = false
    /// Its allocation has reported the address and no longer does, so nothing is there to refuse a connection.
    var isDown = false
    /// The most addresses that its allocation has reported with this one among them; 0 if it never was.
    var addressCount = 0

    /// Takes the addresses that its allocation has now.
    mutating func follow(_ addresses: [String]) {
      // No registration tells where the container of a withdrawn instance has restarted.
      if isWithdrawn, addressCount == 1, addresses.count == 1 { address = addresses[0] }
      if addresses.contains(address) { addressCount = max(addressCount, addresses.count) }
      isDown = addressCount > 0 && !addresses.contains(address)
    }

    mutating func declare(_ field: inout Fields) {
      field("Address", &address)
      field("AddressCount", &addressCount, .omitEmpty)
      field("Allocation", &allocation)
      field("Down", &isDown, .omitEmpty)
      field("Failing", &isFailing, .omitEmpty)
      field("NodeID", &nodeID)
      field("Port", &port)
      field("Withdrawn", &isWithdrawn, .omitEmpty)
    }
  }

  struct Service: Record, Hashable, Sendable {
    var job = JobKey()
    /// In lower case.
    var name = ""
    /// Empty while the pool has no room.
    var address = ""
    var instances: [Instance] = []

    var key: String { "\(job.namespace)\0\(job.id)\0\(name)" }

    mutating func declare(_ field: inout Fields) {
      field("Address", &address)
      field("Instances", &instances)
      field("Job", &job)
      field("Name", &name)
    }
  }

  /// Whether the region separates its jobs.
  public private(set) var isClosed = false
  private(set) var tenants: [String] = []
  private(set) var jobs: [JobAccess] = []
  private(set) var allocations: [AllocationAddresses] = []
  private(set) var hosts: [CatalogShard.Host] = []
  /// The servers' addresses, since a server without a client is not among `hosts`.
  private(set) var servers: [String] = []
  /// Those that have an instance, or have had one and are still declared; in the order of their keys.
  private(set) var services: [Service] = []
  /// Former services, the oldest first. Callers may still know their addresses, so others get those last.
  private(set) var resting: [Service] = []

  static let restingMax = 1024

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Allocations", &allocations)
    field("Closed", &isClosed)
    field("Hosts", &hosts)
    field("Jobs", &jobs)
    field("Resting", &resting)
    field("Servers", &servers)
    field("Services", &services)
    field("Tenants", &tenants, .omitEmpty)
  }

  /// Takes the whole catalog, and returns the addresses of the allocations that have ended or were lost since the last.
  @discardableResult
  public mutating func follow(_ shards: [CatalogShard], servers: [IPAddress], pool: ServicePool?) -> Set<String> {
    let former = allocations.flatMap(\.addresses)
    isClosed = shards.contains { $0.policies.contains(where: \.isClosed) }
    tenants = shards.flatMap(\.policies).flatMap(\.tenants)
    jobs = shards.flatMap(\.jobs)
    allocations = shards.flatMap(\.allocations)
    hosts = shards.flatMap(\.hosts)
    self.servers = Set(servers.map(\.description)).sorted()
    var current = Self.services(in: shards)
    // Nomad's server lists neither members nor allocations, which does not mean that they have ended.
    let listsAllocations = shards.contains { !$0.members.isEmpty }
    carryOver(to: &current, listsAllocations: listsAllocations)
    services = current.sorted { $0.key < $1.key }.map(\.value)
    giveAddresses(from: pool)
    return listsAllocations ? Set(former).subtracting(allocations.flatMap(\.addresses)) : []
  }

  private static func services(in shards: [CatalogShard]) -> [String: Service] {
    var found: [String: Service] = [:]
    for row in shards.flatMap(\.instances) where !row.registration.name.isEmpty {
      let listed = row.registration
      let job = JobKey(namespace: listed.key.namespace, id: listed.jobID)
      let service = Service(job: job, name: listed.name.lowercased())
      found[service.key, default: service].instances.append(
        Instance(
          allocation: listed.allocationID, nodeID: row.host.id, address: IPAddress(listed.address)?.description ?? "",
          port: Int(clamping: listed.port), isFailing: row.isFailing))
    }
    return found
  }

  /// Keeps the addresses of known services, and their withdrawn instances, and finds those that are down.
  private mutating func carryOver(to current: inout [String: Service], listsAllocations: Bool) {
    let live = Dictionary(allocations.map { ($0.id, $0.addresses) }) { first, _ in first }
    let counts = Dictionary(services.flatMap(\.instances).map { ([$0.allocation, $0.address], $0.addressCount) }) {
      max($0, $1)
    }
    for (key, service) in current where listsAllocations {
      current[key]?.instances = service.instances.map { listed in
        var instance = listed
        instance.addressCount = counts[[listed.allocation, listed.address]] ?? 0
        instance.follow(live[listed.allocation] ?? [])
        return instance
      }
    }
    let declared = Set(jobs.flatMap { job in job.services.map { Service(job: job.key, name: $0.name).key } })
    for var service in exchange(&resting, with: []) + services {
      let key = service.key
      let former = exchange(&service.instances, with: current[key]?.instances ?? [])
      let listed = Set(service.instances.map(\.allocation))
      // A child of a periodic job has no record of its own, so its services end with their last instance.
      let exists = declared.contains(key) || !listed.isEmpty
      for var instance in former where exists && !listed.contains(instance.allocation) {
        let own = live[instance.allocation]
        instance.isWithdrawn = true
        instance.follow(own ?? [])
        // The last instances stay even if they are down, because they keep the name alive, and may come back.
        let stays = instance.isDown ? listed.isEmpty : own.map { $0.isEmpty || $0.contains(instance.address) } ?? false
        if stays { service.instances.append(instance) }
      }
      if exists { current[key] = service } else { resting.append(service) }
    }
  }

  private mutating func giveAddresses(from pool: ServicePool?) {
    resting = resting.filter { pool?.contains($0.address) == true }.suffix(Self.restingMax)
    var taken = Set((services + resting).map(\.address).filter { pool?.contains($0) == true })
    for index in services.indices.filter({ !taken.contains(services[$0].address) }) {
      let free = pool?.address(for: services[index].key, taken: taken)
      if let free { taken.insert(free) }
      services[index].address = free ?? (resting.isEmpty ? "" : resting.removeFirst().address)
    }
  }
}
