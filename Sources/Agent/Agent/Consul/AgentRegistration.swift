import Base
import Client
import JSON

/// Keeps the agent's own services registered with the local Consul agent.
///
/// Each round lists Consul's services and then sends the differences. There is one call at a time, so that a
/// deregistration cannot overtake its registration.
struct AgentRegistration: Sendable {
  private let services: [AgentService]
  /// The definitions that Consul has accepted from this process with the current token, by their IDs.
  private var accepted: [String: JSONValue] = [:]
  /// The IDs that Consul may have, whatever it has answered.
  private var sent: Set<String> = []
  private var queue: [ConsulCall] = []
  private var isCalling = false
  /// Nil if there is nothing to register, or after `withdraw`.
  private var nextRoundAt: Instant?
  private var failingSince: Instant?
  private var isTokenNew = false

  /// The time between rounds, after which a Consul that has lost its data has the services again.
  private static let interval = Interval.seconds(10)

  init(_ services: [AgentService], at now: Instant) {
    self.services = services
    nextRoundAt = services.isEmpty ? nil : now
  }

  var isIdle: Bool { !isCalling && queue.isEmpty }
  var deadline: Instant? { isIdle ? nextRoundAt : nil }

  mutating func nextCall(at now: Instant) -> ConsulCall? {
    if let deadline, deadline <= now {
      queue = [.listServices]
      nextRoundAt = now + Self.interval
      if isTokenNew { (accepted, isTokenNew) = ([:], false) }
    }
    guard !isCalling, !queue.isEmpty else { return nil }
    isCalling = true
    if case .register(let id, _) = queue[0] { sent.insert(id) }
    return queue.removeFirst()
  }

  mutating func handle(_ call: ConsulCall, _ reply: ConsulMachine.Reply, _ settings: AgentSettings, at now: Instant) {
    isCalling = false
    guard let due = nextRoundAt else { return }
    guard case .success(let body) = reply else {
      let since = failingSince ?? now
      failingSince = since
      nextRoundAt = min(due, now + ConsulCall.pause(afterTryingFor: now - since))
      return
    }
    if case .register(let id, let definition) = call { accepted[id] = definition }
    guard call == .listServices, let listed = body.object else { return }
    queue = changes(to: listed, settings)
    if queue.isEmpty { failingSince = nil }
  }

  /// Registers each service once more, since Consul's agent syncs a service with the token that registered it.
  mutating func handleNewToken(at now: Instant) {
    isTokenNew = true
    if nextRoundAt != nil { nextRoundAt = now }
  }

  /// Deregisters the services for good. Returns false if Consul cannot have any.
  mutating func withdraw() -> Bool {
    nextRoundAt = nil
    queue = sent.sorted().map { .deregister(id: $0) }
    return !queue.isEmpty
  }

  private func changes(to listed: JSONObject, _ settings: AgentSettings) -> [ConsulCall] {
    let ids = services.map { $0.id(settings) }
    var calls: [ConsulCall] = []
    for (id, service) in zip(ids, services) {
      let definition = service.definition(settings)
      if listed[id]?.object == nil || accepted[id] != definition {
        calls.append(.register(id: id, definition: definition))
      }
    }
    // An agent that was killed at this address has left its entries behind, and their checks now pass again.
    for entry in listed.members where !ids.contains(entry.name) {
      if services.contains(where: { $0.hasAddress(of: entry) }) { calls.append(.deregister(id: entry.name)) }
    }
    return calls
  }
}
