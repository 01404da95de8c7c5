import Base
import Workload

/// What the I/O layer needs to know about the allocations.
extension ClientMachine {
  /// The newest version of each job that has an allocation here which has not ended.
  public var jobs: [JobKey: Job] {
    Dictionary(core.allocations.machines.values.lazy.filter { !$0.hasEnded }.map { ($0.job.key, $0.job) }) {
      $0.modifyIndex < $1.modifyIndex ? $1 : $0
    }
  }

  /// Whether this allocation has ended here, and its disk is one that moves to its replacement.
  public func hasMigratingDisk(of id: AllocationID) -> Bool {
    core.allocations.machines[id].map { $0.hasEnded && $0.group.disk.migrates } ?? false
  }

  /// The addresses on which the allocations that have not ended have ports.
  public var portAddresses: Set<IPAddress> {
    var texts: Set<String> = []
    for machine in core.allocations.machines.values where !machine.hasEnded {
      for port in machine.allocation.claim.ports { texts.insert(port.address) }
    }
    return Set(texts.compactMap { IPAddress($0) })
  }
}
