import Base
import Wire
import Workload

/// What one look at a running task without a check has found.
public struct ReadinessFinding: Hashable, Sendable {
  /// The TCP and UDP ports that are open in the task's network namespace; nil if that cannot be found out.
  public var ports: Set<UInt16>?
  /// Those of `ports` that are open only on a loopback address.
  public var loopbackPorts: Set<UInt16> = []
  /// TCP ports that listen, but are not among `ports`, because no connection to them is accepted.
  public var stalledPorts: Set<UInt16> = []
  /// Whether the namespace is the host's, where a port may belong to any program.
  public var isOnHost = false
  /// The result of the image's `HEALTHCHECK`; nil if there is none.
  public var imageCheck: CheckOutcome?

  public init(ports: Set<UInt16>? = nil) { self.ports = ports }
}

/// What a task has shown, and its successors on any node must therefore show too. It travels in the details of the
/// task's `Started` event, which all servers store.
struct ReadinessRecord: Hashable, Sendable {
  var ports: Set<UInt16> = []
  /// Nil if the image has no `HEALTHCHECK`.
  var passesImageCheck: Bool?

  private static let portsKey = "listening_ports", checkKey = "passes_image_check"
  private static let portsMax = 32

  static func read(from state: TaskState) -> ReadinessRecord? {
    guard let details = state.decodedEvents().last(where: { $0.details[portsKey] != nil })?.details else { return nil }
    let ports = (details[portsKey] ?? "").split(separator: ",").prefix(portsMax).compactMap { UInt16($0) }
    return ReadinessRecord(ports: Set(ports), passesImageCheck: details[checkKey].flatMap { Bool($0) })
  }

  func write(to state: inout TaskState) {
    var events = state.decodedEvents()
    guard let index = events.lastIndex(where: { $0.type == TaskEventType.started }) else { return }
    events[index].details[Self.portsKey] = ports.sorted().prefix(Self.portsMax).map { "\($0)" }.joined(separator: ",")
    events[index].details[Self.checkKey] = passesImageCheck.map { "\($0)" }
    state.events = Encoded(events)
  }

  /// Only what all healthy predecessors have shown is required, so that a revert to any of them can succeed.
  func common(with other: ReadinessRecord) -> ReadinessRecord {
    let checks = [passesImageCheck, other.passesImageCheck].compactMap { $0 }
    return ReadinessRecord(
      ports: ports.isEmpty || other.ports.isEmpty ? [] : ports.union(other.ports),
      passesImageCheck: checks.isEmpty ? nil : !checks.contains(false))
  }
}
