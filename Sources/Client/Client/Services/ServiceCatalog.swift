import Base
import RPC
import Wire
import Workload

/// A service that is, or may be, registered with the servers. One call at a time, so that a deregistration cannot
/// overtake its registration.
struct CatalogEntry: Sendable {
  var service: ResolvedService
  var isWanted = true
  /// The last call matches the desired state and has not failed.
  var isSent = false
  var call: CallID?
  var retryAt: Instant?
  var backoff = Backoff(minimum: .milliseconds(250), maximum: .seconds(10))

  static let callsMax = 16
  static let timeout = Interval.seconds(10)
}

/// Keeps the servers' catalog, and Consul's, in sync with the local services.
///
/// Every result of a check passes through here, so the step of one allocation visits only its own services.
struct ServiceCatalog: Sendable {
  /// What one allocation contributes to the set of services that the client wants in Consul.
  private struct ConsulRegistration: Equatable {
    let services: [ConsulService]
    let paused: Set<String>
    let isUndecided: Bool
    let tokens: Set<String>
    let hasEnded: Bool

    init(_ machine: AllocationMachine) {
      services = machine.services.forConsul(isAwaited: machine.health != nil || machine.restartTurn != .none)
      paused = machine.services.pausedIDs
      isUndecided = machine.services.isStale && !machine.hasEnded
      tokens = machine.services.consul.logins.tokens
      hasEnded = machine.hasEnded
    }
  }

  /// Keyed by service ID. Only `store` and `remove` change the entries, and they maintain the three indexes below.
  private var entries: [String: CatalogEntry] = [:]
  private var idsByAllocation: [AllocationID: Set<String>] = [:]
  /// The entries that need a call.
  private var unsent = DeadlineQueue<String>()
  /// The owners of the services that the servers have yet to confirm, unless an attempt has failed.
  private var registering: [String: AllocationID] = [:]
  private var callCount = 0
  /// What the I/O layer was last told to register with Consul.
  private var announced: ConsulAnnouncement?
  private var consulRegistrations: [AllocationID: ConsulRegistration] = [:]

  /// The service IDs that a server last reported for each allocation. They are kept until the allocation has resolved
  /// its own services, and the two can be compared.
  private var uncompared: [AllocationID: [String]] = [:]

  /// When `update` has a call to make.
  private(set) var deadline: Instant?

  var registeringAllocations: Set<AllocationID> { Set(registering.values) }

  /// `ids` are the allocations that may have changed; nil stands for all.
  mutating func updateConsul(after ids: [AllocationID]?, _ core: inout ClientCore) {
    guard core.allocations.host.rules.consul.isEnabled else { return }
    if let ids,
      ids.allSatisfy({ consulRegistrations[$0] == core.allocations.machines[$0].map(ConsulRegistration.init) })
    {
      return
    }
    if ids == nil { consulRegistrations = core.allocations.machines.mapValues(ConsulRegistration.init) }
    for id in ids ?? [] { consulRegistrations[id] = core.allocations.machines[id].map(ConsulRegistration.init) }
    var wanted = ConsulAnnouncement(
      nodeID: core.allocations.host.nodeID, undecided: core.allocations.restored.unclaimed)
    wanted.installationMark = ConsulService.installationMark(of: core.allocations.host)
    for (id, registration) in consulRegistrations {
      wanted.services += registration.services
      wanted.paused.formUnion(registration.paused)
      if registration.isUndecided { wanted.undecided.insert(id) }
      if registration.hasEnded {
        wanted.endedTokens.formUnion(registration.tokens)
      } else {
        wanted.tokens.formUnion(registration.tokens)
      }
    }
    wanted.services.sort { $0.id < $1.id }
    guard wanted != announced else { return }
    announced = wanted
    core.emit(.task(.announce(wanted)))
  }

  mutating func stop(_ core: inout ClientCore, _ effects: inout Effects) {
    for id in entries.keys.sorted() { core.cancel(entries[id]?.call, &effects) }
    self = Self()
  }

  /// Syncs the listed services of these allocations, or of all if nil, and makes the calls that are due.
  mutating func update(_ ids: [AllocationID]?, _ core: inout ClientCore, _ effects: inout Effects) {
    for id in ids ?? Set(core.allocations.machines.keys).union(idsByAllocation.keys).union(uncompared.keys).sorted() {
      takeListed(of: id, core)
      deregisterUnknownServices(of: id, core)
      if idsByAllocation[id] != nil { core.allocations.inCatalog.insert(id) }
    }
    deadline = nil
    guard core.allocations.hasServerAnswered, let address = core.servers.first else { return }
    while callCount < CatalogEntry.callsMax, let id = unsent.popDue(at: core.now), var entry = entries[id] {
      entry.call = send(entry, to: address, &core, &effects)
      entry.isSent = true
      entry.retryAt = nil
      callCount += 1
      store(entry, at: core.now)
    }
    if callCount < CatalogEntry.callsMax { deadline = unsent.next }
  }

  private mutating func takeListed(of allocation: AllocationID, _ core: ClientCore) {
    let listed = core.allocations.machines[allocation]?.services.listed ?? []
    for id in idsByAllocation[allocation]?.subtracting(listed.lazy.map(\.id)).sorted() ?? [] {
      guard var entry = entries[id], entry.isWanted else { continue }
      entry.isWanted = false
      resend(entry, at: core.now)
    }
    for service in listed {
      if let entry = entries[service.id], entry.isWanted, entry.service == service { continue }
      var entry = entries[service.id] ?? CatalogEntry(service: service)
      entry.service = service
      entry.isWanted = true
      resend(entry, at: core.now)
    }
  }

  /// Compares the local services with `digest`, a server's summary of this node. Those that it lacks are registered
  /// again, and `update` deregisters those that it has in excess.
  mutating func compare(with digest: NodeDigest, _ core: ClientCore) {
    uncompared = [:]
    for entry in digest.allocations where !entry.services.isEmpty { uncompared[entry.id] = entry.services }
    registerAgain(except: Set(uncompared.values.joined()), core)
  }

  private mutating func deregisterUnknownServices(of id: AllocationID, _ core: ClientCore) {
    guard let services = uncompared[id] else { return }
    let machine = core.allocations.machines[id]
    if machine?.services.isStale == true || core.allocations.restored.unconfirmed.contains(id) { return }
    uncompared[id] = nil
    guard let machine else { return }
    let known = Set(machine.services.offered.map(\.id)).subtracting(machine.services.ports.awaited)
    for stray in services where entries[stray] == nil && !known.contains(stray) {
      let service = ResolvedService(stray: stray, of: machine.allocation)
      store(CatalogEntry(service: service, isWanted: false), at: core.now)
    }
  }

  /// Sends all entries again, because servers delete the services of a node that is down.
  mutating func registerAgain(except registered: Set<String> = [], _ core: ClientCore) {
    for id in entries.keys.filter({ !registered.contains($0) }).sorted() {
      if let entry = entries[id] { resend(entry, at: core.now) }
    }
  }

  private mutating func resend(_ entry: CatalogEntry, at now: Instant) {
    var entry = entry
    entry.isSent = false
    entry.retryAt = nil
    store(entry, at: now)
    deadline = now
  }

  private mutating func store(_ entry: CatalogEntry, at now: Instant) {
    let id = entry.service.id
    let owner = entry.service.owner.allocation
    entries[id] = entry
    idsByAllocation[owner, default: []].insert(id)
    registering[id] = entry.isWanted && (!entry.isSent || entry.call != nil) && entry.backoff.isFresh ? owner : nil
    if !entry.isSent, entry.call == nil { unsent.set(id, at: entry.retryAt ?? now) }
  }

  /// Precondition: the service is not wanted, and its call has just ended.
  private mutating func remove(_ service: ResolvedService, _ core: inout ClientCore) {
    let owner = service.owner.allocation
    entries[service.id] = nil
    idsByAllocation[owner]?.remove(service.id)
    guard idsByAllocation[owner]?.isEmpty == true else { return }
    idsByAllocation[owner] = nil
    core.allocations.inCatalog.remove(owner)
  }

  private func send(
    _ entry: CatalogEntry, to address: SocketAddress, _ core: inout ClientCore, _ effects: inout Effects
  ) -> CallID {
    var write = core.writeRequest
    write.namespace = entry.service.namespace
    let host = core.allocations.host
    return core.call(
      entry.isWanted ? "ServiceRegistration.Upsert" : "ServiceRegistration.DeleteByID", to: address,
      for: .service(entry.service.id), within: CatalogEntry.timeout, &effects
    ) { bytes in
      guard entry.isWanted else { return EncodedFields("ID", entry.service.id).pack(with: write, into: &bytes) }
      EncodedFields("Services", [entry.service.registration(on: host)]).pack(with: write, into: &bytes)
    }
  }

  mutating func finish(_ id: String, _ answer: Answer, _ core: inout ClientCore, _ effects: inout Effects) {
    guard var entry = entries[id] else { return }
    entry.call = nil
    callCount -= 1
    let error = answer.errorText
    if error.isEmpty || RPCErrorCode(parsing: error) == .serviceNotFound {
      entry.backoff.reset()
    } else {
      entry.isSent = false
      entry.retryAt = core.now + entry.backoff.next(using: &effects.random)
      effects.log.logRateLimited(
        .warn, ClientCore.logModule, "error updating service", ["service": entry.service.name, "error": error],
        at: core.now)
    }
    // Servers delete the services of a terminal allocation, so there is no need to retry forever.
    let isGone = !entry.isWanted && (entry.isSent || core.allocations.machines[entry.service.owner.allocation] == nil)
    if isGone { remove(entry.service, &core) } else { store(entry, at: core.now) }
    // Stops, restarts, templates and further calls may be waiting for this.
    core.allocations.checks.wake(entry.service.owner.allocation, at: core.now)
  }
}
