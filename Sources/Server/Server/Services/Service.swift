import Base
import Raft

/// A subsystem of the server, unrelated to a job's services. It answers some RPC methods and owns the state they need.
/// `ServerCore` is lent to it for each call. Every requirement has a default that does nothing.
///
/// A subsystem that keeps nothing between requests is an `enum` of functions, and appears only in the method table.
protocol Service {
  /// When `handleTimeout` is due. A leader's duty returns nil unless `core.region.isEstablished`.
  func deadline(_ core: ServerCore) -> Instant?
  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects)
  /// This server has begun to lead, or its state was replaced while it leads.
  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects)
  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects)
  /// The log is applied up to `index`. Called on every server.
  mutating func applied(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects)
}

extension Service {
  func deadline(_ core: ServerCore) -> Instant? { nil }
  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {}
  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {}
  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) {}
  mutating func applied(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects) {}

  fileprivate mutating func handle(_ event: ServiceEvent, _ core: inout ServerCore, _ effects: inout Effects) {
    switch event {
    case .timeout: if core.isDue(deadline(core)) { handleTimeout(&core, &effects) }
    case .didBecomeLeader: didBecomeLeader(&core, &effects)
    case .leadershipLost: leadershipLost(&core, &effects)
    case .applied(let index): applied(through: index, &core, &effects)
    }
  }
}

/// Stands for one of the methods of `Service`.
enum ServiceEvent {
  case timeout, didBecomeLeader, leadershipLost
  case applied(through: LogIndex)
}

extension ServerMachine {
  private typealias DeadlineReader = (ServerMachine) -> Instant?
  private typealias EventHandler = (inout ServerMachine, ServiceEvent, inout Effects) -> Void

  /// The list of subsystems, in the order in which they get events. The keyring comes before the planner, which waits
  /// for keys that the keyring is generating. The rows are closures because a key path would be followed at run time.
  @inline(__always)
  private static func forEachService(_ visit: (DeadlineReader, EventHandler) -> Void) {
    visit(
      { $0.checks.deadline($0.core) },
      { server, event, effects in server.checks.handle(event, &server.core, &effects) })
    visit(
      { $0.catalogFeed.deadline($0.core) },
      { server, event, effects in server.catalogFeed.handle(event, &server.core, &effects) })
    visit(
      { $0.catalogFeed.subscribers.deadline($0.core) },
      { server, event, effects in server.catalogFeed.subscribers.handle(event, &server.core, &effects) })
    visit(
      { $0.streams.deadline($0.core) },
      { server, event, effects in server.streams.handle(event, &server.core, &effects) })
    visit(
      { $0.keyring.deadline($0.core) },
      { server, event, effects in server.keyring.handle(event, &server.core, &effects) })
    visit(
      { $0.separation.deadline($0.core) },
      { server, event, effects in server.separation.handle(event, &server.core, &effects) })
    visit(
      { $0.locks.deadline($0.core) },
      { server, event, effects in server.locks.handle(event, &server.core, &effects) })
    visit({ $0.acl.deadline($0.core) }, { server, event, effects in server.acl.handle(event, &server.core, &effects) })
    visit(
      { $0.nodes.deadline($0.core) },
      { server, event, effects in server.nodes.handle(event, &server.core, &effects) })
    visit(
      { $0.pings.deadline($0.core) },
      { server, event, effects in server.pings.handle(event, &server.core, &effects) })
    visit(
      { $0.planning.deadline($0.core) },
      { server, event, effects in server.planning.handle(event, &server.core, &effects) })
    visit(
      { $0.volumes.deadline($0.core) },
      { server, event, effects in server.volumes.handle(event, &server.core, &effects) })
    visit(
      { $0.volumeData.deadline($0.core) },
      { server, event, effects in server.volumeData.handle(event, &server.core, &effects) })
    visit(
      { $0.mirrors.deadline($0.core) },
      { server, event, effects in server.mirrors.handle(event, &server.core, &effects) })
    visit({ $0.csi.deadline($0.core) }, { server, event, effects in server.csi.handle(event, &server.core, &effects) })
    visit(
      { $0.images.deadline($0.core) },
      { server, event, effects in server.images.handle(event, &server.core, &effects) })
    visit(
      { $0.traffic.deadline($0.core) },
      { server, event, effects in server.traffic.handle(event, &server.core, &effects) })
    visit(
      { $0.reboots.deadline($0.core) },
      { server, event, effects in server.reboots.handle(event, &server.core, &effects) })
    visit(
      { $0.siteAddress.deadline($0.core) },
      { server, event, effects in server.siteAddress.handle(event, &server.core, &effects) })
    visit(
      { $0.operators.deadline($0.core) },
      { server, event, effects in server.operators.handle(event, &server.core, &effects) })
    visit(
      { $0.reachability.deadline($0.core) },
      { server, event, effects in server.reachability.handle(event, &server.core, &effects) })
    visit(
      { $0.evaluations.deadline($0.core) },
      { server, event, effects in server.evaluations.handle(event, &server.core, &effects) })
    visit(
      { $0.backups.deadline($0.core) },
      { server, event, effects in server.backups.handle(event, &server.core, &effects) })
    visit(
      { $0.alerts.deadline($0.core) },
      { server, event, effects in server.alerts.handle(event, &server.core, &effects) })
    visit(
      { $0.timeline.deadline($0.core) },
      { server, event, effects in server.timeline.handle(event, &server.core, &effects) })
  }

  mutating func notifyServices(_ event: ServiceEvent, _ effects: inout Effects) {
    Self.forEachService { _, handle in handle(&self, event, &effects) }
  }

  var deadlineOfServices: Instant? {
    var first: Instant?
    Self.forEachService { deadline, _ in first = earliest(first, deadline(self)) }
    return first
  }
}
