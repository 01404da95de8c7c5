import Base
import Workload

/// What the I/O layer needs to know about the allocations.
extension ClientMachine {
  var duties: DrainProgress.Duties {
    DrainProgress.Duties(
      holdsAddress: heartbeats.fingerprints[.floatingAddress]?.isEmpty == false,
      sharesMirror: !volumes.guardedMirrors.isEmpty)
  }

  /// How many bytes of `sendStream` are waiting for their receiver.
  public func unsentInput(of id: ForwardID) -> Int {
    streams.unsentInput(of: id) + servedStreams.unsentInput(of: FileReaderID(.own(id)))
  }

  /// The newest version of each job that has an allocation here which has not ended. A run stands for its parent.
  public var jobs: [JobKey: Job] {
    let live: [Job] = core.allocations.machines.values.filter { !$0.hasEnded }.map(\.job)
    func key(of job: Job) -> JobKey {
      job.scheduledGroup == nil ? job.key : JobKey(namespace: job.key.namespace, id: job.parentID)
    }
    return Dictionary(live.map { (key(of: $0), $0) }) {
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
