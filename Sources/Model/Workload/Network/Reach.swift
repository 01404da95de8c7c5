import Base

/// The rule for where a host may connect on behalf of a job: the proxy for a route, and the agent for a check or a
/// download. As with a stable address, a tenant's job is led only to itself, unless the operator has opened more.
public struct Reach: Equatable, Sendable {
  /// What is kept from the job.
  public let barred: Set<NetworkPrivilege>

  /// Bars nothing, as in an open region.
  public static let everything = Reach(allowed: NetworkPrivilege.network, isTenant: false)

  /// For a closed region. The operator's own jobs are kept only from the metadata service.
  public init(allowed: Set<NetworkPrivilege>, isTenant: Bool) {
    barred = (isTenant ? NetworkPrivilege.network : [.metadata]).subtracting(allowed)
  }

  /// The privilege that the job lacks for an address that is not its own; nil if it lacks none.
  ///
  /// Nobody knows all addresses of all hosts, so each one outside the private network counts as a host's.
  public func lack(at address: IPAddress, in network: PrivateNetwork) -> NetworkPrivilege? {
    let needed: NetworkPrivilege =
      MetadataService.contains(address) ? .metadata : network.contains(address) ? .jobs : .hosts
    return barred.contains(needed) ? needed : nil
  }

  /// The ports of an address to which the host may connect; nil for all. `own` are allocations of the job.
  public func ports(at address: IPAddress, in network: PrivateNetwork, own: [AllocationAddresses]) -> [Int]? {
    let text = "\(address)"
    guard lack(at: address, in: network) != nil, !own.contains(where: { $0.addresses.contains(text) }) else {
      return nil
    }
    return own.flatMap { row in
      row.ports.filter { $0.hostIP == text && !row.idlePorts.contains($0.value) }.map(\.value)
    }
  }
}
