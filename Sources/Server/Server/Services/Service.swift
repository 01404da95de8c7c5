import Base
import Raft

/// A part of the server that answers some methods, and owns the state that this takes. `ServerCore` is lent to it for
/// each call. It implements what it needs of these; the rest does nothing.
///
/// A service that keeps nothing between requests is an `enum` of functions, and appears only in the method table.
protocol Service {
  /// When `handleTimeout` is due. A leader's duty returns nil unless `core.region.isEstablished`.
  func deadline(_ core: borrowing ServerCore) -> Instant?
  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects)
  /// This server has begun to lead, or its state was replaced while it leads.
  mutating func takeOver(_ core: inout ServerCore, _ effects: inout Effects)
  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects)
  /// The log is applied up to `index`. Called on every server.
  mutating func applied(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects)
}

extension Service {
  func deadline(_ core: borrowing ServerCore) -> Instant? { nil }
  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {}
  mutating func takeOver(_ core: inout ServerCore, _ effects: inout Effects) {}
  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) {}
  mutating func applied(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects) {}

  fileprivate mutating func handle(_ event: ServiceEvent, _ core: inout ServerCore, _ effects: inout Effects) {
    switch event {
    case .timeout: if core.isDue(deadline(core)) { handleTimeout(&core, &effects) }
    case .takeOver: takeOver(&core, &effects)
    case .leadershipLost: leadershipLost(&core, &effects)
    case .applied(let index): applied(through: index, &core, &effects)
    }
  }
}

/// Stands for one of the methods of `Service`.
enum ServiceEvent {
  case timeout, takeOver, leadershipLost
  case applied(through: LogIndex)
}

/// The list of services. Each is a property of `ServerMachine`, and has a line in both of these.
extension ServerMachine {
  /// The keyring comes before the planner, which waits for keys that it has ordered.
  mutating func tellServices(_ event: ServiceEvent, _ effects: inout Effects) {
    checks.handle(event, &core, &effects)
    streams.handle(event, &core, &effects)
    keyring.handle(event, &core, &effects)
    locks.handle(event, &core, &effects)
    acl.handle(event, &core, &effects)
    nodes.handle(event, &core, &effects)
    pings.handle(event, &core, &effects)
    planning.handle(event, &core, &effects)
    volumes.handle(event, &core, &effects)
    operators.handle(event, &core, &effects)
    evaluations.handle(event, &core, &effects)
    backups.handle(event, &core, &effects)
    alerts.handle(event, &core, &effects)
  }

  var deadlineOfServices: Instant? {
    var first = checks.deadline(core)
    first = earliest(first, streams.deadline(core))
    first = earliest(first, keyring.deadline(core))
    first = earliest(first, locks.deadline(core))
    first = earliest(first, acl.deadline(core))
    first = earliest(first, nodes.deadline(core))
    first = earliest(first, pings.deadline(core))
    first = earliest(first, planning.deadline(core))
    first = earliest(first, operators.deadline(core))
    first = earliest(first, evaluations.deadline(core))
    first = earliest(first, backups.deadline(core))
    first = earliest(first, alerts.deadline(core))
    return first
  }
}
