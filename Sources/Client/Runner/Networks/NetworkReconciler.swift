import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// One comparison of the host's devices, firewall and address leases with the networks that should exist. Blocks.
///
/// Other agents on the host, Nomad's too, use the same bridge and the same names. So the rules and leases of an unknown
/// allocation are removed only if it has no namespace in `/var/run/netns` and no process has its address.
struct NetworkReconciler: Sendable {
  /// What was repaired or removed, as lines for the log.
  private(set) var changes: [String] = []
  /// The repairs and removals that failed, as lines for the log.
  private(set) var failures: [String] = []
  /// The networks whose address changed in a repair.
  private(set) var moved: [AllocationID: GroupNetwork] = [:]

  private let settings: RunnerSettings
  /// A cache of the addresses in the network namespaces of all processes, filled on first use.
  private var addressesInUse: Set<String>?

  /// Younger leases are kept, because `host-local` writes a lease before the address is put on a device.
  private static let leaseGraceSeconds = 10

  init(_ settings: RunnerSettings) { self.settings = settings }

  /// Repairs the networks of `allocations`, and removes stale rules and leases.
  mutating func reconcile(_ allocations: [AllocationID]) {
    var live: [NetworkAttachment] = []
    for id in allocations {
      var attachment = NetworkAttachment(id, settings)
      do throws(TaskFailure) { try repairDevices(of: &attachment) } catch { addLogLine(error, repairing: id) }
      if attachment.isLive { live.append(attachment) }
    }
    if live.contains(where: \.needsForwarding), FileBytes.read(HostNetwork.ipForwardPath) == "0\n" {
      let isDone = FileBytes.overwriteInPlace(HostNetwork.ipForwardPath, with: Array("1".utf8))
      if isDone { changes.append("turned net.ipv4.ip_forward on again, which bridge networks need") }
      if !isDone { failures.append(TaskDirectory.failure("turn net.ipv4.ip_forward on").text) }
    }
    removeStaleLeases()
    var firewall: FirewallRules
    do throws(TaskFailure) { firewall = try removeStaleRules() } catch {
      // A host that has no such networks need not have iptables.
      if live.contains(where: { $0.isBridge }) { failures.append("cannot check the firewall: \(error.text)") }
      return
    }
    for var attachment in live {
      do throws(TaskFailure) { try repairRules(of: &attachment, &firewall) } catch {
        addLogLine(error, repairing: attachment.allocation)
      }
    }
  }

  /// Runs before a network is created, so that no ended allocation still holds one of the new ports or addresses.
  mutating func removeStaleState() {
    removeStaleLeases()
    // If the firewall cannot be read, the plugins that need it report the error.
    _ = try? removeStaleRules()
  }

  private mutating func addLogLine(_ failure: TaskFailure, repairing id: AllocationID) {
    failures.append("cannot repair the network of allocation \(id): \(failure.text)")
  }

  private mutating func addLogLine(repairOf attachment: NetworkAttachment, _ fault: String) {
    changes.append("repaired the network of allocation \(attachment.allocation): \(fault)")
  }

  // MARK: Repairing

  private mutating func repairDevices(of attachment: inout NetworkAttachment) throws(TaskFailure) {
    if try attachment.restoreNamespace() { addLogLine(repairOf: attachment, "the file of its namespace was gone") }
    guard attachment.isLive else { return }
    if let fault = try attachment.deviceFault() { try reconnect(&attachment, because: fault) }
    if try attachment.restoreRoute() { addLogLine(repairOf: attachment, "the host had lost its route to the bridge") }
    if try attachment.restoreForwarding() { addLogLine(repairOf: attachment, "forwarding was off on the bridge") }
    if try attachment.restoreLease() { addLogLine(repairOf: attachment, "the lease of its address was gone") }
    try attachment.startRelays()
  }

  private mutating func reconnect(_ attachment: inout NetworkAttachment, because fault: String) throws(TaskFailure) {
    let before = attachment.network
    try attachment.reconnect()
    if attachment.network != before { moved[attachment.allocation] = attachment.network }
    if let left = try attachment.deviceFault() { throw TaskFailure(.setup, "after calling its plugins, \(left)") }
    addLogLine(repairOf: attachment, fault)
  }

  private mutating func repairRules(of attachment: inout NetworkAttachment, _ firewall: inout FirewallRules)
    throws(TaskFailure)
  {
    guard let (wanted, shared) = attachment.recordedRules else {
      if attachment.lacksRules(in: firewall) {
        try reconnect(&attachment, because: "its firewall rules were gone")
        firewall = try HostNetwork.firewall()
      }
      // Rules that are missing now would be recorded as not wanted, and never be restored.
      guard !attachment.lacksRules(in: firewall) else {
        throw TaskFailure(.setup, "after calling its plugins, its firewall rules were gone")
      }
      attachment.recordRules(in: firewall)
      return try attachment.store()
    }
    let own = { [attachment] (rules: FirewallRules) in
      rules.rules(of: attachment.allocation, address: attachment.address, known: wanted)
    }
    let missing = { (rules: FirewallRules) in shared.filter { !rules.rules.contains($0) } }
    guard own(firewall) != wanted || !missing(firewall).isEmpty else { return }
    firewall = try HostNetwork.withHostLock { () throws(TaskFailure) in
      // Another agent may have restored the shared rules by now.
      let found = try HostNetwork.firewall()
      try HostNetwork.changeFirewall(found.script(removing: own(found), adding: missing(found) + wanted))
      return try HostNetwork.firewall()
    }
    guard own(firewall) == wanted, missing(firewall).isEmpty else {
      // Another version of iptables may spell the rules differently, so the plugins have to write them.
      try reconnect(&attachment, because: "its firewall rules were gone or changed")
      firewall = try HostNetwork.firewall()
      return
    }
    addLogLine(repairOf: attachment, "its firewall rules were gone or changed")
    try attachment.resetConntrack()
  }

  // MARK: Removing

  private static func hasNamespace(_ id: AllocationID) -> Bool {
    NetworkNamespace.exists(HostNetwork.namespace(of: id))
  }

  private mutating func isInUse(_ address: String) -> Bool {
    let all = addressesInUse ?? Set(HostNetwork.processesByNamespace().values.flatMap(HostNetwork.addresses))
    addressesInUse = all
    return all.contains(address)
  }

  private mutating func removeStaleLeases() {
    for directory in settings.network.leaseDirectories {
      for address in FileTree.names(in: directory) where IPAddress(address) != nil && !address.contains(":") {
        let file = "\(directory)/\(address)"
        guard
          let id = FileBytes.read(file)?.split(whereSeparator: \.isNewline).first.flatMap({ AllocationID("\($0)") }),
          !Self.hasNamespace(id), let written = FileTree.status(file)?.st_mtim.tv_sec,
          abs(time(nil) - written) >= Self.leaseGraceSeconds, !isInUse(address), unsafe unlink(file) == 0
        else { continue }
        changes.append("released the address \(address) of allocation \(id), which has ended")
      }
    }
  }

  /// Returns the rules that are left.
  private mutating func removeStaleRules() throws(TaskFailure) -> FirewallRules {
    try HostNetwork.withHostLock { () throws(TaskFailure) in
      let firewall = try HostNetwork.firewall()
      let stale = staleRules(in: firewall)
      for (rules, subject) in stale {
        do throws(TaskFailure) {
          try HostNetwork.changeFirewall(firewall.script(removing: rules))
          changes.append("removed the firewall rules of \(subject)")
        } catch {
          failures.append("cannot remove the firewall rules of \(subject): \(error.text)")
        }
      }
      return stale.isEmpty ? firewall : try HostNetwork.firewall()
    }
  }

  private mutating func staleRules(in firewall: FirewallRules) -> [(rules: [FirewallRules.Rule], subject: String)] {
    let all = firewall.allocations(in: settings.network.networkNames)
    let withoutNamespace = all.filter { !Self.hasNamespace($0) }
    let liveAddresses = Set(all.filter(Self.hasNamespace).flatMap { firewall.addresses(of: $0) })
    var stale: [(rules: [FirewallRules.Rule], subject: String)] = []
    var freed: Set<String> = []
    for id in withoutNamespace {
      // Rules that were restored after a reboot may name an address that a live allocation has by now.
      let addresses = firewall.addresses(of: id).subtracting(liveAddresses)
      guard !addresses.contains(where: { isInUse($0) }) else { continue }
      stale.append((firewall.rules(of: id), "allocation \(id), which has ended"))
      freed.formUnion(addresses)
    }
    let subnet = IPNetwork(settings.network.bridgeSubnet)
    for address in Set(firewall.rules.compactMap(\.forwardedAddress)).subtracting(liveAddresses).sorted() {
      let isOnBridge = IPAddress(address).map { subnet?.contains($0) == true } ?? false
      guard freed.contains(address) || (isOnBridge && !isLeased(address) && !isInUse(address)) else { continue }
      stale.append((firewall.rules.filter { $0.forwardedAddress == address }, "the unused address \(address)"))
    }
    return stale
  }

  private func isLeased(_ address: String) -> Bool {
    settings.network.leaseDirectories.contains { FileTree.status("\($0)/\(address)") != nil }
  }
}
