/// Why a node cannot run an allocation of a group.
public enum FilterReason: Hashable, Sendable {
  /// A constraint as written in the job, and what the node has instead.
  case condition(String, found: String?)
  case driver(String)
  case device(String)
  case networkMode(String)
  case hostNetwork(String, port: String)
  case hostVolume(String)
  case dynamicVolume(String, VolumeProblem)
  /// The CSI volume with this ID.
  indirect case storage(String, CSIProblem)
  /// Another allocation is there, and the job requires distinct hosts.
  case distinctHosts
  /// This many allocations run on nodes with the same value, and the job allows no more.
  case distinctProperty(String, value: String, allocations: Int)
  case missingProperty(String)
  /// The node is feasible, but a resource is exhausted.
  case shortage(ExhaustedResource)

  /// The key under which placement metrics count such nodes.
  var text: String {
    switch self {
    case .condition(let text, _): text
    case .driver: "missing drivers"
    case .device: "missing devices"
    case .networkMode: "missing network"
    case .hostNetwork(let name, let port): "missing host network \"\(name)\" for port \"\(port)\""
    case .hostVolume, .dynamicVolume: "missing compatible host volumes"
    case .storage(let id, let problem): problem.metric(of: id)
    case .distinctHosts: "distinct_hosts"
    case .distinctProperty(let name, let value, let allocations):
      "distinct_property: \(name)=\(value) used by \(allocations) allocs"
    case .missingProperty(let name): "missing property \"\(name)\""
    case .shortage(let shortage): shortage.text
    }
  }

  var isExhaustion: Bool { if case .shortage = self { true } else { false } }

  /// How far through the checks a node got before failing this one.
  var rank: Int {
    switch self {
    case .condition: 0
    case .driver: 1
    case .device, .networkMode, .hostNetwork, .hostVolume, .storage(_, .noPlugin): 2
    case .missingProperty, .distinctProperty, .distinctHosts, .dynamicVolume, .storage: 3
    case .shortage(.cpu), .shortage(.memory), .shortage(.disk): 5
    case .shortage: 4
    }
  }
}
