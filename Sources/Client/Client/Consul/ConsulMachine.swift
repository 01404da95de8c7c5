import Base
import JSON
import Wire
import Workload

/// Syncs the client's services to the local Consul agent, and reads their check results. Does no I/O.
///
/// Each round lists Consul's services and checks, and then sends the differences. Nothing is sent that Consul has
/// already, so a restart of the client preserves external changes: maintenance mode, additional checks, and tags under
/// `enable_tag_override`. The exception is `handleNewToken`, whose registrations preserve those too.
///
/// Calling order: `nextCall` after every input and at `deadline`, `handle` with the reply to that call, and
/// `takeEvents` after either. There is one call at a time, so that a deregistration cannot overtake its registration.
/// Call `nextCatalogPath` before each `nextCall`. Catalog requests run concurrently with the others, because they can
/// hang while Consul has no leader, and `check_restart` must not count a result that has gone stale meanwhile.
/// The same goes for `nextLogout`, which is called after `nextCall`.
public struct ConsulMachine: Sendable {
  /// One request to Consul's HTTP API.
  public struct Call: Hashable, Sendable {
    /// The path below `/v1/agent/`, percent-encoded.
    public let path: String
    /// With a body the method is PUT, otherwise GET. JSON null stands for an empty body.
    public var body: JSONValue? = .none
    /// The service's own token; nil for the agent's.
    public var token: String?
  }

  /// The outcome of a `Call`.
  public enum Reply: Hashable, Sendable {
    /// The body is null if it was empty.
    case success(JSONValue)
    /// An HTTP status other than 200 with Consul's error message, or 0 with the reason why there is no response.
    case failure(status: Int, String)
  }

  /// What the I/O layer must pass on.
  public enum Event: Hashable, Sendable {
    /// The node attributes that describe Consul from now on.
    case attributes([NodeAttribute])
    /// All that is known about the services of an allocation, by their IDs.
    case statuses(AllocationID, [String: ConsulStatus])
    /// Consul can be used, for the first time or again.
    case connected
    /// A message for the log: Consul is expected but unusable, or has refused a deregistration or a new token.
    case warning(String)
    /// A service has disappeared although Consul stayed reachable, and will be registered again. A Nomad 1.11.3 client
    /// on the same Consul agent causes this every 30 seconds.
    case serviceLost(id: String)
    /// Consul has accepted a service, or further checks of one.
    case registered(services: Int, checks: Int)
  }

  private enum Step: Hashable {
    /// `describing` reads `/v1/agent/self`, to fingerprint Consul.
    case describing, listingServices, listingChecks
    case registering(ConsulService)
    case addingCheck(ConsulService, id: String)
    case updatingCheck(id: String)
    case removingService(id: String)
    case removingCheck(id: String)
  }

  private struct Entry {
    var service: ConsulService
    var refusal: ConsulStatus.State?
    /// Consul has accepted this revision and lists it, even if in a different form than was sent.
    var isAccepted = false
    /// The job has changed its tags, which then replace those that others have set.
    var hasNewTags = false
    /// The tags that the last registration should have replaced, until the next round has shown whether it did.
    var replacedTags: [JSONValue]?
    /// How often Consul has put those tags back.
    var tagReversals = 0
    /// The job has changed the service in place, and Consul does not have all of the change yet.
    var isRevised = false
    /// The service is not registered again until then, so that a rejection or a competing writer causes no busy loop.
    var backoffUntil = Instant.start
  }

  private let isNamed: Bool
  private let usesTLS: Bool
  /// The desired state. Nil until the first `announce`, and nothing is deregistered before that.
  private var announcement: ConsulAnnouncement?
  private var entries = NameMap<Entry>()
  /// What Consul listed in the last round, by ID, with the changes that it has confirmed since.
  private var services = NameMap<JSONValue>()
  private var checks = NameMap<JSONValue>()
  /// The results of script checks that were sent, and when they must be sent again.
  private var sentResults: [String: (result: JSONValue, expiresAt: Instant)] = [:]
  private var results = ConsulCheckResults()
  private var catalog = ConsulCatalog()
  private var logouts = ConsulLogouts()
  /// The name of Consul's node; nil if the token may not read the agent.
  private var nodeName: String?
  /// A service was updated since the last round began. The update inherits tags, maintenance and check states from the
  /// cached lists, which may be seconds old, so they are read again first.
  private var needsFreshLists = false
  /// The IDs of listed services that the client has withdrawn. A service that returns before it was deregistered is
  /// still removed first, because its check states belong to the task's previous run.
  private var withdrawn: Set<String> = []
  /// The token with which each listed service was sent, by its ID. It is empty for the agent's current token.
  private var sentTokens: [String: String] = [:]
  private var hasAgentToken = false
  /// The request that is in flight.
  private var step: Step?
  /// The next step of the round that is under way.
  private var listing: Step?
  private var nextRoundAt = Instant.start
  private var attributes: [NodeAttribute] = []
  private var hasAnswered = false
  private var isAvailable = false
  /// How many rounds in a row have failed, and why the last one did.
  private var failures = 0
  private var problem: String?
  private var reported: [AllocationID: [String: ConsulStatus]] = [:]
  private var events: [Event] = []

  /// The time between rounds while a deployment or `check_restart` depends on Consul, or an expected Consul is down.
  /// `usualInterval` applies while there are other services or Consul is configured, and `idleInterval` otherwise.
  static let watchInterval = Interval.seconds(1)
  private static let usualInterval = Interval.seconds(5), idleInterval = Interval.seconds(15)
  /// How often a script check's result is sent again, well within the check's TTL.
  private static let resultResendInterval = Interval.seconds(10)
  /// After this many failed rounds the node advertises `unavailable`, so that no more Consul services are placed on it.
  private static let failuresMax = 3
  /// Tags that revert more often than this are set by another program, which `enable_tag_override` allows.
  private static let tagReversalsMax = 2

  /// `isNamed` is true if the operator has configured Consul, so that its absence is an error.
  public init(isNamed: Bool, usesTLS: Bool = false) {
    self.isNamed = isNamed
    self.usesTLS = usesTLS
  }

  /// When `nextCall` must be called next; nil while a call is under way.
  public var deadline: Instant? { step == nil ? nextRoundAt : nil }

  /// How many of the client's services and checks Consul has. None count while it does not answer.
  public var registeredCounts: (services: Int, checks: Int) {
    let listed = entries.values.filter { isAvailable && services[$0.service.id] != nil }
    return (listed.count, listed.reduce(0) { $0 + $1.service.checks.names.count { checks[$0] != nil } })
  }

  /// What has happened since the last call, in order.
  public mutating func takeEvents() -> [Event] {
    defer { events = [] }
    return events
  }

  /// Replaces the desired set of services.
  public mutating func announce(_ wanted: ConsulAnnouncement, at now: Instant) {
    logouts.take(wanted, after: announcement)
    announcement = wanted
    if wanted.services.contains(where: { services[$0.id] != nil && entries[$0.id]?.service.token != $0.token }) {
      needsFreshLists = true
    }
    let formerIDs = entries.names
    let changed = wanted.services.filter { entries[$0.id]?.service.revision != $0.revision }
    entries = NameMap(
      wanted.services.map { service in
        var entry = entries[service.id] ?? Entry(service: service)
        if entry.service.revision != service.revision {
          entry = Entry(service: service, hasNewTags: entry.hasNewTags || entry.service.tags != service.tags)
          entry.isRevised = true
        }
        entry.service = service
        return (name: service.id, value: entry)
      })
    if isAvailable { withdrawn.formUnion(formerIDs.filter { entries[$0] == nil && services[$0] != nil }) }
    // A service that is only being replaced under a new ID is not withdrawn: its task still runs, and its check states
    // stay valid if the job is reverted.
    withdrawn = withdrawn.filter { id in !changed.contains { isReplaced(id, by: $0) } }
    if changed.contains(where: { services[$0.id] != nil || predecessor(of: $0) != nil }) { needsFreshLists = true }
    nextRoundAt = min(nextRoundAt, now + interval)
  }

  /// Registers each service once more. Call it for the first token too, since the last run may have had another.
  ///
  /// An agent of Consul 1.7.3 syncs a service with the token that registered it. Once that token is deleted, the
  /// catalog learns of neither failing checks nor the service's removal.
  public mutating func handleNewToken() {
    hasAgentToken = true
    sentTokens = sentTokens.filter { !$0.value.isEmpty }
    needsFreshLists = true
  }

  /// Nil if there is nothing to do before `deadline`.
  public mutating func nextCall(at now: Instant) -> Call? {
    guard step == nil else { return nil }
    if listing == nil, now >= nextRoundAt || needsFreshLists {
      listing = isAvailable ? .listingServices : .describing
      needsFreshLists = false
    }
    guard let (next, call) = listing.map({ ($0, Self.call(listing: $0)) }) ?? nextChange(at: now) else {
      reportStatuses()
      return nil
    }
    step = next
    // This is recorded before the reply, because the token may change while the request is in flight.
    if case .registering(let service) = next { sentTokens[service.id] = service.token ?? "" }
    return call
  }

  /// Handles the reply to the last call.
  public mutating func handle(_ reply: Reply, at now: Instant) {
    guard let step = step.take() else { return }
    if case .registering(let service) = step, case .failure = reply { sentTokens[service.id] = nil }
    switch (step, reply) {
    case (_, .failure(0, let reason)): fail(reason, at: now)
    case (.describing, .success(let answer)):
      attributes = Self.attributes(of: answer, usesTLS: usesTLS)
      nodeName = answer["Config"]?["NodeName"]?.string
      results.mayDiscardOutput = answer["DebugConfig"]?["DiscardCheckOutput"]?.bool != false
      listing = .listingServices
    // A token may have access to services without being allowed to read the agent.
    case (.describing, .failure(403, _)) where isNamed:
      attributes = [Self.substitute, Self.unreadable]
      nodeName = nil
      listing = .listingServices
    case (.listingServices, .success(.object(let listed))):
      let wanted = entries.names.filter { isAvailable && services[$0] != nil }
      services = NameMap(listed.members.map { (name: $0.name, value: $0.value) })
      for id in wanted where services[id] == nil { events.append(.serviceLost(id: id)) }
      listing = .listingChecks
    case (.listingChecks, .success(let listed)):
      checks = NameMap((listed.object?.members ?? []).map { (name: $0.name, value: $0.value) })
      finishRound(at: now)
    case (.listingServices, .success): fail("its list of services is not a JSON object", at: now)
    case (.describing, .failure(let status, let message)), (.listingServices, .failure(let status, let message)),
      (.listingChecks, .failure(let status, let message)):
      if !isNamed, !hasAnswered, status == 403 { events.append(.warning("\(message) (status 403); set consul.token")) }
      fail("\(message) (status \(status))", at: now)
    case (.registering(let service), .success): accept(service, checks: service.checks.names, isWhole: true, at: now)
    case (.addingCheck(let service, let id), .success): accept(service, checks: [id], isWhole: false, at: now)
    case (.registering(let service), .failure(let status, let message)),
      (.addingCheck(let service, _), .failure(let status, let message)):
      guard entries[service.id]?.service.revision == service.revision else { return }
      // The allocation is not told of this refusal, because its service is still listed.
      if let entry = entries[service.id], isRegistered(entry) {
        events.append(.warning("cannot register \(service.id) again: \(message)"))
      }
      entries[service.id]?.refusal = .refused("\(message) (status \(status))", isFinal: status == 400)
      entries[service.id]?.backoffUntil = now + (status == 400 ? Self.idleInterval : Self.usualInterval)
    // After a failure, the next round shows what is left to do.
    case (.removingService(let id), _):
      services[id] = .none
      services[id + ConsulService.sidecarSuffix] = .none
      withdrawn.remove(id)
      for (check, listed) in checks where listed["ServiceID"]?.string == id { checks[check] = .none }
      if case .failure(_, let message) = reply { events.append(.warning("cannot deregister \(id): \(message)")) }
    case (.removingCheck(let id), _): checks[id] = .none
    case (.updatingCheck(let id), .success):
      // Drop the cached status, which predates this first result. The next round reads the new one.
      if results.acceptScriptResult(id) { checks[id] = ["ServiceID": checks[id]?["ServiceID"] ?? .null] }
    case (.updatingCheck, _): break
    }
  }

  /// Returns the percent-encoded path below `/v1/catalog/` of the GET that is due, if any. Its reply goes to
  /// `handleCatalog`.
  public mutating func nextCatalogPath(at now: Instant) -> String? {
    var registered: [ConsulCatalog.Registration] = []
    for entry in entries.values where isAvailable && isRegistered(entry) && !withdrawn.contains(entry.service.id) {
      if let local = services[entry.service.id] { registered.append((entry.service, local)) }
    }
    let node = nodeName ?? checks.values.compactMap { $0["Node"]?.string }.first
    return catalog.nextPath(for: registered, node: node, at: now)
  }

  /// Handles the response to the last catalog request.
  public mutating func handleCatalog(_ reply: Reply, at now: Instant) { catalog.handle(reply, at: now) }

  /// The logout that is due, if any. Its reply goes to `handleLogout`. A token outlives its services, because Consul's
  /// agent needs it to remove them from the catalog.
  public mutating func nextLogout(at now: Instant) -> ConsulTokenCall? {
    isAvailable && step == nil ? logouts.nextCall(inUse: sentTokens.values, at: now) : nil
  }

  /// Handles the reply to the last logout.
  public mutating func handleLogout(_ reply: Reply, at now: Instant) {
    if let error = logouts.handle(reply, at: now) { events.append(.warning("cannot log out of a token: \(error)")) }
  }

  // MARK: Rounds

  private var interval: Interval {
    if !isAvailable, isNamed || hasAnswered { return Self.watchInterval }
    if entries.isEmpty { return isNamed ? Self.usualInterval : Self.idleInterval }
    return isAvailable && entries.values.contains(where: \.service.isWatched) ? Self.watchInterval : Self.usualInterval
  }

  private static func call(listing step: Step) -> Call {
    Call(path: step == .describing ? "self" : step == .listingServices ? "services" : "checks")
  }

  private mutating func finishRound(at now: Instant) {
    if !isAvailable { events += [.attributes(attributes), .connected] }
    isAvailable = true
    hasAnswered = true
    failures = 0
    problem = nil
    listing = nil
    nextRoundAt = now + interval
    withdrawn = withdrawn.filter { services[$0] != nil }
    sentTokens = sentTokens.filter { services[$0.key] != nil }
    sentResults = sentResults.filter { checks[$0.key] != nil && $0.value.expiresAt > now }
    results.update(from: checks, of: entries.values.map(\.service), at: now)
    retryReversedTags()
    for entry in entries.values where entry.isRevised && isRegistered(entry) {
      entries[entry.service.id]?.isRevised = false
    }
    for entry in entries.values where entry.isAccepted && !hasAll(of: entry.service) {
      // Consul has lost the service, or it was deregistered externally.
      entries[entry.service.id] = Entry(service: entry.service)
    }
    // Report now, so that allocations need not wait until all pending changes have been sent.
    reportStatuses()
  }

  /// Under `EnableTagOverride`, the full anti-entropy sync of Consul 1.7.3 copies the catalog's tags to the agent. It
  /// thereby undoes the tags of a concurrent registration, even one that was answered with 200.
  private mutating func retryReversedTags() {
    for var entry in entries.values {
      guard let replaced = entry.replacedTags.take() else { continue }
      if services[entry.service.id]?["Tags"]?.array ?? [] == replaced, entry.tagReversals < Self.tagReversalsMax {
        entry.tagReversals += 1
        entry.hasNewTags = true
        entry.backoffUntil = .start
      }
      entries[entry.service.id] = entry
    }
  }

  private mutating func fail(_ reason: String, at now: Instant) {
    isAvailable = false
    results.forget()
    sentResults = [:]
    withdrawn = []
    failures += 1
    problem = reason
    listing = nil
    nextRoundAt = now + interval
    guard isNamed || hasAnswered else { return }
    events.append(.warning(reason))
    if failures == Self.failuresMax { events.append(.attributes([Self.unavailable])) }
  }

  // MARK: Changes

  /// Removals come before registrations, because tasks wait for them before they stop. But a service that is being
  /// replaced stays until Consul has accepted its successor.
  private mutating func nextChange(at now: Instant) -> (Step, Call)? {
    guard isAvailable, let announcement else { return nil }
    // A promoted canary has to carry the usual tags before the instances that it replaces are gone.
    for entry in entries.values where entry.hasNewTags && !withdrawn.contains(entry.service.id) {
      if services[entry.service.id] != nil, let change = registration(of: entry, at: now) { return change }
    }
    for (id, listed) in services where entries[id] == nil || withdrawn.contains(id) {
      guard announcement.owns(listed), !isSidecar(id, listed),
        !announcement.undecided.contains(where: { id.hasPrefix(ResolvedService.idPrefix(of: $0)) }),
        !entries.values.contains(where: { isReplaced(id, by: $0.service) })
      else { continue }
      return (.removingService(id: id), Call(path: "service/deregister/\(id.percentEncoded())", body: .null))
    }
    for entry in entries.values {
      if let change = registration(of: entry, at: now) { return change }
    }
    for (id, listed) in checks where id.hasPrefix(ConsulService.checkPrefix) {
      // An outdated check is removed last, so that the service is never without one.
      guard let entry = listed["ServiceID"]?.string.flatMap({ entries[$0] }), entry.service.checks[id] == nil,
        isRegistered(entry)
      else { continue }
      return (.removingCheck(id: id), Call(path: "check/deregister/\(id.percentEncoded())", body: .null))
    }
    for (id, result) in entries.values.flatMap(\.service.results)
    where checks[id] != nil && sentResults[id]?.result != result {
      sentResults[id] = (result, now + Self.resultResendInterval)
      return (.updatingCheck(id: id), Call(path: "check/update/\(id)", body: result))
    }
    return nil
  }

  /// Whether Consul has made the listed service of another, and will remove it with that. It inherits the `Meta`.
  private func isSidecar(_ id: String, _ listed: JSONValue) -> Bool {
    guard let parent = listed["Proxy"]?["DestinationServiceID"]?.string else { return false }
    return id == parent + ConsulService.sidecarSuffix && services[parent] != nil
  }

  /// Whether the listed service `id` is the version of `service` from before an update. An ID contains the task and the
  /// port, so it changes when a service moves between a task and its group, or to another port.
  private func isPredecessor(_ id: String, of service: ConsulService) -> Bool {
    isReplaced(id, by: service) && services[id].map(service.hasName) == true
  }

  /// Whether the listed service `id` stays until Consul has `service`: its successor, or a new name for its port.
  private func isReplaced(_ id: String, by service: ConsulService) -> Bool {
    guard services[service.id] == nil, entries[id] == nil, let listed = services[id] else { return false }
    let hasPort = listed["Port"]?.integer ?? 0 == service.definition["Port"]?.integer
    return (hasPort || service.hasName(of: listed)) && id.hasPrefix(ResolvedService.idPrefix(of: service.allocation))
      && announcement?.paused.contains(id) == false
  }

  /// The ID under which Consul listed this service before an update. Among several with its name, the one with the same
  /// port is preferred.
  private func predecessor(of service: ConsulService) -> String? {
    guard services[service.id] == nil else { return nil }
    let candidates = services.names.filter { isPredecessor($0, of: service) }
    return candidates.first { services[$0]?["Port"]?.integer == service.definition["Port"]?.integer }
      ?? candidates.first
  }

  /// A check that carries Consul's maintenance mode over from the service's former ID; nil if it was not in
  /// maintenance.
  ///
  /// Consul's maintenance endpoint needs a registered service, which would get traffic in between. Consul 1.7.3
  /// recognizes maintenance by the check's ID alone, so `consul maint` lists and ends this one too.
  private func inheritedMaintenance(of service: ConsulService) -> JSONValue? {
    let prefix = ConsulStatus.Exclusion.maintenancePrefix
    guard let former = predecessor(of: service), let check = checks[prefix + former] else { return .none }
    return [
      "CheckID": .string(prefix + service.id), "Name": .string(check["Name"]?.string ?? ""),
      "Notes": .string(check["Notes"]?.string ?? ""), "Status": "critical", "TTL": "87600h",
    ]
  }

  /// The request that registers the service, or one of its missing checks; nil if none is due.
  ///
  /// On a repeated registration Consul 1.7.3 keeps the existing checks and their states, but replaces the tags, even
  /// with `EnableTagOverride`.
  private func registration(of entry: Entry, at now: Instant) -> (Step, Call)? {
    let service = entry.service
    let listed = services[service.id]
    let isBackingOff = now < entry.backoffUntil
    if isBackingOff, entry.refusal != nil { return nil }
    // A service with an identity never gets the agent's rights.
    if service.identity != nil, service.token == nil { return nil }
    let sent = sentTokens[service.id] ?? (hasAgentToken ? nil : "")
    let needsToken = listed != nil && sent != service.token ?? ""
    if needsToken || (!matches(entry) && !isBackingOff) {
      var body = service.definition
      if !entry.hasNewTags, let former = listed ?? predecessor(of: service).flatMap({ services[$0] }),
        service.keepsTags(of: former)
      {
        body["Tags"] = former["Tags"]
      }
      var all = service.checks.names.map { JSONValue.object(definition(ofCheck: $0, of: service, as: "CheckID")) }
      if let maintenance = inheritedMaintenance(of: service) { all.append(maintenance) }
      body["Checks"] = .array(all)
      return (.registering(service), Call(path: "service/register", body: .object(body), token: service.token))
    }
    guard listed != nil, let id = service.checks.names.first(where: { checks[$0] == nil }) else { return nil }
    var body = definition(ofCheck: id, of: service, as: "ID")
    body["ServiceID"] = .string(service.id)
    return (.addingCheck(service, id: id), Call(path: "check/register", body: .object(body), token: service.token))
  }

  private func definition(ofCheck id: String, of service: ConsulService, as key: String) -> JSONObject {
    var result = service.checks[id] ?? JSONObject()
    result[key] = .string(id)
    if let status = inheritedStatus(ofCheck: id, of: service) { result["Status"] = .string(status) }
    return result
  }

  /// The initial status of a check that a job update has changed, added or moved; nil for Consul's default, `critical`.
  ///
  /// An in-place update reaches all instances at once, and Consul 1.7.3 first probes up to an interval later. So an
  /// instance that gets traffic keeps it until then, unless the job sets an `initial_status`.
  private func inheritedStatus(ofCheck id: String, of service: ConsulService) -> String? {
    guard checks[id] == nil, service.checks[id]?["Status"] == nil else { return nil }
    let isRevised = entries[service.id]?.isRevised == true && services[service.id] != nil
    guard let source = isRevised ? service.id : predecessor(of: service) else { return nil }
    var status = "passing"
    // External checks stay with their service ID, so their status is inherited only when the ID changes.
    for (other, listed) in checks
    where listed["ServiceID"]?.string == source && (!isRevised || other.hasPrefix(ConsulService.checkPrefix)) {
      switch listed["Status"]?.string ?? results.firstStatus(of: other) {
      case "passing": break
      case "warning": status = "warning"
      default: return nil
      }
    }
    return status
  }

  /// Records a successful registration: of the service itself if `isWhole`, otherwise only of the checks.
  private mutating func accept(_ service: ConsulService, checks ids: [String], isWhole: Bool, at now: Instant) {
    events.append(.registered(services: isWhole ? 1 : 0, checks: ids.count))
    for id in ids where checks[id] == nil {
      let status = definition(ofCheck: id, of: service, as: "ID")["Status"]?.string ?? "critical"
      results.begin(id, status: status, at: now)
    }
    let former = services[service.id]
    if isWhole { services[service.id] = .object(service.definition) }
    // The next round shows what Consul has made of the sidecar.
    if isWhole, let id = service.sidecarID, services[id] == nil { services[id] = [:] }
    // The states of the new checks are unknown until the next round.
    for id in ids where checks[id] == nil {
      checks[id] = ["ServiceID": .string(service.id)]
      sentResults[id] = nil
    }
    guard entries[service.id]?.service.revision == service.revision else { return }
    entries[service.id]?.refusal = nil
    guard isWhole else { return }
    if let former, service.allowsTagOverride, former["Tags"] != service.tags,
      entries[service.id]?.hasNewTags == true || !service.keepsTags(of: former)
    {
      entries[service.id]?.replacedTags = former["Tags"]?.array ?? []
      nextRoundAt = min(nextRoundAt, now + Self.watchInterval)
    }
    entries[service.id]?.isAccepted = true
    entries[service.id]?.hasNewTags = false
    entries[service.id]?.backoffUntil = now + Self.idleInterval
  }

  // MARK: Statuses

  private func matches(_ entry: Entry) -> Bool {
    !entry.hasNewTags && hasAll(of: entry.service) && services[entry.service.id].map(entry.service.isListed) == true
  }

  /// Whether Consul lists the service and its sidecar, in any form.
  private func hasAll(of service: ConsulService) -> Bool {
    services[service.id] != nil && service.sidecarID.map { services[$0] != nil } != false
  }

  private func isRegistered(_ entry: Entry) -> Bool {
    (entry.isAccepted || matches(entry)) && entry.service.checks.names.allSatisfy { checks[$0] != nil }
  }

  private func state(of entry: Entry) -> ConsulStatus.State? {
    if let problem { return .unavailable(problem) }
    if let problem = entry.service.loginProblem { return .refused(problem, isFinal: false) }
    guard isRegistered(entry), !withdrawn.contains(entry.service.id) else { return entry.refusal }
    var states: [String: ConsulCheck] = [:]
    for id in entry.service.checks.names {
      states[id] = results.consulResult(on: id, listed: checks[id])
    }
    return .registered(checks: states)
  }

  private mutating func reportStatuses() {
    var current: [AllocationID: [String: ConsulStatus]] = [:]
    // A withdrawn service is reported until it is deregistered, because its allocation waits for that.
    for (allocation, statuses) in reported where isAvailable {
      for (id, status) in statuses where entries[id] == nil && services[id] != nil && status.isRegistered {
        current[allocation, default: [:]][id] = status
      }
    }
    // By the ID of the service, which is empty for a check of the whole node.
    var exclusions: [String: ConsulStatus.Exclusion] = [:]
    var listeningSidecars: Set<String?> = []
    for (id, listed) in checks {
      if listed["Name"]?.string == ConnectRegistration.listeningCheck, listed["Status"] == "passing" {
        listeningSidecars.insert(listed["ServiceID"]?.string)
      }
      guard let exclusion = ConsulStatus.Exclusion(listed, id: id) else { continue }
      exclusions[listed["ServiceID"]?.string ?? ""] = exclusion
    }
    for entry in entries.values {
      guard let state = state(of: entry) else { continue }
      let service = entry.service
      var status = ConsulStatus(revision: service.revision, lastRunNumber: service.lastRunNumber, state: state)
      if status.isRegistered { status.exclusion = exclusions[service.id] ?? exclusions[""] }
      if status.isRegistered { status.catalog = catalog.listingStatus(about: service) }
      status.isSidecarDown =
        status.isRegistered && service.checksSidecar && !listeningSidecars.contains(service.sidecarID)
      current[service.allocation, default: [:]][service.id] = status
    }
    for id in Set(current.keys).union(reported.keys).sorted() where current[id] != reported[id] {
      events.append(.statuses(id, current[id] ?? [:]))
    }
    reported = current
  }
}
