import Base
import Workload

/// Where the stable addresses of one node lead, and whose each address is. Addresses are in their usual text form.
public struct ServicePlan: Sendable {
  /// All that a plan depends on.
  public struct Input: Equatable, Sendable {
    let network: PrivateNetwork
    public let subnet: PrivateNetwork.Subnet
    public var directory = ServiceDirectory()
    public var members: [PrivateNetwork.Member] = []
    /// The node's own tasks, which it knows before the catalog does.
    public var tasks: [TaskLeases.Identity] = []
    /// The IDs of the nodes that do not answer this one.
    public var unreached: Set<String> = []
    /// The round trip to the nodes that are not next door, by their IDs.
    public var distances: [String: Interval] = [:]
    /// The ports at which the agent serves tasks, besides DNS.
    public var agentPorts: [Int] = []
    /// Whether the rules see what passes between two tasks on one bridge.
    public var seesNeighbours = true

    public init(_ network: PrivateNetwork, _ subnet: PrivateNetwork.Subnet) {
      self.network = network
      self.subnet = subnet
    }
  }

  /// A service that has instances.
  public struct Route: Equatable, Sendable {
    public let job: JobKey
    /// In lower case.
    public let name: String
    /// The stable address; nil if the pool is full, or the instances are outside the private network.
    public let address: String?
    /// Where new connections go. Without any, they are refused.
    let targets: [String]
    /// Where flows may stay, which includes instances that drain.
    let kept: Set<String>
  }

  public let input: Input
  public let pool: ServicePool?
  public private(set) var routes: [Route] = []
  /// The `accessKey` of the job that has each address of a task.
  private(set) var owners: [String: JobKey] = [:]
  /// The subnets of the nodes that neither this one nor the leader reaches.
  let lost: Set<PrivateNetwork.Subnet>
  /// By the IDs of nodes, and of allocations.
  let subnets: [String: PrivateNetwork.Subnet], allocations: [String: AllocationAddresses]

  /// Takes time in proportion to the directory.
  public init(_ input: Input) {
    self.input = input
    pool = ServicePool(input.network, members: input.members)
    var subnets: [String: PrivateNetwork.Subnet] = [:]
    for member in input.members { subnets[member.nodeID] = input.network.subnet(member.subnet) }
    self.subnets = subnets
    allocations = Dictionary(input.directory.allocations.map { ($0.id, $0) }) { first, _ in first }
    let doubted = Set(input.directory.hosts.filter { !$0.isReachable }.map(\.id))
    lost = Set(doubted.intersection(input.unreached).compactMap { subnets[$0] })
    findOwners()
    routes = input.directory.services.filter { !$0.instances.isEmpty }.map { route(to: $0, doubted: doubted) }
  }

  /// The `accessKey` of the service's job.
  func owner(of service: ServiceDirectory.Service) -> JobKey {
    service.instances.lazy.compactMap { allocations[$0.allocation]?.job }.first ?? service.job
  }

  /// Whether a task that has not ended has the address.
  public func hasTask(at address: IPAddress) -> Bool { owners["\(address)"] != nil }

  /// The part of `owners` that is on this node.
  var callers: [String: JobKey] { owners.filter { IPAddress($0.key).map(input.subnet.contains) == true } }

  /// Later sources overrule earlier ones. A registered address is only the word of a job's author.
  private mutating func findOwners() {
    func assign(_ text: String, in subnet: PrivateNetwork.Subnet?, to job: JobKey) {
      guard let subnet, let address = IPAddress(text), subnet.contains(address), address != subnet.node,
        address != subnet.container(1)
      else { return }
      owners["\(address)"] = job
    }
    for service in input.directory.services {
      let job = owner(of: service)
      for instance in service.instances where !instance.isDown {
        assign(instance.address, in: subnets[instance.nodeID], to: job)
      }
    }
    for row in input.directory.allocations {
      for address in row.addresses { assign(address, in: subnets[row.nodeID], to: row.job) }
    }
    for task in input.tasks { assign(task.address, in: input.subnet, to: task.owner) }
  }

  private func route(to service: ServiceDirectory.Service, doubted: Set<String>) -> Route {
    let job = owner(of: service)
    let usable = service.instances.filter { instance in
      // One that is down but listed has an owner again once this node restarts it, which needs no server.
      if instance.isDown, instance.isWithdrawn { return false }
      guard instance.address == subnets[instance.nodeID]?.node.description else {
        return owners[instance.address] == job
      }
      // A published port would need a second translation on its own node, and a connection gets only one.
      return allocations[instance.allocation]?.addresses.isEmpty != false
    }
    func faults(_ instance: ServiceDirectory.Instance) -> Int {
      let gravestFirst = [
        instance.isDown, input.unreached.contains(instance.nodeID), instance.isWithdrawn, instance.isFailing,
        doubted.contains(instance.nodeID),
      ]
      return gravestFirst.reduce(0) { $0 * 2 + ($1 ? 1 : 0) }
    }
    // An instance on a lost node comes last, but callers who have no other may as well wait for it.
    let least = usable.map(faults).min()
    let best = usable.filter { faults($0) == least }
      .map { (address: $0.address, distance: input.distances[$0.nodeID] ?? .zero) }
    let nearest = best.map(\.distance).min() ?? .zero
    let targets = Set(best.filter { !Distance.isFar($0.distance, nearest: nearest) }.map(\.address))
    let isInNetwork = !usable.isEmpty || service.instances.allSatisfy(\.isDown)
    let hasAddress = isInNetwork && pool?.contains(service.address) == true
    return Route(
      job: service.job, name: service.name, address: hasAddress ? service.address : nil, targets: targets.sorted(),
      kept: targets.union(usable.filter { !input.unreached.contains($0.nodeID) }.map(\.address)))
  }
}
