import Base
import Wire

extension NodeCall<RebootOrder, RebootReply> {
  /// Has a node ask systemd to reboot its host. The reply does not wait for the shutdown.
  public static let reboot = Self("Reboot", patience: .seconds(30))
}

/// Whether a client can reboot its host: the value of the node attribute `attribute`.
public enum RebootAbility: String, Sendable {
  case able = "systemd"
  case notRoot = "not-root"
  /// systemd has not started the agent, so nothing may start it after the boot.
  case noService = "no-service"

  /// Nomad's clients lack it.
  public static let attribute = "nomadd.reboot"
}

/// The request of `NodeCall.reboot`.
public struct RebootOrder: NodeCallRequest, Hashable {
  public var nodeID = ""
  /// The boot to end. A node with another boot ID does nothing, so the order may be repeated.
  public var bootID = ""

  public init() {}
  public init(ending bootID: String) { self.bootID = bootID }

  /// `bootID` makes a late order harmless.
  public var effect: NodeCallHeader.Effect? { nil }

  public mutating func declare(_ field: inout Fields) {
    field("NodeID", &nodeID)
    field("BootID", &bootID)
  }
}

/// The reply to a `RebootOrder`.
public struct RebootReply: Record, Hashable, Sendable {
  /// Why the host is not going to reboot; empty if it is, or already has.
  public var failure = ""

  public init() {}
  public init(failure: String) { self.failure = failure }

  public mutating func declare(_ field: inout Fields) { field("Failure", &failure) }
}

/// The request of `Nomadd.Reboot`, and the body of `PUT /v1/operator/reboot`.
public struct RebootRequest: Record, Hashable, Sendable {
  /// The full ID of the node; empty with `isForAll`.
  public var nodeID = ""
  public var isForAll = false
  /// Only report what would happen.
  public var isDryRun = false
  /// Also reboot hosts that a run of the last hour has rebooted.
  public var repeats = false
  /// Ends the current run. The other fields are then ignored.
  public var cancels = false
  /// The limit for each wait, such as for a host to return. Zero means 15 minutes.
  public var timeout = Interval.zero

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("NodeID", &nodeID)
    field("All", &isForAll)
    field("DryRun", &isDryRun)
    field("Again", &repeats)
    field("Cancel", &cancels)
    field("Timeout", &timeout)
  }
}
