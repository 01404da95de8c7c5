import Base
import Workload

/// What the agent and the engine may do for a job, which is named by its `accessKey`.
extension ServiceDirectory {
  /// Whether the namespace is among `SeparationSettings.tenants`.
  public func isTenant(_ namespace: String) -> Bool { tenants.contains(namespace) }

  /// A job that the catalog does not list yet has no privileges.
  public func reach(of job: JobKey) -> Reach {
    guard isClosed else { return .everything }
    return Reach(allowed: jobs.first { $0.key == job }?.allowed ?? [], isTenant: isTenant(job.namespace))
  }

  /// The privilege that the job lacks for a check of `target`; nil if it lacks none. `tasks` are the node's own.
  public func lack(
    of job: JobKey, toCheck target: SocketAddress, in network: PrivateNetwork, tasks: [TaskLeases.Identity]
  )
    -> NetworkPrivilege?
  {
    // Most checks are the operator's, and need no search.
    guard isTenant(job.namespace) || MetadataService.contains(target.host) else { return nil }
    var local = AllocationAddresses()
    local.addresses = tasks.filter { $0.owner == job }.map(\.address)
    let reach = reach(of: job)
    let open = reach.ports(at: target.host, in: network, own: allocations.filter { $0.job == job } + [local])
    return open?.contains(Int(target.port)) == false ? reach.lack(at: target.host, in: network) : nil
  }

  /// The privilege that the job lacks for a registry at `address`; nil if it lacks none. Machines outside are open.
  public func lack(of job: JobKey, toPullFrom address: IPAddress, in network: PrivateNetwork) -> NetworkPrivilege? {
    let isHost =
      address.isLoopback || address.isUnspecified || (hosts.map(\.address) + servers).contains("\(address)")
    guard isTenant(job.namespace), isHost || network.contains(address) || MetadataService.contains(address) else {
      return nil
    }
    return reach(of: job).lack(at: address, in: network)
  }
}

extension Reach {
  /// The group of the processes that download for the job, by which the rules know them; nil if nothing is barred.
  /// Debian and systemd assign the IDs from 65527 to 65533 to nobody.
  public var downloadGroup: UInt32? { barred.isEmpty ? nil : 65534 - barred.map(Self.bit).reduce(0, +) }

  /// The groups from which the privilege is kept.
  static func downloadGroups(without privilege: NetworkPrivilege) -> [UInt32] {
    (1...7).filter { $0 & bit(of: privilege) != 0 }.map { 65534 - $0 }
  }

  private static func bit(of privilege: NetworkPrivilege) -> UInt32 {
    switch privilege {
    case .metadata: 1
    case .hosts: 2
    case .jobs: 4
    case .root: 0
    }
  }
}
