import APIClient
import Base
import HTTP
import Wire
import Workload

/// What one run creates in a cluster, and how it is told from everything else.
///
/// The namespace, the node pool and the datacenter all have the run's name. Its nodes have only a driver that no real
/// node has, so that not even a job for all pools can be placed on them. They claim no part in the private network, so
/// they get no subnet and are nobody's peer. Its services have no tag that an ingress would route.
struct RunScope: Equatable {
  /// The driver, the class of the nodes, and the key in the `Meta` of the namespace and the pool.
  static let marker = "nomad-bench"
  /// The allocations of a service.
  static let serviceSize = 10
  /// The key in a job's `Meta` by which a client tells which request an allocation comes from.
  static let ticketKey = "ticket"
  static let task = "app"

  let name: String

  init(using random: inout RandomSource) { name = "\(Self.marker)-\(random.uuid().prefix(8))" }

  /// Nil unless a run has made this namespace or node pool.
  init?(owning record: JSONValue) {
    name = record.text("Name")
    guard name.hasPrefix(Self.marker + "-"), record["Meta"]?.text(Self.marker) == name else { return nil }
  }

  func owns(job: JSONValue) -> Bool {
    job.text("Namespace") == name && job.text("ID").hasPrefix(name + "-") && job.texts("Datacenters") == [name]
  }

  func owns(node: JSONValue) -> Bool {
    node.text("Datacenter") == name && node.text("NodeClass") == Self.marker && node.text("Name").hasPrefix(name + "-")
  }

  /// The namespace or the node pool. `host` and `pid` let `clean` tell whether the run has ended.
  func record(region: String, host: String, pid: Int32) -> String {
    let record: JSONValue = [
      "Name": .string(name), "Description": "A load test; 'nomad-bench clean' removes it.",
      "Meta": [Self.marker: .string(name), "region": .string(region), "host": .string(host), "pid": .string("\(pid)")],
    ]
    return record.text()
  }

  /// Lists the nodes of the run's datacenter. `condition` continues the filter.
  func nodes(_ condition: String = "") -> APIPool.Request {
    .init("/v1/nodes?filter=" + "Datacenter == \(name.quoted) \(condition)".percentEncoded())
  }

  /// A node with room for `slots` allocations, and with about as many attributes as a real one.
  func node(_ number: Int, id: String, secret: String, slots: Int, version: String) -> NodeDescription {
    var node = NodeDescription(
      id: id, secretID: secret, name: "\(name)-\(number)", datacenter: name, httpAddress: "127.0.0.1:1")
    node.nodePool = name
    node.nodeClass = Self.marker
    node.attributes = [
      NodeAttribute("cpu.arch", "amd64"), NodeAttribute("kernel.name", "linux"), .nomaddMarker,
      NodeAttribute("nomad.version", version), NodeAttribute("unique.hostname", node.name),
      NodeAttribute("nomad.service_discovery", "true"),
    ]
    node.attributes += (0..<30).map { NodeAttribute("simulated.attribute\($0)", "a value of usual size") }
    node.cores = 4
    node.cpuShares = Int64(slots) * 500
    node.memoryMB = Int64(slots) * 512
    node.diskMB = Int64(slots) * 10_000
    node.network = NodeNetwork(device: "lo")
    node.network?.addresses = [.loopback]
    node.drivers = [NodeDriver(Self.marker)]
    return node
  }

  /// The service of an allocation, which has its job's name. Its address is in 198.18.0.0/15, which RFC 2544 sets aside
  /// for benchmarks.
  func instance(_ number: Int, job: String, allocation: AllocationID, node: String) -> ServiceRegistration {
    var instance = ServiceRegistration()
    instance.key = ScopedName("_nomad-task-\(allocation)-group-main-\(job)-", in: name)
    instance.name = job
    instance.jobID = job
    instance.allocationID = allocation.description
    instance.nodeID = node
    instance.datacenter = name
    instance.address = IPAddress.v4(0xC612_0000 + UInt32(number % (1 << 17))).description
    return instance
  }

  // MARK: What users ask

  /// Registers a service, or a version of it that replaces all its allocations at once.
  func deploy(_ service: Int, ticket: Int) -> APIPool.Request {
    let fields = """
      "Meta": {"\(Self.ticketKey)": "\(ticket)"},
      "Update": {"MaxParallel": \(Self.serviceSize), "HealthCheck": "task_states", "MinHealthyTime": 1000000000}
      """
    let services = #"{"Name": "\#(name)-\#(service)", "Provider": "nomad"}"#
    return job("\(service)", count: Self.serviceSize, version: ticket, services: services, fields)
  }

  /// Registers the job that `dispatch` starts.
  var batchJob: APIPool.Request {
    job(
      "batch", count: 1, version: 0, #""Type": "batch", "ParameterizedJob": {"MetaRequired": ["\#(Self.ticketKey)"]}"#)
  }

  func dispatch(ticket: Int) -> APIPool.Request {
    .init(
      "/v1/job/\(name)-batch/dispatch?namespace=\(name)", posting: #"{"Meta": {"\#(Self.ticketKey)": "\#(ticket)"}}"#)
  }

  /// The kinds of reads take turns.
  func read(_ number: Int, service: Int, node: String) -> APIPool.Request {
    let job = "job/\(name)-\(service)"
    let paths = [job, job + "/allocations", job + "/summary", job + "/deployment", "node/\(node)", "jobs", "nodes"]
    return .init("/v1/\(paths[number % paths.count])?namespace=\(name)&per_page=20")
  }

  private func job(_ suffix: String, count: Int, version: Int, services: String = "", _ fields: String)
    -> APIPool.Request
  {
    // The low priority lets the scheduler serve real jobs first.
    let body = """
      {"Job": {"ID": "\(name)-\(suffix)", "Name": "\(name)-\(suffix)", "Namespace": "\(name)", "NodePool": "\(name)",
      "Datacenters": ["\(name)"], "Priority": 1, \(fields), "TaskGroups": [{"Name": "main", "Count": \(count),
      "Services": [\(services)],
      "Tasks": [{"Name": "\(Self.task)", "Driver": "\(Self.marker)", "Config": {"image": "app:\(version)"},
      "Resources": {"CPU": 500, "MemoryMB": 512}}]}]}}
      """
    return .init("/v1/jobs?namespace=\(name)", posting: body)
  }
}
