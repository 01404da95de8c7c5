import Base
import RPC
import Wire
import Workload

/// A service that is, or may be, registered with the servers. One call at a time, so that a deregistration cannot
/// overtake its registration.
struct CatalogueEntry: Sendable {
  var service: OfferedService
  var isWanted = true
  /// The last call matches the desired state and has not failed.
  var isSent = false
  var call: CallID?
  var retryAt: Instant?
  var backoff = Backoff(minimum: .milliseconds(250), maximum: .seconds(10))

  static let maximumCalls = 16
  static let timeout = Interval.seconds(10)
}

/// Keeps the servers' catalogue, and Consul's, in sync with the local services.
struct ServiceCatalogue: Sendable {
  private var entries = NameMap<CatalogueEntry>()
  /// What the shell was last told to register with Consul.
  private var announced: ConsulAnnouncement?

  /// The registrations in the last digest, until their allocations know which services they offer.
  private var uncompared: [AllocationID: [String]] = [:]

  /// What each allocation listed at the last `update`.
  private var listed: [AllocationID: [OfferedService]] = [:]

  /// The earliest `retryAt` of the entries.
  private(set) var deadline: Instant?

  /// Whether a step of this allocation leaves nothing to `update`, which visits every service of the node. That holds
  /// for almost every result of a check.
  func isCurrent(for id: AllocationID, _ core: ClientCore) -> Bool {
    uncompared.isEmpty && listed[id] == core.allocations.machines[id]?.services.listed
  }

  mutating func updateConsul(_ core: inout ClientCore) {
    guard core.allocations.host.rules.consul.isCalled else { return }
    var wanted = ConsulAnnouncement(
      nodeID: core.allocations.host.nodeID, undecided: core.allocations.restored.unclaimed)
    wanted.installationMark = ConsulService.installationMark(of: core.allocations.host)
    for machine in core.allocations.machines.values {
      wanted.services += machine.services.forConsul(isAwaited: machine.health != nil || machine.turn != .none)
      wanted.paused.formUnion(machine.services.pausedIDs)
      if machine.services.isStale, !machine.hasEnded { wanted.undecided.insert(machine.id) }
    }
    wanted.services.sort { $0.id < $1.id }
    guard wanted != announced else { return }
    announced = wanted
    core.emit(.task(.announce(wanted)))
  }

  mutating func stop(_ core: inout ClientCore, _ effects: inout Effects) {
    for entry in entries.values { core.cancel(entry.call, &effects) }
    entries = [:]
    deadline = nil
  }

  mutating func update(_ core: inout ClientCore, _ effects: inout Effects) {
    var offered: [String: OfferedService] = [:]
    listed = core.allocations.machines.mapValues(\.services.listed)
    for service in listed.values.joined() {
      offered[service.id] = service
      if entries[service.id] == nil { entries[service.id] = CatalogueEntry(service: service) }
    }
    withdrawStrays(core)
    var calls = entries.count { $0.value.call != nil }
    deadline = nil
    for var entry in entries.values {
      let wanted = offered[entry.service.id]
      if wanted != (entry.isWanted ? entry.service : nil) {
        entry.service = wanted ?? entry.service
        entry.isWanted = wanted != nil
        entry.isSent = false
        entry.retryAt = nil
      }
      if let due = entry.retryAt, core.now >= due { entry.retryAt = nil }
      if !entry.isSent, entry.call == nil, entry.retryAt == nil, calls < CatalogueEntry.maximumCalls,
        core.allocations.hasServerAnswered, let address = core.servers.first
      {
        entry.call = send(entry, to: address, &core, &effects)
        entry.isSent = true
        calls += 1
      }
      entries[entry.service.id] = entry
      deadline = earliest(deadline, entry.retryAt)
    }
    core.allocations.inCatalogue = owners
  }

  private var owners: Set<AllocationID> { Set(entries.map(\.value.service.owner.allocation)) }

  /// Sends again what the server lacks. `update` withdraws what it has in excess.
  mutating func compare(with digest: NodeDigest, _ core: ClientCore) {
    uncompared = [:]
    for entry in digest.allocations where !entry.services.isEmpty { uncompared[entry.id] = entry.services }
    let held = Set(uncompared.values.joined())
    for id in entries.names where !held.contains(id) {
      entries[id]?.isSent = false
      entries[id]?.retryAt = core.now
      deadline = core.now
    }
  }

  private mutating func withdrawStrays(_ core: ClientCore) {
    for (id, services) in uncompared {
      let machine = core.allocations.machines[id]
      if machine?.services.isStale == true || core.allocations.restored.unconfirmed.contains(id) { continue }
      uncompared[id] = nil
      guard let machine else { continue }
      for stray in services where entries[stray] == nil && !machine.services.offered.contains(where: { $0.id == stray })
      {
        entries[stray] = CatalogueEntry(service: OfferedService(stray: stray, of: machine.allocation), isWanted: false)
      }
    }
  }

  /// Allocations with a service that the servers have yet to confirm, unless an attempt has failed.
  var registeringAllocations: Set<AllocationID> {
    let open = entries.values.filter { $0.isWanted && (!$0.isSent || $0.call != nil) && $0.backoff.isFresh }
    return Set(open.map(\.service.owner.allocation))
  }

  /// Servers delete the services of a node that is down.
  mutating func registerAgain(_ core: ClientCore) {
    for id in entries.names {
      entries[id]?.isSent = false
      entries[id]?.retryAt = core.now
      deadline = core.now
    }
  }

  private func send(
    _ entry: CatalogueEntry, to address: SocketAddress, _ core: inout ClientCore, _ effects: inout Effects
  ) -> CallID {
    var write = core.writeRequest
    write.namespace = entry.service.namespace
    let host = core.allocations.host
    return core.call(
      entry.isWanted ? "ServiceRegistration.Upsert" : "ServiceRegistration.DeleteByID", to: address,
      for: .service(entry.service.id), within: CatalogueEntry.timeout, &effects
    ) { bytes in
      guard entry.isWanted else { return EncodedFields("ID", entry.service.id).pack(with: write, into: &bytes) }
      EncodedFields("Services", [entry.service.registration(on: host)]).pack(with: write, into: &bytes)
    }
  }

  mutating func finish(_ id: String, _ answer: Answer, _ core: inout ClientCore, _ effects: inout Effects) {
    guard var entry = entries[id] else { return }
    entry.call = nil
    let error = answer.errorText
    if error.isEmpty || error.contains("service registration not found") {
      entry.backoff.reset()
    } else {
      entry.isSent = false
      entry.retryAt = core.now + entry.backoff.next(using: &effects.random)
      effects.log.logSparingly(
        .warn, ClientCore.logModule, "error updating service", ["service": entry.service.name, "error": error],
        at: core.now)
    }
    // Servers delete the services of a terminal allocation, so there is no need to retry forever.
    let isGone = !entry.isWanted && (entry.isSent || core.allocations.machines[entry.service.owner.allocation] == nil)
    entries[id] = isGone ? nil : entry
    if isGone { core.allocations.inCatalogue = owners }
    // Stops, restarts, templates and further calls may be waiting for this. One `update` serves all answers of a turn.
    core.allocations.settlesAt = core.now
  }
}
