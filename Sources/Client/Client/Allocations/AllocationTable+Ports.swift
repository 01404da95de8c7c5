import Base
import Workload

/// Why an allocation cannot have one of its ports.
enum PortConflict: Hashable {
  /// The holder is stopping, or the servers may have stopped it, so the allocation waits.
  case temporary
  /// The holder keeps running, so the allocation fails.
  case permanent(port: Int)
}

/// Servers assign a port once for each address, but a group's network may map it on all addresses. Unlike `bind`, a
/// second mapping does not fail: one of the two allocations gets the traffic of both.
extension AllocationTable {
  /// Nil if the allocation has its ports already, or can take them now.
  func portConflict(of machine: AllocationMachine) -> PortConflict? {
    let ports = machine.allocation.claim.ports
    guard !ports.isEmpty, !machine.hasEnded, !machine.holdsResources else { return nil }
    var lasting: [Int] = []
    for other in machines.values where (machine.mapsPorts || other.mapsPorts) && other.holdsResources {
      let held = other.allocation.claim.ports
      guard let port = ports.first(where: { port in held.contains { overlaps(port, $0) } }) else { continue }
      if mayBeStopping(other) { return .temporary }
      lasting.append(port.number)
    }
    return lasting.min().map { .permanent(port: $0) }
  }

  /// Whether two ports get the same packets, given that a group's network maps at least one of them.
  private func overlaps(_ port: ResourceClaim.Port, _ other: ResourceClaim.Port) -> Bool {
    guard port.number == other.number else { return false }
    let isEverywhere = [port, other].contains { IPAddress($0.address)?.isUnspecified ?? true }
    return host.rules.publishesPortsEverywhere || isEverywhere || port.address == other.address
  }

  /// True also if the servers have listed a change that is not fetched yet, because that change may be a stop.
  private func mayBeStopping(_ machine: AllocationMachine) -> Bool {
    machine.mustStop || machine.ending != nil || machine.status.0.hasEnded
      || listed[machine.id] ?? 0 > machine.allocation.allocModifyIndex || restored.unconfirmed.contains(machine.id)
  }
}

extension AllocationMachine {
  /// Whether the group has its own network, into which host ports are mapped.
  fileprivate var mapsPorts: Bool { !["", "host", "none"].contains(group.networks.first?.mode ?? "") }

  /// Whether the allocation is live and has requested its network or begun a task, even before an agent restart.
  var holdsResources: Bool {
    guard !hasEnded else { return false }
    return network.phase != .unknown || network.group != nil
      || tasks.contains { ($0.phase != .waiting && !$0.isDead) || !$0.state.startedAt.isZero }
  }

  /// Fails all tasks at once, since even a poststop task would have the port mapped.
  mutating func refuse(port: Int, at now: Moment) {
    let text =
      "port \(port) is held by another allocation on this node, and a group's network would map it for both; "
      + "choose another port, or give the client a host_network for each address"
    for index in tasks.indices where !tasks[index].isDead {
      tasks[index].addEvent(TaskEventType.setupFailure, text, ["setup_error": text], at: now)
      tasks[index].end(failed: true, at: now)
      isChanged = true
    }
  }
}
