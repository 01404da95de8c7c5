import Base
import Wire
import Workload

/// What needs attention in a region, and what runs there: the reply of `Nomadd.Overview`, and the JSON of
/// `/v1/overview`. Times are Unix milliseconds, 0 for none. docs/internals/page.md has an example of each part.
public struct Overview: Record, Hashable, Sendable {
  /// The full counts, before any list was truncated.
  public struct Totals: Record, Hashable, Sendable {
    /// Counts of diagnostics, jobs, nodes, and of the nodes that are ready.
    public var diagnostics = 0, jobs = 0, nodes = 0, readyNodes = 0
    /// The number of non-terminal allocations.
    public var allocations = 0

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("Verdicts", &diagnostics)
      field("Jobs", &jobs)
      field("Nodes", &nodes)
      field("ReadyNodes", &readyNodes)
      field("Allocations", &allocations)
    }
  }

  /// The log index of the state that is shown.
  public var index: UInt64 = 0
  /// The clock of the agent that answers.
  public var now: Int64 = 0
  /// When the state was last known to be current; 0 if it is current now.
  public var asOf: Int64 = 0
  /// A note for the user on what the overview leaves out; empty if it is complete.
  public var limits = ""
  /// The region's servers and their condition.
  public var cluster = Cluster()
  /// By server; empty for a caller without `agent:read`.
  public var backups: [Backup] = []
  public var volumeBackups = VolumeBackups()
  /// What the caller's token allows.
  public var grants = Grants()
  /// The full counts, for lists that were truncated.
  public var totals = Totals()
  /// The worst first.
  public var diagnostics: [Diagnostic] = []
  /// One line for each `HostFlaw` that nodes have, and for nodes outside the private network.
  public var notes: [String] = []
  /// By namespace and ID, without children.
  public var jobs: [JobRow] = []
  /// By name.
  public var nodes: [NodeRow] = []
  /// The index of the catalog that the jobs' host names describe; nil without an ingress.
  public var ingressIndex: UInt64?
  /// When a job or an allocation last changed.
  public internal(set) var changedAt: Int64 = 0
  /// How many records were read to build the overview. Callers that poll derive their interval from this.
  public var scanCost = 0
  /// The server lacks records that only Nomad's servers hold, so the caller has to scan their lists.
  public var needsNomadLists = false

  static let diagnosticsMax = 100
  static let rowsMax = 5000

  public init() {}

  public static var fieldOptions: FieldOptions { .neverNil }

  public mutating func declare(_ field: inout Fields) {
    field("Index", &index)
    field("Now", &now)
    field("AsOf", &asOf)
    field("Limits", &limits)
    field("Cluster", &cluster)
    field("Backups", &backups)
    field("VolumeBackups", &volumeBackups)
    field("Rights", &grants)
    field("Totals", &totals)
    field("Verdicts", &diagnostics)
    field("Notes", &notes, .omitEmpty)
    field("Jobs", &jobs)
    field("Nodes", &nodes)
    field("IngressIndex", &ingressIndex, .omitEmpty)
    field("ChangedAt", &changedAt, .hidden)
    field("Effort", &scanCost, .hidden)
    field("IsForeign", &needsNomadLists, .hidden)
  }

  /// Replaces the status of the servers. Their diagnostic comes first, since it may explain all others.
  public mutating func set(_ cluster: Cluster) {
    if diagnostics.first?.kind.isAboutServers == true {
      diagnostics.removeFirst()
      totals.diagnostics -= 1
    }
    self.cluster = cluster
    guard let diagnostic = cluster.diagnostic else { return }
    diagnostics.insert(diagnostic, at: 0)
    totals.diagnostics += 1
  }
}

extension Overview {
  /// A job with its instances counted.
  public struct JobRow: Record, Hashable, Sendable {
    /// How a job is doing, in one word.
    public enum State: String, WireEnum, Sendable {
      case running, starting, deploying, complete, stopped
      /// Some instances run, and others fail or cannot be placed.
      case degraded
      /// No instance runs, though some should.
      case failing
      /// A job that has nothing but its runs, between them.
      case waiting
    }

    /// The addresses and health of one of the job's services.
    public struct Service: Record, Hashable, Sendable {
      /// The service's name, which all its instances share.
      public var name = ""
      /// The address and port of an instance without a failing check. Empty if there is none.
      public var address = ""
      /// The addresses of the first few such instances.
      public var addresses: [String] = []
      /// How many instances have no failing check, and how many have one, even if that has deregistered them.
      public var passing = 0, failing = 0

      public init() {}

      public mutating func declare(_ field: inout Fields) {
        field("Name", &name)
        field("Address", &address)
        field("Addresses", &addresses, .neverNil)
        field("Passing", &passing)
        field("Failing", &failing)
      }
    }

    /// A child of a periodic or parameterized job.
    public struct Run: Record, Hashable, Sendable {
      /// The job's ID, without its namespace.
      public var jobID = ""
      /// When the child was launched.
      public var at: Int64 = 0
      public var state = State.starting

      public init() {}

      public mutating func declare(_ field: inout Fields) {
        field("JobID", &jobID)
        field("At", &at)
        field("State", &state)
      }
    }

    /// Namespace and ID identify the job; the name is for people.
    public var id = "", namespace = "", name = ""
    /// The job's current version, counted from 0.
    public var version: UInt64 = 0
    /// Which scheduler places the job.
    public var type = JobType.service
    /// Whether the job launches children on a schedule, or when dispatched.
    public var isPeriodic = false, isParameterized = false
    public var state = State.starting
    /// The desired number of allocations, and the number in each condition. No allocation is in two conditions.
    public var wanted = 0, running = 0, starting = 0, failing = 0, unplaced = 0, complete = 0
    /// MHz and MB that its allocations hold.
    public var cpu: Int64 = 0, memoryMB: Int64 = 0
    /// Where the job's services are reached.
    public var services: [Service] = []
    /// The first few public URLs at which `nomad ingress` serves the job.
    public var urls: [String] = []
    /// The host names that the job asks the ingress for, served or not.
    public var names: [HostName] = []
    /// Nil unless the ingress counts the job's requests.
    public var traffic: Traffic?
    /// Whether nomadd runs the job for a feature of its own.
    public var isInternal = false
    /// See `JobDefinition.isCompose`.
    public var isCompose: Bool = false
    /// The newest first.
    public var runs: [Run] = []
    /// The next periodic launch.
    public var nextAt: Int64 = 0
    /// By group with a schedule, its next time in the schedule's zone.
    public var nextRuns: NameMap<String> = [:]
    /// The Raft index of the last change to the job, a child, or one of their allocations, evaluations and deployments.
    public var index: UInt64 = 0

    /// The job's key as in the web UI's URLs: `web@default`.
    public var key: String { id + "@" + namespace }

    public init() {}

    public static var fieldOptions: FieldOptions { .neverNil }

    public mutating func declare(_ field: inout Fields) {
      field.derived("Key", key)
      field("ID", &id)
      field("Namespace", &namespace)
      field("Name", &name)
      field("Version", &version)
      field("Type", &type)
      field("IsPeriodic", &isPeriodic)
      field("IsParameterized", &isParameterized)
      field("State", &state)
      field("Wanted", &wanted)
      field("Running", &running)
      field("Starting", &starting)
      field("Failing", &failing)
      field("Unplaced", &unplaced)
      field("Complete", &complete)
      field("CPU", &cpu)
      field("MemoryMB", &memoryMB)
      field("Services", &services)
      field("URLs", &urls)
      field("Names", &names)
      field("Traffic", &traffic)
      field("IsInternal", &isInternal)
      field("IsCompose", &isCompose)
      field("Runs", &runs)
      field("NextAt", &nextAt)
      field("NextRuns", &nextRuns, .omitEmpty)
      field("Index", &index)
    }
  }

  /// MHz, and MB of memory and of disk.
  public struct Amounts: Record, Hashable, Sendable {
    /// CPU in MHz; memory and disk in MiB.
    public var cpu: Int64 = 0, memoryMB: Int64 = 0, diskMB: Int64 = 0

    public init() {}
    public init(cpu: Int64, memoryMB: Int64, diskMB: Int64) {
      self.cpu = cpu
      self.memoryMB = memoryMB
      self.diskMB = diskMB
    }

    public mutating func declare(_ field: inout Fields) {
      field("CPU", &cpu)
      field("MemoryMB", &memoryMB)
      field("DiskMB", &diskMB)
    }

    /// Subtracts `taken`, clamping at zero.
    func subtracting(_ taken: Amounts) -> Amounts {
      func left(_ all: Int64, _ part: Int64) -> Int64 { max(0, max(0, all) - max(0, part)) }
      return Amounts(
        cpu: left(cpu, taken.cpu), memoryMB: left(memoryMB, taken.memoryMB), diskMB: left(diskMB, taken.diskMB))
    }

    mutating func add(_ claim: ResourceClaim) {
      cpu &+= claim.cpu
      memoryMB &+= claim.memoryMB
      diskMB &+= claim.diskMB
    }
  }

  /// A node with its resources summed.
  public struct NodeRow: Record, Hashable, Sendable {
    /// As the node registered them; `version` is that of its agent.
    public var id = "", name = "", address = "", datacenter = "", pool = "", version = ""
    /// The release of nomadd that it runs; empty for Nomad's client.
    public var nomaddVersion = ""
    /// As in `Node.status`.
    public var status = ""
    /// Whether a drain is under way, and whether the node takes new allocations.
    public var isDraining = false, isEligible = true
    /// The node is ready and has allocations, but does not answer the leader's pings.
    public var isUnresponsive = false
    /// `serving` or `missing` for a node on which visitors may expect a proxy of the ingress; else empty.
    public var proxy = ""
    /// How much of `total.cpu` one core is, in MHz; 0 if the node does not say.
    public var coreMHz: Int64 = 0
    /// The number of non-terminal allocations.
    public var allocations = 0
    /// The node's allocatable resources, and the part that its allocations hold.
    public var total = Amounts(), reserved = Amounts()
    /// Measured on the whole host. Servers do not know it; the agent that serves the overview asks the node.
    public var used: Amounts?
    /// The Raft index of the last change to the node or one of its allocations.
    public var index: UInt64 = 0

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field.derived("Key", id)
      field("ID", &id)
      field("Name", &name)
      field("Address", &address)
      field("Datacenter", &datacenter)
      field("Pool", &pool)
      field("Version", &version)
      field("NomaddVersion", &nomaddVersion, .omitEmpty)
      field("Status", &status)
      field("IsDraining", &isDraining)
      field("IsEligible", &isEligible)
      field("IsSilent", &isUnresponsive)
      field("Proxy", &proxy)
      field("CoreMHz", &coreMHz)
      field("Allocations", &allocations)
      field("Total", &total)
      field("Reserved", &reserved)
      field.derived("Free", total.subtracting(reserved))
      field("Used", &used)
      field("Index", &index)
    }
  }
}

extension WallTime {
  /// Milliseconds since 1970, or 0 for earlier times. Unlike nanoseconds, they fit a JavaScript number exactly.
  public var unixMilliseconds: Int64 { max(0, unixNanoseconds / 1_000_000) }
}
