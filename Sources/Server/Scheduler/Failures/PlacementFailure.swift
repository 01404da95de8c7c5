import Workload

/// A one-sentence explanation of a placement failure: the closest node, and what it lacks.
public struct PlacementFailure: Hashable, Sendable {
  /// What kept the allocations from being placed. The strings after `on` name the closest node.
  public enum Reason: Hashable, Sendable {
    /// The exhausted resources: how much is needed and how much is free.
    case amounts([Amount], on: String)
    case filterReason(FilterReason, on: String)
    /// The node would fit, but is not accepting work.
    case idle(Unavailability, String)
    case noNodes(datacenters: [String], pool: String)
    case allDown
    /// Only this node meets the constraints, and it is down or disconnected.
    case lost(String)
    /// The records of that many allocations would take too much of the servers' memory.
    case tooLarge(allocations: Int)
    /// Comparing the job with the nodes would keep other jobs waiting for too long.
    case tooSlow
  }

  /// One resource that is short on a node.
  public struct Amount: Hashable, Sendable {
    /// What the allocation asks for, in `unit`.
    public var needed: Int64
    /// What the node has left, in `unit`.
    public var free: Int64
    /// For example `MB of memory`.
    public var unit: String
  }

  /// Why a node is not accepting work.
  public enum Unavailability: String, Sendable {
    case draining = "is draining"
    case ineligible = "is marked as ineligible"
    case initializing = "is still initializing"
  }

  public var group: String
  /// How many allocations were asked for.
  public var wanted: Int
  /// How many allocations were placed.
  public var placed: Int
  /// Why the remaining allocations were not placed.
  public var reason: Reason

  public init(group: String, wanted: Int, placed: Int, reason: Reason) {
    self.group = group
    self.wanted = wanted
    self.placed = placed
    self.reason = reason
  }
}

extension PlacementMetric {
  /// Stores the failure's sentence, and beside it the parts that diagnostics need.
  mutating func record(_ failure: PlacementFailure) {
    reason = failure.description
    cause = failure.reason.description
    awaitsVolume = if case .filterReason(.dynamicVolume(_, .withheld), _) = failure.reason { true } else { false }
    switch failure.reason {
    case .idle(_, let node), .lost(let node): unavailableNode = node
    case .amounts, .filterReason, .noNodes, .allDown, .tooLarge, .tooSlow: unavailableNode = ""
    }
  }
}

extension PlacementFailure: CustomStringConvertible {
  /// `2 of 3 placed; needs 4096 MB of memory, the emptiest host nas1 has 2900 MB free`
  public var description: String {
    // A system job that suits no node has no count.
    if wanted == 0 { return "none placed; \(reason)" }
    return "\(placed == 0 ? "none" : "\(placed)") of \(wanted) placed; \(reason)"
  }
}

extension PlacementFailure.Reason: CustomStringConvertible {
  public var description: String {
    switch self {
    case .amounts(let amounts, let node):
      let needed = amounts.map { "\($0.needed) \($0.unit)" }.joined(separator: " and ")
      let free = amounts.map { "\($0.free) \($0.unit.prefix { $0 != " " })" }.joined(separator: " and ")
      return "needs \(needed), the emptiest host \(node) has \(free) free"
    case .filterReason(let filterReason, let node): return Self.text(filterReason, node)
    case .idle(let unavailability, let node):
      return "the host \(node) has room, but \(unavailability.rawValue)"
    case .noNodes(let datacenters, let pool): return Self.text(datacenters, pool)
    case .lost(let node): return "the host \(node) meets its constraints, but is down or disconnected"
    case .allDown: return "no host is up"
    case .tooLarge(let allocations):
      return "the records of \(allocations) more instances would exceed \(PlacementBudget.megabytesMax) MB; "
        + "lower count or canary, or shorten the job's names and constraints"
    case .tooSlow:
      return "comparing the job with all hosts takes too much work; have fewer groups that do not fit, and fewer or "
        + "simpler constraints, affinities and spreads"
    }
  }

  private static func text(_ datacenters: [String], _ pool: String) -> String {
    var locations: [String] = []
    if !datacenters.isEmpty, datacenters != ["*"] {
      let names = datacenters.map { "\"\($0)\"" }.joined(separator: ", ")
      locations.append(datacenters.count == 1 ? "the datacenter \(names)" : "the datacenters \(names)")
    }
    if pool != "default", pool != "all" { locations.append("the node pool \"\(pool)\"") }
    return locations.isEmpty
      ? "no host has joined yet" : "there is no host in " + locations.joined(separator: " and ")
  }

  private static func text(_ filterReason: FilterReason, _ node: String) -> String {
    let nearest = "the best-fitting host \(node)"
    switch filterReason {
    case .condition(let text, nil) where text.hasPrefix("${attr.plugins.cni.version."):
      return "needs a bridge network, \(nearest) lacks the CNI plugins (package containernetworking-plugins) or root"
    case .condition(let text, let found):
      return "needs \(text), \(nearest) has \(found.map { "\"\($0)\"" } ?? "no such value")"
    case .driver(let name):
      return "needs the driver \"\(name)\", which is missing or not healthy on \(nearest)" + remedy(forDriver: name)
    case .device(let name):
      let isUSB = name.split(separator: "/").prefix(2).contains("usb")
      return "needs the device \"\(name)\", \(nearest) has too few that are healthy and meet its constraints; see "
        + "'nomad node status'" + (isUSB ? ". A host offers only what its plugin \"usb\" allows" : "")
    case .networkMode(let mode): return "needs a network of mode \"\(mode)\", \(nearest) offers none"
    case .hostNetwork(let name, let port):
      return "port \"\(port)\" needs the host network \"\(name)\", \(nearest) does not have it"
    case .hostVolume(let name):
      return "needs the host volume \"\(name)\", which \(nearest) lacks or offers read-only"
    case .dynamicVolume(let name, let problem):
      return "needs the host volume \"\(name)\", which on \(nearest) \(text(problem))"
    case .storage(let id, let problem): return "needs the CSI volume \"\(id)\", \(problem.explanation(on: nearest))"
    case .distinctHosts: return "needs distinct hosts, and every suitable host already has an instance"
    case .distinctProperty(let name, let value, let allocations):
      return "needs distinct values of \(name), and \(allocations) instances run where it is \"\(value)\""
    case .missingProperty(let name): return "needs distinct values of \(name), and \(nearest) does not have it"
    case .shortage(let shortage): return text(shortage, nearest)
    }
  }

  private static func text(_ problem: VolumeProblem) -> String {
    switch problem {
    case .notReady: "is not ready, or is unknown to the servers after a restore; see 'nomad volume status'"
    case .withheld: "is being moved, restored or changed"
    case .otherNamespace: "belongs to another namespace"
    case .lacks(let wanted):
      "lacks the capability \(wanted.accessMode) with \(wanted.attachmentMode); in the job's volume block, set an "
        + "access_mode that the volume has"
    case .hasWriter: "already has a writer"
    case .notClaimed: "is not one that the sticky group has claimed or can claim; see 'nomad volume claim list'"
    }
  }

  private static func remedy(forDriver name: String) -> String {
    switch name {
    case "docker", "podman": "; start the engine there ('nomad node status -verbose' shows what is wrong)"
    case "exec": "; it needs runc, and an agent that runs as root"
    case "raw_exec": #"; enable it in that agent's configuration: plugin "raw_exec" { config { enabled = true } }"#
    default: ""
    }
  }

  private static func text(_ shortage: ExhaustedResource, _ nearest: String) -> String {
    switch shortage {
    case .allocations: return "\(nearest) has reached its instance limit"
    case .cores: return "needs more dedicated cores than are left on \(nearest)"
    case .devices: return "needs more devices than are free on \(nearest)"
    case .bandwidth: return "needs more bandwidth than \(nearest) has left"
    case .dynamicPorts: return "\(nearest) has no free port left"
    case .port(let label, let number): return "port \(number) (\"\(label)\") is taken on \(nearest)"
    case .address(let network): return "\(nearest) has no address on the host network \"\(network)\""
    case .cpu, .memory, .disk: return "\(nearest) has too little \(shortage.text) left"
    }
  }
}
