import APIClient
import Base
import HTTP
import Wire
import Workload

/// The request bodies of `nomad-bench rpc`, `scale` and `write`. Nodes are derived from numbers.
struct LoadRequests {
  /// An index that is never reached, so that the server holds the query until its time is up.
  private static let lateIndex: UInt64 = 1 << 62
  /// No real node is in it, so the jobs of `scale` run nowhere else.
  static let datacenter = "nomad-bench"
  static let leftovers: String = "The fake nodes bench-* stay in the cluster until 'nomad-bench clean' removes them."

  let firstNode: Int
  let region: String
  /// Whether the nodes have resources and a driver.
  var isSchedulable = false
  private var scope: RunScope?
  /// What comes before a node's number in its ID, and in its secret.
  private var prefixes: (id: String, secret: String) = ("6e6f6d61-642d-4265-8e63-", "6e6f6d61-642d-4265-8e63-")

  init(_ method: LoadMethod, region: String) {
    firstNode = method == .idle ? 1_000_000 : 0
    self.region = region
  }

  /// For a cluster that is in use: the nodes belong to this run, and their secrets cannot be read from their IDs.
  mutating func confine(to scope: RunScope, using random: inout RandomSource) {
    self.scope = scope
    prefixes = (String(random.uuid().prefix(24)), String(random.uuid().prefix(24)))
  }

  /// Whether `scale` or `write` has left this node.
  static func isLeftover(node: JSONValue) -> Bool {
    node.text("Datacenter") == datacenter && node.text("ID").hasPrefix(LoadRequests(.ping, region: "").prefixes.id)
  }

  func name(of method: LoadMethod) -> String {
    switch method {
    case .ping: "Status.Ping"
    case .heartbeat: "Node.UpdateStatus"
    case .register: "Node.Register"
    case .idle: "Node.GetClientAllocs"
    }
  }

  /// `number` counts the streams of the run.
  func body(of method: LoadMethod, number: Int) -> [UInt8] {
    var bytes: [UInt8] = []
    switch method {
    case .ping: bytes.packMapHeader(0)
    case .heartbeat:
      var write = WriteRequest(region: region)
      write.authToken = secret(number)
      NodeStatusUpdate(id(number), status: "ready").pack(with: write, into: &bytes)
    case .register: node(number).encodeRegister(WriteRequest(region: region), into: &bytes)
    case .idle:
      var query = QueryOptions(region: region, allowStale: true)
      query.authToken = secret(number)
      query.minQueryIndex = Self.lateIndex
      query.maxQueryTime = .minutes(5)
      NodeRequest(id(number), secretID: secret(number)).pack(with: query, into: &bytes)
    }
    return bytes
  }

  /// A request of a node about itself, which any server may answer, with these fields besides.
  func query(of number: Int, _ fields: EncodedFields = EncodedFields()) -> [UInt8] {
    var query = QueryOptions(region: region, allowStale: true)
    var fields = fields
    var bytes = [UInt8]()
    query.authToken = secret(number)
    fields.append("NodeID", id(number))
    fields.append("SecretID", secret(number))
    fields.pack(with: query, into: &bytes)
    return bytes
  }

  /// Registers a fake node with this class. Its status is down, so that servers expect no heartbeats.
  func registration(number: Int, nodeClass: String) -> [UInt8] {
    var node = node(number)
    // The class of a run's nodes marks them as the tool's.
    if scope == nil { node.nodeClass = nodeClass } else { node.attributes.append(NodeAttribute("class", nodeClass)) }
    node.status = "down"
    var bytes: [UInt8] = []
    node.encodeRegister(WriteRequest(region: region), into: &bytes)
    return bytes
  }

  private func id(_ number: Int) -> String { prefixes.id + suffix(number) }
  private func secret(_ number: Int) -> String { prefixes.secret + suffix(number) }

  private func suffix(_ number: Int) -> String {
    // Spread over all IDs like those of real nodes. Every number gets a different one because the factor is coprime.
    let digits = String((firstNode + number) * 7_919_000_003 % 1_000_000_000_000)
    return String(repeating: "0", count: 12 - digits.count) + digits
  }

  private func node(_ number: Int) -> NodeDescription {
    var node = NodeDescription(
      id: id(number), secretID: secret(number), name: "bench-\(firstNode + number)", datacenter: Self.datacenter,
      httpAddress: "127.0.0.1:4646")
    if let scope {
      (node.name, node.nodeClass) = ("\(scope.name)-\(number)", RunScope.marker)
      (node.datacenter, node.nodePool) = (scope.name, scope.name)
    }
    node.attributes = [
      NodeAttribute("cpu.arch", "amd64"), NodeAttribute("kernel.name", "linux"),
      NodeAttribute("nomad.version", isSchedulable ? "1.10.0" : "1.6.0"), NodeAttribute("unique.hostname", node.name),
    ]
    if isSchedulable {
      node.cpuShares = 32_000
      node.cores = 8
      node.memoryMB = 65_536
      node.diskMB = 1_000_000
      node.network = NodeNetwork(device: "lo")
      node.network?.addresses = [.loopback]
      node.drivers = [NodeDriver("raw_exec")]
    }
    node.status = "ready"
    return node
  }
}
