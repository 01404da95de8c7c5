import Base
import Client
import Discovery
import Mesh
import Reactor
import Wire
import Workload

/// The part of a `PrivateNetworkRound` that follows the catalog. Call `rules`, and `handleLoaded` if the kernel has
/// taken them. The functions block.
struct ServiceRound: Sendable {
  struct Input: Sendable {
    /// Nil unless it has changed.
    var catalog: (shards: [CatalogShard], servers: [IPAddress])?
    var unreached: Set<String> = []
    var distances: [String: Interval] = [:]
  }

  private(set) var directory: ServiceDirectory?
  /// What the loaded rules serve; nil until there are some.
  private(set) var names: PrivateNames?
  /// The connections to end. The shell takes it, so that the next round need not wait for that.
  var sweep: FlowSweep?

  private var wanted: (plan: ServicePlan, rules: ServiceRules)?
  private(set) var loaded: ServicePlan?
  private var ended: Set<String> = []
  /// When each refusal was last seen.
  private var refusals: [NetworkRefusal: Instant] = [:]
  /// The index of each bridge whose packets have been made to pass the rules.
  private var filtered: [String: Int] = [:]
  private var hasTriedModule = false

  private static let refusalLifetime = Interval.minutes(10)

  var attributes: [NodeAttribute] {
    refusals.isEmpty ? [] : [NodeAttribute(NetworkRefusal.attribute, NetworkRefusal.text(of: refusals.keys))]
  }

  /// Why no task with an address of its own may start: it would be open to its neighbours.
  var fault: NetworkFault? {
    guard let input = wanted?.plan.input, input.directory.isClosed, !input.seesNeighbours else { return nil }
    return NetworkFault(.hostError, "jobs cannot be separated without a kernel module; run `modprobe br_netfilter`")
  }

  /// Brings the directory in `saved` up to date, and returns what belongs in `PrivateFirewall.services`.
  mutating func rules(
    _ input: Input, _ saved: inout SavedNetwork, in network: PrivateNetwork, _ subnet: PrivateNetwork.Subnet,
    agentPorts: [Int]
  ) -> ServiceRules {
    if let (shards, servers) = input.catalog {
      var next = saved.directory ?? ServiceDirectory()
      ended.formUnion(next.follow(shards, servers: servers, pool: ServicePool(network, members: saved.members)))
      saved.directory = next
    }
    directory = saved.directory
    var facts = ServicePlan.Input(network, subnet)
    facts.directory = directory ?? ServiceDirectory()
    facts.members = saved.members
    facts.tasks = saved.leases.identities.map(\.identity)
    facts.unreached = input.unreached
    facts.distances = input.distances
    facts.agentPorts = agentPorts
    facts.seesNeighbours = loadBridgeModule()
    // A new table forgets the refusals.
    readRefusals()
    if let wanted, wanted.plan.input == facts { return wanted.rules }
    let plan = ServicePlan(facts)
    let rules = plan.rules
    wanted = (plan, rules)
    return rules
  }

  /// Call it when the bridge of the groups exists.
  mutating func handleLoaded(checksDevices: Bool) throws(TaskFailure) {
    guard let plan = wanted?.plan else { return }
    if checksDevices || plan.pool != loaded?.pool { try prepareDevices(for: plan) }
    guard plan.input != loaded?.input else { return }
    sweep = FlowSweep(from: loaded, to: plan, ended: &ended)
    loaded = plan
    names = PrivateNames(services: plan.routes.map { ($0.job, $0.name, $0.address) })
    for task in plan.input.tasks {
      names?.addTask(at: task.address, job: task.job, owner: task.owner, runsOnce: task.runsOnce)
    }
  }

  private mutating func loadBridgeModule() -> Bool {
    var isLoaded: Bool { FileTree.status("/proc/sys/net/bridge") != nil }
    if !isLoaded, !exchange(&hasTriedModule, with: true) { ProgramCall(["modprobe", "br_netfilter"]) }
    return isLoaded
  }

  private mutating func prepareDevices(for plan: ServicePlan) throws(TaskFailure) {
    var commands = PrivateHost.routing(plan.pool, from: plan.input.subnet.node)
    var bridges: [String: Int] = [:]
    for name in [PrivateDevice.groups, PrivateDevice.containers] where plan.input.seesNeighbours {
      guard let index = try NetworkAttachment.device(name)?.index else { continue }
      bridges[name] = index
      // These hold whatever the host's sysctls say.
      if filtered[name] != index {
        commands.append("link set \(name) type bridge nf_call_iptables 1 nf_call_ip6tables 1")
      }
    }
    try PrivateHost.change(commands)
    filtered = bridges
  }

  /// The first refusals stay and later ones find no room, so that a scan of ports causes few registrations.
  private mutating func readRefusals() {
    guard let loaded, loaded.input.directory.isClosed else { return refusals = [:] }
    let now = Loop.monotonicNow()
    refusals = refusals.filter { now < $0.value + Self.refusalLifetime }
    for (source, destination) in Netfilter.refusals() {
      guard let refusal = loaded.refusal(from: source, to: destination) else { continue }
      let own = refusals.keys.count { $0.caller == refusal.caller }
      let hasRoom = refusals.count < NetworkRefusal.countMax && own < NetworkRefusal.countMax / 4
      if hasRoom || refusals[refusal] != nil { refusals[refusal] = now }
    }
  }
}

extension PrivateHost {
  /// Marks the route of the stable addresses.
  private static let poolMetric = 4001

  /// The commands after which only `pool` has that route. Without it, a program of a single host could not connect to
  /// a stable address, because the route is looked up before the translation.
  static func routing(_ pool: ServicePool?, from node: IPAddress) -> [String] {
    let place = "dev \(PrivateDevice.groups) metric \(poolMetric)"
    let present = HostNetwork.routes.filter { $0.device == PrivateDevice.groups && $0.metric == poolMetric }
      .map(\.network.description)
    let removals = present.filter { $0 != pool?.description }.map { "route delete \($0) \(place)" }
    guard let pool, !present.contains("\(pool)") else { return removals }
    return removals + ["route replace \(pool) \(place) src \(node)"]
  }
}
