import Base
import Wire
import Workload

/// The addresses and host ports that the tasks of a node have in the private network.
public struct TaskLeases: Record, Hashable, Sendable {
  /// How the firewall treats the ports of one task.
  public struct Ports: Record, Hashable, Sendable {
    /// Those for `PrivateFirewall.admitted` and `hidden`.
    public private(set) var admitted: [Int] = [], hidden: [Int] = []
    /// Those that the job wants outside the private network.
    public private(set) var exposed: [Int] = []
    /// Whether one of them is on an address of the internet.
    public private(set) var hasPublicAddress = false
    public private(set) var usesHostNetwork = false
    /// For `PrivateFirewall.published`, as `IP:PORT`.
    public private(set) var published: [String] = []

    public init() {}

    /// `listeners` are the sockets that the host had before the task. Their ports are left alone, so that a job that
    /// names port 22 neither locks the operator out nor opens SSH to the tasks.
    public init(_ ports: [AllocatedPort], usesHostNetwork: Bool, node: IPAddress, listeners: [SocketAddress]) {
      self.usesHostNetwork = usesHostNetwork
      let rivals = listeners.filter { usesHostNetwork ? !$0.host.isLoopback : $0.host.isUnspecified }
      let held = Set(rivals.map { Int($0.port) })
      exposed = ports.filter { IPAddress($0.hostIP).map { $0 != node && !$0.isLoopback } ?? false }.map(\.value)
      hasPublicAddress = ports.compactMap { IPAddress($0.hostIP) }.contains { !$0.isPrivate && !$0.isLoopback }
      admitted = ports.map(\.value).filter { (1...65535).contains($0) && !held.contains($0) }
      if usesHostNetwork { hidden = admitted.filter { !exposed.contains($0) } }
      published = ports.compactMap { SocketAddress("\($0.hostIP):\($0.value)") }.filter {
        $0.host != node && !$0.host.isLoopback && !held.contains(Int($0.port)) && !listeners.contains($0)
      }.map(\.description)
    }

    public mutating func declare(_ field: inout Fields) {
      field("Admitted", &admitted)
      field("Exposed", &exposed)
      field("HasPublicAddress", &hasPublicAddress)
      field("Hidden", &hidden)
      field("Published", &published, .omitEmpty)
      field("UsesHostNetwork", &usesHostNetwork)
    }
  }

  /// Who sends from an address.
  public struct Identity: Record, Hashable, Sendable {
    public var address = ""
    public var job = JobKey()
    /// The `accessKey` of the job.
    public var owner = JobKey()
    /// Whether the task ends by itself, as a prestart task does.
    public var runsOnce = false

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("Address", &address)
      field("Job", &job)
      field("Owner", &owner)
      field("RunsOnce", &runsOnce)
    }
  }

  private struct Lease: Record, Hashable, Sendable {
    var identity: Identity?
    var ports = Ports()
    /// The last byte of the container's address; 0 for none.
    var number = 0
    /// For how many rounds the task has not run. Not stored.
    var idleRounds = 0

    mutating func declare(_ field: inout Fields) {
      field("Identity", &identity)
      field("Number", &number)
      field("Ports", &ports)
    }
  }

  /// Long enough for a task to restart with the same address, and for a restarted agent to find its tasks.
  private static let idleRoundsMax = 24
  private static let numbers = 2...254

  private var leases = NameMap<Lease>()
  private var lastNumber = 0

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("LastNumber", &lastNumber)
    field("Leases", &leases)
  }

  /// The ports of all tasks.
  public var ports: [Ports] { leases.values.map(\.ports) }

  /// Nil for a task without a lease.
  public func ports(of task: String) -> Ports? { leases[task]?.ports }

  /// Begins or renews a lease.
  public mutating func begin(_ task: String, with ports: Ports) {
    leases[task] = Lease(identity: leases[task]?.identity, ports: ports, number: leases[task]?.number ?? 0)
  }

  /// The tasks that have begun with an address of their own or of their group.
  public var identities: [(task: String, identity: Identity)] {
    leases.compactMap { task, lease in lease.identity.map { (task, $0) } }
  }

  /// Says who a task is that has begun. An empty address stands for that of its container, if it has one.
  ///
  /// After a reboot, groups get each other's addresses. So a task that starts takes its address from other jobs, and a
  /// recovered one, which may prove to be gone, does not.
  public mutating func identify(_ task: String, as given: Identity, in subnet: PrivateNetwork.Subnet, isRecovered: Bool)
  {
    var identity = given
    if identity.address.isEmpty, let number = leases[task]?.number, Self.numbers.contains(number) {
      identity.address = "\(subnet.container(UInt8(number)))"
    }
    let rivals = identities.filter { $0.identity.address == identity.address && $0.identity.job != identity.job }
    guard IPAddress(identity.address).map(subnet.contains) == true, rivals.isEmpty || !isRecovered else { return }
    for rival in rivals { leases[rival.task]?.identity = nil }
    leases[task]?.identity = identity
  }

  /// The last byte of the address of a task that has begun; nil if running tasks have all addresses.
  ///
  /// Addresses are given out in rotation. Docker would reuse one at once, and a caller that still knows it as its
  /// database's would reach another database.
  public mutating func addressNumber(of task: String) -> UInt8? {
    if let own = leases[task]?.number, Self.numbers.contains(own) { return UInt8(own) }
    let order = Self.numbers.filter { $0 > lastNumber } + Self.numbers
    let taken = Set(leases.values.map(\.number))
    let idle = leases.filter { $0.value.idleRounds > 0 && Self.numbers.contains($0.value.number) }
    let oldest = idle.max { $0.value.idleRounds < $1.value.idleRounds }
    guard let number = order.first(where: { !taken.contains($0) }) ?? oldest?.value.number else { return nil }
    if let oldest, oldest.value.number == number { leases[oldest.name] = nil }
    leases[task]?.number = number
    lastNumber = number
    return UInt8(number)
  }

  /// Releases the ports. The address waits for the task's next run, unless this one has failed to start with it.
  public mutating func end(_ task: String, hasFailed: Bool) {
    let number = hasFailed ? 0 : leases[task]?.number ?? 0
    leases[task] = number == 0 ? nil : Lease(number: number, idleRounds: 1)
  }

  /// Call it at a steady pace, to end the leases of tasks that are gone.
  public mutating func age(running: Set<String>) {
    for (task, lease) in leases {
      leases[task]?.idleRounds = running.contains(task) ? 0 : lease.idleRounds + 1
      if lease.idleRounds >= Self.idleRoundsMax, !running.contains(task) { leases[task] = nil }
    }
  }
}
