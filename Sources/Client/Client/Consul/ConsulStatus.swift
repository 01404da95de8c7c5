import Base
import Workload

/// What Consul says about one service of an allocation.
public struct ConsulStatus: Hashable, Sendable {
  enum State: Hashable, Sendable {
    /// Consul lists the service. Its checks are given by their IDs in Consul.
    case registered(checks: [String: ConsulCheck])
    /// Consul has answered the registration with this error. A final refusal is about the service itself, so that
    /// asking again cannot help.
    case refused(String, isFinal: Bool)
    /// Consul does not answer, or does not accept the client's token.
    case unavailable(String)
  }

  /// The `ConsulService.revision` that this is about. It says nothing about another version of the service.
  let revision: Int
  let state: State

  var isRegistered: Bool { if case .registered = state { true } else { false } }
}

/// The state of a check in Consul.
public struct ConsulCheck: Hashable, Sendable {
  /// `passing`, `warning` or `critical`.
  let status: String
  let output: String

  /// Consul 1.7.3 calls a new check critical, with no output, until it has a result that counts. Its first probe comes
  /// at a random time within one interval.
  var isPending: Bool { status == "critical" && output.isEmpty }
}

/// All that the client wants Consul to list.
public struct ConsulAnnouncement: Hashable, Sendable {
  /// Marks the services in Consul that this client may remove.
  var nodeID = ""
  /// Sorted by their IDs.
  var services: [ConsulService] = []
  /// Allocations that do not know their services yet, as after a restart of the agent. What Consul has of them stays.
  var undecided: Set<AllocationID> = []
}
