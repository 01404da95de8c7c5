import Base
import Flags
import Harness
import Scheduler
import Wire
import Workload

/// How many allocations the scheduler places per second on its own, without the log or clients.
struct SchedulerCommand {
  static let command = Command(
    "nomad-bench scheduler", synopsis: "Measure how fast the scheduler alone places allocations",
    help: "Plans jobs in memory, without the log, the network or clients.",
    options: [
      Option("nodes", .integer(1...100_000), "<n>", default: "1000", "Number of nodes."),
      Option("allocations", .integer(1...1_000_000), "<n>", default: "5000", "Number of allocations."),
    ])

  static func run(_ flags: Flags) throws {
    let bench = SchedulerCommand(nodes: flags.integer("nodes"), allocations: flags.integer("allocations"))
    for kind in Kind.allCases {
      let result = try bench.run(kind, clock: MonotonicClock.now)
      print("\(kind.rawValue): \(result.placed) placed, \(Int(result.perSecond)) per second")
    }
  }

  /// One evaluation for all allocations, or one for each.
  enum Kind: String, CaseIterable {
    case oneJob = "one job"
    case spread = "one job, spread over the nodes"
    case ports = "one job, with a port"
    case manyJobs = "as many jobs"
  }

  struct Result {
    var placed = 0
    var time = Interval.zero

    var perSecond: Double { Double(placed) / max(time.seconds, 1e-9) }
  }

  let nodes: Int
  let allocations: Int

  /// `clock` returns the monotonic time.
  func run(_ kind: Kind, clock: () -> Instant) throws -> Result {
    var state = BenchState(nodes: nodes)
    var random = RandomSource(seed: 1)
    var result = Result()
    let count = kind == .manyJobs ? allocations : 1
    for number in 0..<count {
      let job = try Self.job("job\(number)", count: allocations / count, kind)
      state.job = job
      let now = WallTime(unixNanoseconds: 1_800_000_000_000_000_000)
      let evaluation = EvaluationTriggers.evaluation(of: job, Trigger.jobRegister, at: now, using: &random)
      let start = clock()
      let plan = Scheduler.plan(evaluation, on: state, at: now, using: &random)
      result.time = result.time + (clock() - start)
      result.placed += plan.placed.count
      for allocation in plan.placed { state.fleet.accountFor(allocation, replacing: nil) }
    }
    return result
  }

  private static func job(_ id: String, count: Int, _ kind: Kind) throws -> Job {
    var out: [UInt8] = []
    out.packMapHeader(7)
    out.pack("ID")
    out.pack(id)
    out.pack("Name")
    out.pack(id)
    out.pack("Namespace")
    out.pack("default")
    out.pack("Type")
    out.pack("service")
    out.pack("Datacenters")
    out.pack(["*"])
    out.pack("Spreads")
    out.packArrayHeader(kind == .spread ? 1 : 0)
    if kind == .spread {
      out.packMapHeader(2)
      out.pack("Attribute")
      out.pack("${node.unique.name}")
      out.pack("Weight")
      out.pack(signed: 50)
    }
    out.pack("TaskGroups")
    out.packArrayHeader(1)
    group(count: count, kind, into: &out)
    var reader = MessagePackReader(out.bytes)
    return try Job(&reader)
  }

  private static func group(count: Int, _ kind: Kind, into out: inout [UInt8]) {
    out.packMapHeader(4)
    out.pack("Name")
    out.pack("web")
    out.pack("Count")
    out.pack(signed: Int64(count))
    out.pack("Networks")
    out.packArrayHeader(kind == .ports ? 1 : 0)
    if kind == .ports {
      out.packMapHeader(1)
      out.pack("DynamicPorts")
      out.packArrayHeader(1)
      out.packMapHeader(1)
      out.pack("Label")
      out.pack("http")
    }
    out.pack("Tasks")
    out.packArrayHeader(1)
    out.packMapHeader(3)
    out.pack("Name")
    out.pack("server")
    out.pack("Driver")
    out.pack("docker")
    out.pack("Resources")
    out.packMapHeader(2)
    out.pack("CPU")
    out.pack(signed: 100)
    out.pack("MemoryMB")
    out.pack(signed: 128)
  }
}

/// Nodes of a few kinds, and one job at a time.
private struct BenchState: SchedulerSnapshot {
  var index: UInt64 { 1 }
  var settings: SchedulerSettings { SchedulerSettings() }
  var fleet = Fleet()
  var job: Job?

  init(nodes: Int) {
    for number in 1...max(nodes, 1) {
      var node = NodeProfile(id: RecordID(high: UInt64(number), low: 0), name: "node\(number)")
      node.datacenter = "dc\(number % 3)"
      node.status = .ready
      node.drivers = ["docker": true]
      node.attributes = ["kernel.name": "linux", "unique.hostname": node.name]
      node.resources.cpu = number.isMultiple(of: 2) ? 16_000 : 32_000
      node.resources.memoryMB = 65_536
      node.resources.diskMB = 1_000_000
      node.resources.networkModes = ["host", "bridge"]
      node.resources.addresses = [NodeResources.Address(alias: "default", address: "10.0.0.1")]
      fleet.set(node)
    }
  }

  func job(_ key: JobKey) -> Job? { job }
  func versions(of job: JobKey) -> [Job] { [] }
  func allocations(of job: JobKey) -> [Allocation] { [] }
  func allocations(on node: RecordID<NodeProfile>) -> [Allocation] { [] }
  func latestDeployment(of job: JobKey) -> Deployment? { nil }
  func volumeClaims(of job: JobKey) -> [VolumeClaim] { [] }
  func evaluation(_ id: EvaluationID) -> Evaluation? { nil }
}
