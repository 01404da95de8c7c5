import ACL
import Base
import Diagnostics
import IngressRecords
import Raft
import Region
import State
import Wire
import Workload

/// Keeps the ingress's floating address on a host whose proxy answers, and publishes the healthy hosts for the hook. It
/// runs on the leader, and `SiteAddressWatch` has the rules.
struct SiteAddressService: Service {
  private var settings: SiteAddressWatch.Settings = .init()
  /// The index of the variable from which `settings` was read.
  private var settingsIndex: UInt64 = 0
  /// Nil while there is nothing to do.
  private var watch: SiteAddressWatch?
  /// The state from which `hosts` and `hookGoal` were read.
  private var readIndex: UInt64 = 0
  private var hosts: [SiteAddressWatch.Host] = []
  /// What the hook has last put into effect.
  private var hookGoal: String = ""
  private var written: SiteAddress?
  /// By node, the last order and when to repeat it.
  private var calls: [String: (order: AddressOrder, at: Instant)] = [:]
  private var roundAt: Instant = .start

  private static let settingsKey: ScopedName = ScopedName("settings", in: "ingress")
  private static let outcomeKey: ScopedName = ScopedName(FailoverOutcome.path, in: "ingress")
  private static let roundInterval: Interval = .milliseconds(100)
  private static let callInterval: Interval = .seconds(1)

  func deadline(_ core: ServerCore) -> Instant? { watch != nil && core.region.isEstablished ? roundAt : nil }

  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    self = SiteAddressService()
    readSettings(core.replica.state, at: core.now.instant)
  }

  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) { self = SiteAddressService() }

  mutating func applied(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects) {
    guard core.region.isEstablished, core.replica.state.variable(Self.settingsKey)?.indexes.modify ?? 0 != settingsIndex
    else { return }
    readSettings(core.replica.state, at: core.now.instant)
  }

  @inline(never)
  private mutating func readSettings(_ state: StateStore, at now: Instant) {
    // Settings that cannot be decrypted yet must not take the address away.
    guard let found = Self.settings(in: state) else { return }
    settings = found
    settingsIndex = state.variable(Self.settingsKey)?.indexes.modify ?? 0
    guard watch == nil, settings.isOn || OwnTables.siteAddress.hasRows(in: state) else { return }
    written = Self.record(in: state)
    watch = SiteAddressWatch(written ?? SiteAddress(), at: now)
  }

  private static func settings(in state: StateStore) -> SiteAddressWatch.Settings? {
    guard state.variable(settingsKey) != nil else { return SiteAddressWatch.Settings() }
    return (try? state.decrypted(settingsKey))?.items.map {
      SiteAddressWatch.Settings(
        address: $0[SiteAddress.addressSetting] ?? "", hasHook: $0[SiteAddress.hookSetting] != nil)
    }
  }

  /// A record that cannot be read is made anew.
  private static func record(in state: StateStore) -> SiteAddress? {
    (try? OwnTables.siteAddress.row(in: state)).map { items in SiteAddress { items[$0] } }
  }

  @inline(never)
  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    let state = core.replica.state
    let now = core.now.instant
    roundAt = now + Self.roundInterval
    if exchange(&readIndex, with: state.lastIndex) != readIndex {
      hosts = Self.hosts(in: state)
      let outcome = (try? state.decrypted(Self.outcomeKey))?.items
      hookGoal = outcome?[FailoverOutcome.errorItem] == nil ? outcome?[FailoverOutcome.goalItem] ?? "" : ""
    }
    guard var current = watch else { return }
    current.update(settings, hosts: hosts, exists: { (try? NodeID($0)).flatMap(state.status(ofNode:)) != nil }, at: now)
    watch = current
    do { try store(current.record, &core, &effects) } catch {
      return effects.log.logRateLimited(
        .error, "nomad.ingress", "cannot record the site's address", ["error": RequestError(error).text], at: now)
    }
    // A later leader must know every node that may hold the address, so a node is told only what is in the state.
    guard let stored = Self.record(in: state), stored.holder == current.record.holder else { return }
    let orders = current.orders(settings, isHookDone: hookGoal == current.record.goal, at: now)
    calls = calls.filter { id, _ in orders.contains { $0.nodeID == id } }
    for order in orders where calls[order.nodeID].map({ $0.order != order || $0.at <= now }) ?? true {
      guard let node = try? NodeID(order.nodeID) else { continue }
      calls[order.nodeID] = (order, now + Self.callInterval)
      NodeCall.holdAddress.send(order, to: node, within: SiteAddressWatch.silence, &core, &effects) {
        server, answer, _ in
        var failure: NodeFailure?
        if case .failure(let cause) = answer { failure = cause }
        server.siteAddress.watch?.handle(failure, of: order, at: server.core.now.instant)
        server.siteAddress.roundAt = server.core.now.instant
      }
    }
  }

  private mutating func store(_ record: SiteAddress, _ core: inout ServerCore, _ effects: inout Effects) throws {
    if !settings.isOn, record.formerHolders.isEmpty {
      watch = nil
      return try OwnTables.siteAddress.delete("", &core, &effects)
    }
    guard record != written else { return }
    try OwnTables.siteAddress.write(PlainItems(record.items), &core, &effects)
    if record.isHeld, written?.isHeld != true, !record.address.isEmpty, let node = try? NodeID(record.holder) {
      effects.log.log(.info, "nomad.ingress", "the floating address has moved", ["node": record.holderName])
      let event = NodeEvent("Node holds the floating address \(record.address)", at: core.now.wall)
      core.proposeInternal(StateMessage.upsertNodeEvents([node: [event]], write: core.leaderWriteOptions), &effects)
    }
    written = record
  }

  /// O(proxies)
  private static func hosts(in state: StateStore) -> [SiteAddressWatch.Host] {
    let job = IngressObservations.proxyJob
    return state.services(named: ScopedName(job.id, in: job.namespace)).compactMap { proxy in
      guard proxy.jobID == job.id, let instance = proxy.allocation.flatMap(state.allocation),
        instance.clientStatus == .running, !instance.isOnItsWayOut, instance.failingChecks.isEmpty,
        let node = (try? NodeID(proxy.nodeID)).flatMap(state.node), node.status == Node.ready, !node.isShuttingDown,
        node.unresponsiveSince == nil
      else { return nil }
      // Behind NAT a host cannot know its public address, so the operator names it.
      let tagged = proxy.tags.first { $0.hasPrefix("public_address=") }.map {
        String($0.drop { $0 != "=" }.dropFirst())
      }
      let text = (try? node.meta.decoded())?["public_address"] ?? tagged ?? proxy.address
      let addresses = text.split { $0 == "," || $0 == " " }.prefix(4).compactMap { IPAddress($0)?.description }
      return SiteAddressWatch.Host(
        id: "\(node.id)", name: node.name, publicAddresses: addresses, address: node.address, takesWork: node.takesWork)
    }.sorted { ($0.name, $0.id) < ($1.name, $1.id) }
  }

  // MARK: The overview

  static func diagnostics(in state: StateStore, rights: Rights) -> [Diagnostic] {
    guard rights.allows(.readJob, in: "ingress"), let record = record(in: state), let settings = settings(in: state)
    else { return [] }
    if !record.address.isEmpty, !record.isHeld, record.holder.isEmpty || !record.failure.isEmpty {
      return [Diagnostic(unheldAddress: record.address, failure: record.failure)]
    }
    guard settings.hasHook, let error = (try? state.decrypted(outcomeKey))?.items?[FailoverOutcome.errorItem] else {
      return []
    }
    return [Diagnostic(failedHook: error)]
  }
}
