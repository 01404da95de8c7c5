import Base
import JSON
import Workload

/// What Consul says about one service of an allocation.
public struct ConsulStatus: Hashable, Sendable {
  enum State: Hashable, Sendable {
    /// Consul's agent lists the service. Its checks are given by their IDs in Consul.
    case registered(checks: [String: ConsulCheck])
    /// Consul has answered the registration with this error. A final refusal is about the service itself, so that
    /// asking again cannot help.
    case refused(String, isFinal: Bool)
    /// Consul does not answer, or does not accept the client's token.
    case unavailable(String)
  }

  /// An external setting in Consul that keeps traffic away from a service.
  enum Exclusion: Hashable, Sendable {
    case serviceMaintenance, nodeMaintenance
    /// A critical check of the service, or of Consul's whole node.
    case check(name: String, isOfNode: Bool)

    /// The ID of the check that marks a service's maintenance mode is this prefix and the service's ID.
    static let maintenancePrefix = "_service_maintenance:"

    /// Consul 1.7.3 keeps maintenance as a critical check with one of these IDs. Nil unless `check`, an entry of
    /// `/v1/agent/checks`, is critical and was not registered by this client.
    init?(_ check: JSONValue, id: String) {
      guard !id.hasPrefix(ConsulService.checkPrefix), check["Status"]?.string == "critical" else { return nil }
      if id == "_node_maintenance" {
        self = .nodeMaintenance
      } else if id.hasPrefix(Self.maintenancePrefix) {
        self = .serviceMaintenance
      } else {
        let name = String((check["Name"]?.string ?? id).prefix(100))
        self = .check(name: name, isOfNode: check["ServiceID"]?.string?.isEmpty != false)
      }
    }

    func text(service: String) -> String {
      let reason =
        switch self {
        case .serviceMaintenance: "the instance is in maintenance"
        case .nodeMaintenance: "its node is in maintenance"
        case .check(let name, true): "the check \(name.quoted) of its node is critical"
        case .check(let name, false): "the check \(name.quoted), which is not the job's, is critical"
        }
      return "Consul sends the service \(service.quoted) no traffic: \(reason)"
    }
  }

  /// The `ConsulService.revision` that this status applies to.
  let revision: Int
  /// The `ConsulService.lastRunNumber` that this status applies to. Later check runs are not covered.
  let lastRunNumber: Int
  let state: State
  /// Why Consul sends the instance no traffic, whatever its own checks say; nil if nothing else keeps it out.
  var exclusion: Exclusion?
  /// Consul's check of the sidecar's port has not passed, so the mesh sends the instance nothing.
  var isSidecarDown = false
  /// Whether Consul's servers have the service too; nil until they have been asked.
  var catalog: ConsulCatalog.ListingStatus?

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

/// The complete set of services that the client wants registered in Consul.
public struct ConsulAnnouncement: Hashable, Sendable {
  /// Marks the services in Consul that this client may remove.
  var nodeID = ""
  /// Also marks the services that this client registered under a former node ID.
  var installationMark: String?
  /// Sorted by their IDs.
  var services: [ConsulService] = []
  /// Allocations whose services are not known yet, as after an agent restart. Their registrations are kept.
  var undecided: Set<AllocationID> = []
  /// The IDs of services that their jobs still have, but whose tasks do not run. A new service with the same name or
  /// port is not taken for their replacement.
  var paused: Set<String> = []
  /// The tokens that live allocations have logged in for, and those of allocations that have ended.
  var tokens: Set<String> = [], endedTokens: Set<String> = []

  /// Whether an entry of `/v1/agent/services` is this client's. Other clients may use the same Consul agent.
  func owns(_ listed: JSONValue) -> Bool {
    if listed["Meta"]?[ConsulService.ownerKey]?.string == nodeID { return true }
    return installationMark != nil && listed["Meta"]?[ConsulService.installationKey]?.string == installationMark
  }
}
