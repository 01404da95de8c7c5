import Base
import Wire

/// Where an allocation can be reached, from its placement until its tasks have ended or are lost.
public struct AllocationAddresses: Record, Hashable, Sendable {
  /// The allocation's ID, as in `ServiceRegistration.allocationID`.
  public var id = ""
  public var nodeID = ""
  /// The `accessKey` of its job.
  public var job = JobKey()
  /// Those of its group and its containers, within its node's subnet.
  public var addresses: [String] = []
  /// Its ports on the host, without their labels. One whose `hostIP` is outside the private network is public.
  public var ports: [AllocatedPort] = []
  /// The static ones among `ports` that lead to no running task. A daemon of the host may answer there.
  public var idlePorts: [Int] = []

  public init() {}

  /// `subnet` is that of the allocation's node. Nil if the allocation has ended, or has neither address nor port.
  public init?(_ allocation: Allocation, in subnet: PrivateNetwork.Subnet) {
    guard !allocation.clientStatus.hasEnded, let node = allocation.nodeID else { return nil }
    let status = (try? allocation.networkStatus.decoded()) ?? NetworkStatus()
    let reported = ([status.address] + status.containers.prefix(256)).compactMap { IPAddress($0) }
    addresses = Set(reported.filter { subnet.contains($0) && $0 != subnet.node }.map { "\($0)" }).sorted()
    let claims = allocation.claim.ports
    // The claim also has the ports of the tasks' own `network` blocks, but not where a port leads.
    let assigned = claims.isEmpty ? [] : allocation.resources()?.ports ?? []
    let targets = Dictionary(assigned.map { ($0.value, $0.to) }) { first, _ in first }
    ports = claims.map { claim in
      var port = AllocatedPort("", value: claim.number, to: targets[claim.number] ?? 0, hostIP: claim.address)
      port.ignoresCollision = claim.ignoresCollision
      return port
    }
    guard !addresses.isEmpty || !ports.isEmpty else { return nil }
    id = "\(allocation.id)"
    nodeID = "\(node)"
    job = allocation.job?.accessKey ?? allocation.jobKey
  }

  public mutating func declare(_ field: inout Fields) {
    field("Addresses", &addresses, .omitEmpty)
    field("ID", &id)
    field("IdlePorts", &idlePorts, .omitEmpty)
    field("JobID", &job.id)
    field("Namespace", &job.namespace)
    field("NodeID", &nodeID)
    field("Ports", &ports, .omitEmpty)
  }
}
