import Base
import Workload

/// Keeps a new allocation from a device until its former holder has ended. The servers assign a device again in the
/// plan that stops its holder, or when they have taken that for lost.
extension AllocationTable {
  /// The allocation that must end before `machine` starts. It has begun, so it does not wait in turn.
  func deviceHolder(before machine: AllocationMachine) -> AllocationID? {
    let wanted = machine.allocation.deviceIDs
    guard !wanted.isEmpty, !machine.mustStop, !machine.hasEnded, !machine.holdsResources else { return nil }
    let all = machines.values.filter { $0.holdsResources && $0.allocation.deviceIDs.contains(where: wanted.contains) }
    return all.map(\.id).min()
  }

  /// Says in an event why the tasks do not start.
  func reportDeviceHolder(to machine: inout AllocationMachine, at now: Moment) {
    guard let holder = deviceHolder(before: machine) else { return }
    let text = "Waiting until allocation \("\(holder)".prefix(8)), which has the same device, has stopped"
    machine.reportWait("Waiting for device", text, at: now)
  }
}

extension Allocation {
  fileprivate var deviceIDs: [String] { claim.devices.flatMap(\.ids) }
}
