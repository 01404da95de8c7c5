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

  /// The addresses on which those allocations have ports.
  public var portAddresses: Set<IPAddress> {
    var texts: Set<String> = []
    for machine in core.allocations.machines.values where !machine.hasEnded {
      for port in machine.allocation.claim.ports { texts.insert(port.address) }
    }
    return Set(texts.compactMap { IPAddress($0) })
  }
}
